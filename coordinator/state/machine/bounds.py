"""Bounds the growth of the state by the commands that a used-up quota does not simply refuse. Pure.

A command is judged by its effect, after it has been applied, and is rolled back if that is too
much. So a command that frees space always passes, and a new one is bounded without declaring
anything. `coordinator.state.growth` defines the bounds.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from coordinator.state import growth
from coordinator.state.grants import finished_tickets
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.state.quotas.kinds import OVERDRAFT_SHARE
from coordinator.wire import features
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol import auth

if TYPE_CHECKING:
    from coordinator.state.domain import DomainCommand
    from coordinator.state.machine.entry import EntryTxn
    from coordinator_sdk.protocol.kv import KeyValue

Apply = Callable[[Any, Any], Any]

ADDING_ACCESS: Final = (
    auth.UserAdd,
    auth.UserSetCertificates,
    auth.UserGrantRole,
    auth.RoleAdd,
    auth.RoleGrant,
    auth.ApiKeyCreate,
)
"""The commands that add users, roles, permissions or API keys."""


def bounded(command: DomainCommand) -> Apply:
    """Return the function that applies a domain's command within its bound."""
    if command.is_session_bound:
        return within_share(command.apply, command.share_weight)
    if command.is_consuming or command.frees_space or command.is_reserved or command.rule is None:
        return command.apply
    return within_reserve(command.apply)


def apply_at_quota(txn: EntryTxn, command: Any) -> Any:
    """Apply a consuming command while records and history fill the quota, or an alarm is raised.

    Raises:
        NoSpace: It adds bytes for which there is no room, or may do so.
    """
    machine, kind = txn.machine, type(command)
    has_room = not machine.refuses_growth
    if has_room and not machine.is_full:
        return machine.applies[kind](txn, command)
    may_add_nothing = txn.format >= features.QUOTA_BY_EFFECT and kind in machine.may_add_nothing
    may_be_settings = txn.format >= features.SETTINGS_AT_QUOTA and kind in machine.settings
    if not (has_room or may_add_nothing or may_be_settings):
        raise growth.no_space()
    result = machine.applies[kind](txn, command)
    if not txn.writes or (txn.keys.grown_bytes <= 0 and not machine.alarms):
        return result
    if may_be_settings and changes_only_settings(txn):
        return result
    if has_room and _grown_titles(txn).isdisjoint(machine.usage.message_titles):
        return result
    overdraft_end = machine.quota_bytes + machine.quota_bytes // OVERDRAFT_SHARE
    if (
        txn.may_overdraw
        and not machine.has_space_alarm
        and machine.keyspace.live_bytes < overdraft_end
    ):
        return result
    end = machine.quota_bytes + growth.room_bytes(machine.quota_bytes)
    if has_room and txn.is_consumer and machine.keyspace.live_bytes < end:
        return result
    raise growth.no_space()


def changes_only_settings(txn: EntryTxn) -> bool:
    """Return whether one of the commands of `Accounting.settings` is exempt from all quotas."""
    return txn.format >= features.SETTINGS_AT_QUOTA and not _grown_titles(txn)


def _grown_titles(txn: EntryTxn) -> set[str]:
    """Return the titles of the kinds of records to which an entry has added counted bytes."""
    txn.ledger.follow(txn.keys.events)
    return {owner.kind.title for owner, amount in txn.ledger.amounts.items() if amount.bytes > 0}


def within_share(apply: Apply, weight: int = 1) -> Apply:
    """Make a command fail if it takes the user of its session beyond that user's share."""

    def apply_within_share(txn: EntryTxn, command: Any) -> Any:
        result = apply(txn, command)
        if txn.machine.keyspace.leases.record_bytes > growth.SESSION_BYTES_MIN:
            _check_share(txn, command.session, is_finishing=False, weight=weight)
        return result

    return apply_within_share


def within_reserve(apply: Apply) -> Apply:
    """Make a command fail if it adds lasting records while the reserve is used up."""

    def apply_within_reserve(txn: EntryTxn, command: Any) -> Any:
        result = apply(txn, command)
        if txn.keys.grown_bytes > 0:
            machine = txn.machine
            machine.inherited_bytes = min(machine.inherited_bytes, machine.keyspace.live_bytes)
            _check_share(txn, getattr(command, "session", 0), is_finishing=True)
            # A counter that gains a digit is no new record.
            if growth.is_reserve_used(txn) and _lasting_growth(txn) >= OVERHEAD_BYTES:
                raise growth.no_space()
        return result

    return apply_within_reserve


def _check_share(txn: EntryTxn, session: int, *, is_finishing: bool, weight: int = 1) -> None:
    """Refuse growth beyond a user's share; work that it has begun may use half as much again."""
    machine = txn.machine
    leases = machine.keyspace.leases
    lease = leases.by_id.get(session)
    if txn.format < features.GROWTH_BOUNDS or (lease is None and not is_finishing):
        return
    # A cancellation names no session, but leaves its reason in one.
    owner = leases.owned_by(txn.meta.actor) if lease is None else lease.owner
    if owner.record_bytes <= growth.SESSION_BYTES_MIN or txn.keys.grown_bytes <= 0:
        return
    is_root = not owner.name or machine.auth.is_root(owner.name)
    share = growth.session_bytes(machine.quota_bytes // weight, is_root=is_root)
    if owner.record_bytes > (share + share // 2 if is_finishing else share):
        whose = f"user {owner.name!r}" if owner.name else "clients without a user"
        raise Exhausted(
            f"records: the sessions of {whose}, with their grants, waiters and instances, may have "
            f"at most {share} bytes; --quota-backend-bytes changes that",
            limit="session_bytes_per_user",
        )


def _lasting_growth(txn: EntryTxn) -> int:
    """Return the bytes that an entry has added in records that end with no session."""
    return sum(
        _lasting_size(event.kv) - _lasting_size(event.prev_kv) for _, event in txn.keys.events
    )


def _lasting_size(record: KeyValue | None) -> int:
    if record is None or record.lease or not record.version:
        return 0
    if record.key.startswith(finished_tickets.PREFIXES):  # They have a bound of their own.
        return 0
    return len(record.key) + len(record.value) + OVERHEAD_BYTES


def piles_up_history(txn: EntryTxn) -> bool:
    """Return whether an entry that is no deletion adds to a history of half the reserve or more.

    At the quota, such an entry must drop history even if it needs no space, such as a proclamation.
    """
    history_max = growth.reserve_bytes(txn.quota_bytes) // 2
    return txn.keys.grown_bytes >= 0 and txn.machine.keyspace.history_bytes >= history_max


def check_access_command(txn: EntryTxn, command: Any) -> None:
    """Let only root add users, roles, permissions and API keys while the quota is used up.

    Raises:
        NoSpace: Somebody else tries to.
    """
    if isinstance(command, ADDING_ACCESS) and not txn.machine.auth.is_root(txn.meta.actor):
        growth.require_space(txn)
