"""Track the indexes and terms of the log on disk, without keeping its entries."""

from typing import NamedTuple

from coordinator.storage.record import LogBatch
from coordinator.wire.raft import Entry, HardState


class BatchSpan(NamedTuple):
    """The indexes, terms and hard state of a batch: all that the log needs once it is encoded."""

    reset_index: int
    """Index the log is reset to before the entries; -1 for none."""
    reset_term: int
    first_index: int
    """Index of the first entry; 0 if there are no entries."""
    last_index: int
    ranges: tuple[tuple[int, int], ...]
    """(first index, term) of each range of entries of one term."""
    hard_state: HardState | None


def span_of(batch: LogBatch) -> BatchSpan:
    """Return the span of a batch.

    Raises:
        ValueError: The indexes of the entries have gaps.
    """
    install = batch.install
    reset = (-1, 0) if install is None else (install.index, install.term)
    entries = batch.entries
    if not entries:
        return BatchSpan(*reset, 0, 0, (), batch.hard_state)
    first, last = entries[0], entries[-1]
    if last.index - first.index + 1 != len(entries):
        raise ValueError(f"entries {first.index} to {last.index} have gaps")
    ranges: tuple[tuple[int, int], ...] = ((first.index, first.term),)
    if last.term != first.term:
        changes = [ranges[0]]
        for entry in entries:
            if entry.term != changes[-1][1]:
                changes.append((entry.index, entry.term))
        ranges = tuple(changes)
    return BatchSpan(*reset, first.index, last.index, ranges, batch.hard_state)


class TermRanges:
    """The terms of a log, kept as one pair per range of equal terms."""

    def __init__(self, boundary_index: int, boundary_term: int) -> None:
        self.boundary_index = boundary_index
        self.boundary_term = boundary_term
        self.last_index = boundary_index
        self.last_term = boundary_term
        """Term of the entry at `last_index`."""
        self._ranges: list[tuple[int, int]] = []

    def check(self, spans: list[BatchSpan]) -> None:
        """Check that batches continue the log, before anything is written.

        Raises:
            ValueError: Some entries do not continue it.
        """
        boundary, last = self.boundary_index, self.last_index
        for span in spans:
            if span.reset_index >= 0:
                boundary = last = span.reset_index
            if span.ranges:
                if not boundary < span.first_index <= last + 1:
                    raise ValueError(
                        f"cannot append at {span.first_index}: the log has entries "
                        f"{boundary + 1} to {last}"
                    )
                last = span.last_index

    def add(self, span: BatchSpan) -> None:
        """Record a batch that has passed `check`."""
        ranges = self._ranges
        if span.reset_index >= 0:
            ranges.clear()
            self.boundary_index = self.last_index = span.reset_index
            self.boundary_term = self.last_term = span.reset_term
        if not span.ranges:
            return
        while ranges and ranges[-1][0] >= span.first_index:
            ranges.pop()
        for start in span.ranges:
            if not ranges or ranges[-1][1] != start[1]:
                ranges.append(start)
        self.last_index = span.last_index
        self.last_term = span.ranges[-1][1]

    def is_continued_by(self, entries: list[Entry]) -> bool:
        """Whether entries directly follow the last one, in its term; only `last_index` changes."""
        first, last, index = entries[0], entries[-1], self.last_index
        return (
            first.index == index + 1
            and last.index == index + len(entries)
            and first.term == last.term == self.last_term
        )

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`, which must be in the log or its boundary."""
        if not self.boundary_index <= index <= self.last_index:
            raise ValueError(f"index {index} is not in the log")
        for first, term in reversed(self._ranges):
            if first <= index:
                return term
        return self.boundary_term

    def cut(self, index: int) -> None:
        """Drop everything up to `index`."""
        term = self.term(index)
        ranges = self._ranges
        while len(ranges) > 1 and ranges[1][0] <= index + 1:
            del ranges[0]
        self.boundary_index, self.boundary_term = index, term
