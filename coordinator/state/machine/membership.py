"""Membership changes: how they are proposed, validated and applied.

A change is an entry of its own type, with the command's envelope as its context. All members
validate a committed change alike, against the replicated state, and pass the resulting voters and
learners to the consensus core. A refused change leaves them as they are, and the refusal is its
outcome. As for any command, a retry gets the outcome of the first try.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from msgspec.structs import replace

from coordinator.state.keyspace.check import check_id
from coordinator.state.machine.members import Member
from coordinator.wire.etcd_texts import (
    MEMBER_EXISTS,
    MEMBER_NOT_FOUND,
    NOT_ENOUGH_STARTED,
    NOT_LEARNER,
    URL_EXISTS,
)
from coordinator.wire.raft import (
    ConfChangeSingle,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
    decode_conf_change,
    encode_conf_change,
)
from coordinator_sdk.errors import AlreadyExists, Conflict, InvalidRequest, NotApplied, NotFound
from coordinator_sdk.protocol.cluster import (
    MemberAdd,
    MemberChangeResult,
    MemberInfo,
    MemberPromote,
    MemberRemove,
    MemberUpdate,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.state.machine.entry import EntryTxn
    from coordinator.state.machine.machine import Machine
    from coordinator.state.machine.requests import Outcome
    from coordinator.wire.command import Envelope
    from coordinator.wire.raft import Entry

CHANGES: Final[tuple[type[Any], ...]] = (MemberAdd, MemberRemove, MemberPromote)
"""Commands that travel as a configuration change."""


class Decision(NamedTuple):
    """What all members do with a committed change.

    Attributes:
        conf_state: The voters and learners afterwards.
        envelope: The command; None for a retry.
        outcome: The refusal, or the outcome of an earlier try; None for a change that is accepted.
    """

    conf_state: ConfState
    envelope: Envelope[Any] | None
    outcome: Outcome | None


def encode_change(body: Any, envelope: bytes) -> bytes:
    """Return the payload of the entry that proposes a membership change.

    Args:
        body: One of `CHANGES`.
        envelope: The same command in its encoded envelope.
    """
    if type(body) is MemberRemove:
        kind = ConfChangeType.REMOVE_NODE
    elif type(body) is MemberAdd and body.is_learner:
        kind = ConfChangeType.ADD_LEARNER_NODE
    else:
        kind = ConfChangeType.ADD_NODE
    return encode_conf_change(ConfChangeV2(0, (ConfChangeSingle(kind, body.member),), envelope))


def changed(former: ConfState, change: ConfChangeSingle) -> ConfState:
    """Return the voters and learners after a change."""
    voters = {*former.voters} - {change.node_id}
    learners = {*former.learners} - {change.node_id}
    if change.type is ConfChangeType.ADD_NODE:
        voters.add(change.node_id)
    elif change.type is ConfChangeType.ADD_LEARNER_NODE:
        learners.add(change.node_id)
    return ConfState(tuple(sorted(voters)), tuple(sorted(learners)))


def decide(machine: Machine, entry: Entry) -> Decision:
    """Validate a committed change against the replicated state, for `Machine.apply_conf_change`.

    Raises:
        UnknownCommand: This program is too old for the log.
    """
    change, former = decode_conf_change(entry.data), machine.conf_state
    envelope = machine.codec.decode(change.context)
    machine.clock_ms = max(machine.clock_ms, envelope.clock_ms)
    if envelope.client and (outcome := machine.earlier_outcome(envelope)) is not None:
        return Decision(former, None, outcome)
    if machine.auth.enabled and (refused := machine.authorize(envelope)) is not None:
        return Decision(former, envelope, refused)
    try:
        check(machine, envelope.body)
    except NotApplied as error:
        return Decision(former, envelope, machine.refusal(error))
    return Decision(changed(former, change.changes[0]), envelope, None)


def check(machine: Machine, body: Any) -> None:
    """Reject a change that does not fit the current members; all members decide alike.

    Raises:
        InvalidRequest: The id is out of range.
        AlreadyExists: The id or an address is taken, or the id was removed.
        NotFound: There is no such member.
        Conflict: The member to promote is not a learner, or no voter would be left.
    """
    member = body.member
    if type(body) is MemberAdd:
        check_id(member, "member")
        if member in machine.members or member in configured(machine.conf_state):
            raise AlreadyExists(MEMBER_EXISTS, member=f"{member:016x}")
        if member in machine.removed:
            raise AlreadyExists(MEMBER_EXISTS, member=f"{member:016x}", removed=True)
        check_urls(machine, body.peer_urls)
        return
    if member not in machine.members and member not in configured(machine.conf_state):
        raise NotFound(MEMBER_NOT_FOUND, member=f"{member:016x}")
    if type(body) is MemberPromote and member not in machine.conf_state.learners:
        raise Conflict(NOT_LEARNER, member=f"{member:016x}")
    if type(body) is MemberRemove and machine.conf_state.voters == (member,):
        raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")


def check_urls(machine: Machine, urls: Sequence[str], member: int = 0) -> None:
    """Reject peer URLs that belong to a member other than ``member``.

    Raises:
        AlreadyExists: One does. Adding the URL of a member that has not started yet is reported as
            adding that member twice.
    """
    for other in machine.members.values():
        if other.member == member:
            continue
        taken = [url for url in urls if url in other.peer_urls]
        if taken:
            text = URL_EXISTS if other.is_started or member else MEMBER_EXISTS
            raise AlreadyExists(text, peer_url=taken[0], member=f"{other.member:016x}")


def update_member_table(machine: Machine, body: Any, former: ConfState) -> MemberChangeResult:
    """Update the member table, after the configuration has changed from ``former``."""
    member = body.member
    if type(body) is MemberRemove:
        gone = member_info(machine, _record_of(machine, member))
        gone.is_learner = member in former.learners
        machine.members.pop(member, None)
        machine.removed[member] = None
        _clear_alarms(machine, member)
        machine.record_member(member)
        return MemberChangeResult(gone, member_infos(machine))
    if type(body) is MemberAdd:
        promote = body.is_learner and body.promote_when_ready
        return _store(machine, Member(member, body.name, [], 0, 0, sorted(body.peer_urls), promote))
    return _store(machine, replace(_record_of(machine, member), promote_when_ready=False))


def change_replicas(machine: Machine, here: Sequence[int], gone: Sequence[int]) -> None:
    """Add and remove replicas of a cluster on a shared log.

    Replicas do not vote there, so a removed one may come back under the same id.

    Raises:
        InvalidRequest: The cluster uses Raft, or an id is out of range.
    """
    if not machine.has_shared_log:
        raise InvalidRequest("here members are added and removed by a vote")
    for member in here:
        check_id(member, "here")
    former = machine.conf_state
    voters = {*former.voters, *here}.difference(gone)
    machine.conf_state = ConfState(voters=tuple(sorted(voters)))
    for member in gone:
        _clear_alarms(machine, member)
        if machine.members.pop(member, None) is not None:
            machine.record_member(member)
    if machine.conf_state != former:
        machine.members_version += 1
        machine.hash_effect(machine.conf_state)
    machine.raise_format()
    if started_ms := machine.timer_start_ms:
        # Timers from an older format or from a backup count from now on.
        for key, timer in list(machine.timers.records.items()):
            if not timer.started_ms:
                machine.timers.start(key, replace(timer, started_ms=started_ms))


def apply_update(txn: EntryTxn, body: MemberUpdate) -> MemberChangeResult:
    """Change the addresses of a member.

    Raises:
        NotFound: There is no such member.
        AlreadyExists: Another member has one of these URLs.
    """
    machine, member = txn.machine, body.member
    check(machine, body)
    check_urls(machine, body.peer_urls, member)
    return _store(machine, replace(_record_of(machine, member), peer_urls=sorted(body.peer_urls)))


def member_info(machine: Machine, member: Member) -> MemberInfo:
    """Describe a member to clients."""
    return MemberInfo(
        member.member,
        member.name,
        member.peer_urls,
        member.client_urls,
        member.member in machine.conf_state.learners,
        member.is_started,
        member.promote_when_ready,
    )


def member_infos(machine: Machine) -> list[MemberInfo]:
    """Describe all members to clients, by id."""
    return [member_info(machine, member) for _, member in sorted(machine.members.items())]


def peer_urls(machine: Machine, own: int) -> dict[int, tuple[str, ...]]:
    """Return the addresses of all members but ``own``, for the transport."""
    return {
        member: tuple(record.peer_urls)
        for member, record in sorted(machine.members.items())
        if member != own
    }


def configured(state: ConfState) -> tuple[int, ...]:
    """Return all members of a configuration, voters and learners."""
    return state.voters + state.learners


def _record_of(machine: Machine, member: int) -> Member:
    """Return a member's record; an empty one if it has never published itself."""
    return machine.members.get(member) or Member(member, "", [], 0, 0)


def _store(machine: Machine, record: Member) -> MemberChangeResult:
    machine.members[record.member] = record
    machine.record_member(record.member)
    return MemberChangeResult(member_info(machine, record), member_infos(machine))


def _clear_alarms(machine: Machine, member: int) -> None:
    for alarm in [alarm for alarm in machine.alarms if alarm[0] == member]:
        del machine.alarms[alarm]
