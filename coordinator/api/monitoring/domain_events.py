"""The hooks through which a domain describes its events and reports its problems."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.monitoring.formatting import in_namespace, span

if TYPE_CHECKING:
    from coordinator.api.monitoring.object_scan import ObjectScan
    from coordinator.node.node import Node
    from coordinator.state.permissions.rules import Requester
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event
    from coordinator_sdk.protocol.monitoring import ClusterFinding

EXPIRY: Final = "leases.expire"
"""The operation that ends a session whose client has stopped renewing it."""
CHANGES_MAX: Final = 1000
"""How many changes of one revision are examined."""


class EventDescription(NamedTuple):
    """A human-readable description of an event.

    Attributes:
        kind: Such as ``lock_lost``.
        level: ``bad``, ``warning`` or ``info``.
        name: The name of the affected object.
        what: What happened, in a sentence.
        subject: The part of the object that it is about, such as an instance or a holder.
            Repetitions are counted for each subject.
        of_others: Replaces ``what`` if the object has too many subjects to tell them apart.
    """

    kind: str
    level: str
    name: str
    what: str
    subject: str = ""
    of_others: str = ""


Describer = Callable[[str, "Event", "tuple[Part, ...]"], EventDescription | None]
"""Describes a change of a record, given the operation, the change, and the parts of the key
after the kind; None if the change is of no interest."""
Find = Callable[[int], "Iterable[ClusterFinding]"]
"""Returns the current problems, given Unix time; called every few seconds."""
Resolution = Callable[["ClusterFinding", int], str]
"""Describes the end of a problem, given its last finding and its duration in milliseconds."""
MayRead = Callable[["Requester", str, str, int], bool]
"""Returns whether a requester may see what has happened to an object, given its namespace, its name
and the Unix time at which that began."""


def resolved(template: str) -> Resolution:
    """Make a `Resolution` of a sentence with the fields ``name`` and ``duration``."""

    def describe(finding: ClusterFinding, lasted_ms: int) -> str:
        where = "" if finding.name == finding.namespace else in_namespace(finding.namespace)
        name = f"{finding.name!r}{where}"
        return f"Resolved: {template.format(name=name, duration=span(lasted_ms))}"

    return describe


@dataclass(frozen=True)
class DomainEvents:
    """A domain's contribution to the event log and the findings.

    Attributes:
        operations: The operations whose changes are worth an event, in addition to `EXPIRY`.
        describers: For each record kind, the function that describes its changes.
        find: Given the member, returns the function that finds problems.
        scan: Given the member, returns the scan that checks each of the domain's objects.
        resolutions: For each kind of finding, the function that describes its end.
        readers: For the domains of findings that are not authorized by their names, who may see
            them.
    """

    operations: frozenset[str] = frozenset()
    describers: Mapping[str, Describer] = field(default_factory=dict)
    find: Callable[[Node], Find] | None = None
    scan: Callable[[Node], ObjectScan] | None = None
    resolutions: Mapping[str, Resolution] = field(default_factory=dict)
    readers: Mapping[str, MayRead] = field(default_factory=dict)
