"""What takes the space of the cluster's quota."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from coordinator.state.machine.machine import Machine

SESSIONS: Final = "sessions and what they hold"
OTHER: Final = "keys outside namespaces and other records"
NAMED_MAX: Final = 3
"""How many parts a sentence names."""


class SpacePart(NamedTuple):
    """The live records of one kind; ``namespace`` is empty for those that no namespace counts."""

    kind: str
    namespace: str
    size: int


def space_parts(machine: Machine) -> list[SpacePart]:
    """Return the parts of the live records, the largest first.

    Instances and messages in flight count both in their namespace and for the sessions.
    """
    parts = [
        SpacePart(kind, namespace, counter.bytes + counter.overhead_bytes)
        for namespace, account in machine.usage.namespaces.items()
        for kind, counter in account.kinds.items()
    ]
    parts.append(SpacePart(SESSIONS, "", machine.keyspace.leases.record_bytes))
    rest = machine.keyspace.live_bytes - sum(part.size for part in parts)
    parts.append(SpacePart(OTHER, "", rest))
    return sorted((part for part in parts if part.size > 0), key=lambda part: (-part.size, part))


def describe_space(machine: Machine) -> str:
    """Name the largest parts of the live records, with their shares."""
    total = machine.keyspace.live_bytes
    text = ", ".join(
        f"{part.kind}{f' in namespace {part.namespace!r}' if part.namespace else ''} "
        f"({part.size / total:.0%})"
        for part in space_parts(machine)[:NAMED_MAX]
        if part.size * 100 >= total
    )
    return text or "many small namespaces"
