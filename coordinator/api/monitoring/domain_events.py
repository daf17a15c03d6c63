"""The hooks through which a domain describes its events and reports its problems."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event
    from coordinator_sdk.protocol.monitoring import ClusterFinding

EXPIRY: Final = "leases.expire"
"""The operation that ends a session whose client has stopped renewing it."""


class EventDescription(NamedTuple):
    """A human-readable description of an event.

    Attributes:
        kind: Such as ``lock_lost``.
        level: ``bad``, ``warning`` or ``info``.
        name: The name of the affected object.
        what: What happened, in a sentence.
    """

    kind: str
    level: str
    name: str
    what: str


Tell = Callable[[str, "Event", "tuple[Part, ...]"], EventDescription | None]
"""Describes a change of a record, given the operation, the change, and the parts of the key
after the kind; None if the change is of no interest."""
Find = Callable[[int], "Iterable[ClusterFinding]"]
"""Returns the current problems, given Unix time; called every few seconds."""


@dataclass(frozen=True)
class DomainEvents:
    """A domain's contribution to the event log and the findings.

    Attributes:
        operations: The operations whose changes are worth an event, in addition to `EXPIRY`.
        describers: For each record kind, the function that describes its changes.
        find: Given the member, returns the function that finds problems.
    """

    operations: frozenset[str] = frozenset()
    describers: Mapping[str, Tell] = field(default_factory=dict)
    find: Callable[[Node], Find] | None = None
