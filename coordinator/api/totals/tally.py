"""Base classes of tallies, which count a domain's records for metrics."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator.api.reading import View
    from coordinator.metrics import Metrics
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

Named = tuple[str, str, int]
"""The namespace and name of an object, and its size."""


class Tally:
    """Counts some records of a domain.

    Attributes:
        domain: Second element of the records' keys.
        kinds: The record kinds that are counted; the kind is the third element of a key.
        followed: The record kinds of which only changes matter; they are not counted at the start.
    """

    domain: str
    kinds: tuple[str, ...] = ()
    followed: tuple[str, ...] = ()

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics that only this domain has."""

    def clear(self) -> None:
        """Reset the record counts before a recount; counters of past events are kept."""

    def add(self, kind: str, record: KeyValue) -> None:
        """Count a record that was there when counting began."""
        self.change(kind, None, record)

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a record that was created, changed or deleted."""

    def refine(self, view: View) -> bool:
        """Compute one step of the values that changes alone do not give; return whether done."""
        return True

    def end_revision(self) -> None:
        """Finish a revision; only called if it had changes for this tally."""


class RunTally(Tally):
    """Counts how the runs of a domain ended.

    Attributes:
        outcomes: How many ended in each way.
    """

    outcomes: dict[str, int]


class NamedTally(Tally):
    """A tally of named objects that can report the largest ones.

    Attributes:
        unit: What is counted, in one word.
    """

    unit: str

    def largest(self, count: int) -> Iterable[Named]:
        """Return the ``count`` largest objects, the largest first."""
        raise NotImplementedError
