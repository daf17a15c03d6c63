"""Checks that everything that a Raft core considers durable would survive a power failure."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from coordinator.raft import Append, RaftCore
from coordinator.storage.recovery import LogContents
from coordinator.wire.raft import Entry, HardState
from tests.simulation.adversarial.machines import SteppedDisk
from tests.storage.memory_state import _index_of


class _Image(NamedTuple):
    """What the log must hold after a write, except for a prefix that was cut off."""

    hard_state: HardState
    base_index: int
    base_term: int
    entries: list[Entry]

    def after(self, append: Append) -> _Image:
        _, index, term, entries = self
        if append.snapshot is not None:
            index, term, entries = append.snapshot.metadata.index, append.snapshot.metadata.term, []
        if append.entries:
            entries = entries[: append.entries[0].index - index - 1] + append.entries
        return _Image(append.hard_state, index, term, entries)

    def matches(self, found: LogContents) -> bool:
        cut = found.boundary_index - self.base_index
        return (
            found.hard_state == self.hard_state
            and 0 <= cut <= len(self.entries)
            and found.boundary_term == (self.entries[cut - 1].term if cut else self.base_term)
            and found.entries == self.entries[cut:]
        )


class Durability:
    """Compares one member's disk with the writes of its core, across all its restarts."""

    def __init__(self, disk: SteppedDisk, violate: Callable[[str], None]) -> None:
        self._disk = disk
        self._violate = violate
        self._pending: deque[Append] = deque()
        self._images: deque[_Image] = deque()
        """The log after the last reported write, and after each pending one."""

    def started(self, core: RaftCore) -> None:
        """Check that a new core has exactly what is durable."""
        found, log = self._disk.read_back(), core._log
        if self._images:
            self._check_log(found)
        stored = found.hard_state
        image = _Image(stored, log.base_index, log.base_term, log.entries_after(log.base_index))
        if not image.matches(found):
            self._violate("starts with a log that differs from the durable one")
        # A new cluster begins in term 1, without storing it.
        expected = HardState(max(stored.term, 1), stored.vote, max(stored.commit, log.applied))
        loaded = HardState(core.term, core.vote, core.committed)
        if loaded != expected:
            self._violate(f"starts with {loaded}, but its disk has {expected}")
        self._pending.clear()
        self._images = deque([image])

    def requested(self, append: Append) -> None:
        """Note a write that the core has requested."""
        self._pending.append(append)
        self._images.append(self._images[-1].after(append))

    def persisted(self, append: Append) -> None:
        """Check a write at the moment when it is reported as durable."""
        if not self._pending or self._pending.popleft() is not append:
            self._violate("reports a write twice or out of order")
            return
        self._images.popleft()
        found = self._disk.read_back()
        self._check_log(found)
        self._check_database(found)
        saved = _index_of(self._disk.database.rows)
        if append.snapshot is not None and saved < append.snapshot.metadata.index:
            self._violate("reports a snapshot as durable before it is installed")

    def _check_log(self, found: LogContents) -> None:
        # One sync may cover later writes as well.
        if not any(image.matches(found) for image in self._images):
            image = self._images[0]
            self._violate(
                f"would read back {found.hard_state} and a log up to {found.last_index}, instead "
                f"of {image.hard_state} and its log up to {image.base_index + len(image.entries)}"
            )

    def _check_database(self, found: LogContents) -> None:
        database = self._disk.database
        saved = max(1, _index_of(database.rows))  # The first state follows from the log.
        if found.install and database.beside and _index_of(database.beside) == found.install.index:
            saved = found.install.index
        if found.last_index and not found.boundary_index <= saved <= found.last_index:
            self._violate(
                f"would restart with a state at {saved}, and a log from {found.boundary_index} "
                f"to {found.last_index}"
            )
