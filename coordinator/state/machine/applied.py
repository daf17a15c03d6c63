"""What the state machine returns for the entries that it has applied."""

from __future__ import annotations

from msgspec import Struct

from coordinator.state.keyspace.records import Events
from coordinator.state.machine.requests import Outcome


class Applied(Struct, gc=False):
    """What applying one entry did.

    Attributes:
        index: Position of the entry.
        outcome: The answer to the proposer; None for an entry that nobody proposed.
        events: The key changes, as (space, event), all of one revision.
    """

    index: int
    outcome: Outcome | None
    events: Events


class AppliedBatch(Struct, gc=False):
    """What applying a batch of entries did."""

    changes: list[Events]
    """The events of each entry; empty for one that made no revision."""
    outcomes: list[Outcome]
    """The outcome of each entry, for its sender."""
    is_full: bool
    """Whether the batch ended because of its size, so that other work should get its turn."""
