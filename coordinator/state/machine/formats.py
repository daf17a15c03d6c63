"""The cluster's format: what every member understands while releases are mixed.

Each member publishes the newest format that it reads. The cluster's format is the lowest of these,
and never falls. It is derived from the log alone, so all members switch at the same entry. `apply`
compares ``txn.format`` with `coordinator.wire.features`. A command or field added after format 1
is refused before it reaches the log while any member would not understand it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.state.permissions.records import allows_backups
from coordinator.state.permissions.user_topics import TOPIC_READ
from coordinator.wire import features
from coordinator.wire.command import (
    OLDEST,
    ApiKeysExpire,
    ClientsSeen,
    LogoutsExpire,
    ReplicasChange,
    TimelineBegin,
    TimersAdvance,
    TokenRevoke,
)
from coordinator_sdk.errors import UpgradeNeeded
from coordinator_sdk.protocol.auth import DomainPermission, RoleRuleAdd, RoleRuleDelete
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from coordinator.state.machine.machine import Machine

Since = type[Any] | tuple[type[Any], str]
"""A command, or a command and the name of one of its fields."""

CORE: Final[dict[Since, int]] = {
    ClientsSeen: 2,
    ReplicasChange: 5,
    TokenRevoke: 6,
    LogoutsExpire: 6,
    ApiKeysExpire: 6,
    TimelineBegin: 6,
    RoleRuleAdd: 6,
    RoleRuleDelete: 6,
    QuotaPut: 6,
    QuotaRemove: 6,
    TimersAdvance: 9,
}
"""The format that each command of the core needs.

Domains declare it per command (`DomainCommand.since`), and commands declare it for their later
fields (`BaseRequest.fields_since`). Anything not listed is part of the first format.
"""


def fields_since(kinds: Iterable[type[Any]]) -> dict[Since, int]:
    """Return the format that each later field of these commands needs.

    A field counts as used if it has another value than its default.
    """
    return {
        (kind, name): format
        for kind in kinds
        for name, format in getattr(kind, "fields_since", {}).items()
        if format > OLDEST
    }


def raised(machine: Machine) -> int:
    """Return the cluster's format for its current members; never lower than before."""
    configured = machine.conf_state
    ids = {*configured.voters, *configured.learners}
    least = min((_format_of(machine, member) for member in ids), default=OLDEST)
    return max(machine.format, least)


def _format_of(machine: Machine, member: int) -> int:
    record = machine.members.get(member)
    return record.format if record is not None and record.is_started else OLDEST


def refusal(machine: Machine, body: Any) -> UpgradeNeeded | None:
    """Return the error for a command that needs a newer format than the cluster's, or None."""
    since = machine.since
    if not since:
        return None
    needed, name = OLDEST, ""
    for part in _parts(body):
        for format, used in _uses(since, part):
            if format > needed:
                needed, name = format, used
    if needed <= machine.format:
        return None
    behind = [
        record.name or f"{member:016x}"
        for member, record in sorted(machine.members.items())
        if _format_of(machine, member) < needed
    ]
    return UpgradeNeeded(
        f"{name} needs format {needed}, the cluster has format {machine.format}: "
        f"upgrade {', '.join(behind) or 'the other members'} first",
        format=needed,
        members=behind,
    )


def _parts(body: Any) -> Iterator[Struct]:
    """Yield a command and the operations inside it."""
    pending = [body]
    while pending:
        part = pending.pop()
        if isinstance(part, Struct):
            yield part
            for name in part.__struct_fields__:
                value = getattr(part, name)
                if isinstance(value, (Struct, list)):
                    pending.append(value)
        elif isinstance(part, list) and part and isinstance(part[0], Struct):
            pending += part


def _uses(since: Mapping[Since, int], part: Struct) -> Iterator[tuple[int, str]]:
    kind = type(part)
    tag = str(kind.__struct_config__.tag or kind.__name__)
    if kind in since:
        yield since[kind], tag
    if isinstance(part, DomainPermission) and allows_backups(part):
        yield features.BACKUP_PERMISSION, part.action
    if isinstance(part, DomainPermission) and part.action == TOPIC_READ:
        yield features.TOPIC_READ_PERMISSION, part.action
    fields = kind.__struct_fields__
    defaults = kind.__struct_defaults__
    for name, default in zip(fields[len(fields) - len(defaults) :], defaults, strict=True):
        format = since.get((kind, name))
        if format is not None and (value := getattr(part, name)) != default and value != []:
            yield format, f"{tag}: {name}"
