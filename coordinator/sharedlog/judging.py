"""Says what counts of the batches in a shared log: by the log alone, so all replicas say the same.

Anybody may append at any time. What is void lies in the log all the same; its readers pass over it:

- a batch whose writer had not read the log to within `WINDOW` positions: it comes too late;
- a batch that is there already: its writer has tried again. Whoever looks back for `WINDOW`
  positions finds it, as a try that comes later than that is too late;
- the end of a lease that was renewed when its writer could not know of it;
- chores of a replica that does them no more.

So a replica that was paused for long can do no harm when it wakes up.
"""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING, TypeVar

from msgspec import Struct

from coordinator.sharedlog.batch import LogPlace
from coordinator.sharedlog.ports import WINDOW, LogRewound

if TYPE_CHECKING:
    from coordinator.sharedlog.batch import BatchContents
    from coordinator.sharedlog.ports import LoggedBatch


Name = TypeVar("Name", int, str)


class BatchVerdict(Struct, frozen=True):
    """What counts of a batch.

    Attributes:
        place: How far the log has been read with it.
        commands: Whether its commands and letters count.
        renewals: Whether its renewals count.
        duties: Whether its chores count.
        expiries: Which of its endings count, one for each.
        begins_term: Whether somebody else does the chores from here on.
    """

    place: LogPlace
    commands: bool = False
    renewals: bool = False
    duties: bool = False
    expiries: tuple[bool, ...] = ()
    begins_term: bool = False

    def data(self, batch: BatchContents) -> list[bytes]:
        """Give the data of the entries that the batch becomes.

        A new term begins with an empty one, so that whoever waits for the state of that term need
        not wait for a change.
        """
        entries = [b""] if self.begins_term else []
        if self.commands:
            entries += batch.commands
        if self.duties:
            entries += batch.duties
        pairs = zip(batch.expiries, self.expiries, strict=True) if self.expiries else ()
        return entries + [command for (_, command), is_valid in pairs if is_valid]


class Judge:
    """Judges the batches of a log, one after the other.

    Args:
        place: How far the log has been read; what lies up to `WINDOW` positions before has to be
            remembered first.

    Attributes:
        place: How far the log has been judged.
    """

    def __init__(self, place: LogPlace) -> None:
        self.place = place
        self._start = place.position
        self._remembered = max(0, place.position - WINDOW)
        self._names: dict[str, int] = {}
        self._renewed: dict[int, int] = {}
        """By lease, the position of its last renewal; in the order of positions."""

    @property
    def next_position(self) -> int:
        """The position of the next batch that is missing here."""
        return (self.place.position if self.is_ready else self._remembered) + 1

    @property
    def is_ready(self) -> bool:
        """Whether all is remembered that judging needs."""
        return self._remembered >= self._start

    def remember(self, logged: LoggedBatch, batch: BatchContents) -> None:
        """Take note of a batch that is part of the state already.

        Raises:
            LogRewound: The state has read another batch there.
        """
        position = self._remembered + 1
        assert logged.position == position, (logged.position, position)
        self.check(logged)
        self._remembered = position
        if position <= logged.seen + WINDOW:
            self._note(logged.name, batch, position)

    def check(self, logged: LoggedBatch) -> None:
        """Compare a batch that comes again with what was read, if it is the last one.

        Raises:
            LogRewound: Another one was there.
        """
        place = self.place
        if logged.position == place.position and logged.name != place.name:
            raise LogRewound(
                f"this is not the log that the replica has read: batch {place.position} was "
                f"{place.name!r} and is {logged.name!r} now; its system was put back to an "
                "earlier state"
            )

    def judge(self, logged: LoggedBatch, batch: BatchContents) -> BatchVerdict:
        """Say what counts of the next batch."""
        former, position = self.place, logged.position
        assert position == former.position + 1, (position, former.position)
        assert self.is_ready
        _drop_until(self._names, position - WINDOW)
        _drop_until(self._renewed, position - WINDOW)
        if position > logged.seen + WINDOW:
            self.place = LogPlace(
                position, former.index, logged.name, former.term, former.duty_replica
            )
            return BatchVerdict(self.place)
        is_repeated = logged.name in self._names
        self._note(logged.name, batch, position)
        is_current = batch.term == former.term and not is_repeated
        leaves = batch.is_leaving and batch.member == former.duty_replica
        begins_term = is_current and (batch.duty_replica != 0 or leaves)
        expiries = tuple(
            [is_current and self._is_over(lease, batch) for lease, _ in batch.expiries]
        )
        entries = begins_term + sum(expiries)
        if not is_repeated:
            entries += len(batch.commands)
        if is_current:
            entries += len(batch.duties)
        self.place = LogPlace(
            position,
            former.index + entries,
            logged.name,
            former.term + begins_term,
            batch.duty_replica if begins_term else former.duty_replica,
        )
        return BatchVerdict(self.place, not is_repeated, True, is_current, expiries, begins_term)

    def _is_over(self, lease: int, batch: BatchContents) -> bool:
        """Tell whether a lease has not been renewed since its time was found to be over."""
        is_remembered = batch.applied_position >= self.place.position + 1 - WINDOW
        return is_remembered and self._renewed.get(lease, 0) <= batch.applied_position

    def _note(self, name: str, batch: BatchContents, position: int) -> None:
        self._names.setdefault(name, position)
        renewed = self._renewed
        for lease in batch.renewals:
            renewed.pop(lease, None)
            renewed[lease] = position


def _drop_until(positions: dict[Name, int], until: int) -> None:
    """Drop what has a position up to one; positions rise."""
    old = list(takewhile(lambda name: positions[name] <= until, positions))
    for name in old:
        del positions[name]
