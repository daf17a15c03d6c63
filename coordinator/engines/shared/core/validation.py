"""Decides which parts of each batch are valid, from the log alone, so that all replicas agree.

Any replica may append at any time. Invalid parts stay in the log, and every reader skips them:

- a stale batch, whose writer had not read the log to within `WINDOW` positions;
- a duplicate batch, from a retry. Looking back `WINDOW` positions finds the original, because any
  later retry is stale;
- the expiry of a lease that was renewed at a position that its writer had not applied yet;
- duties from an earlier term, whose writer is no longer on duty.

So a replica that was paused for long can do no harm when it wakes up.
"""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING, TypeVar

from msgspec import Struct

from coordinator.engines.shared.core.batch import LogPlace
from coordinator.engines.shared.core.ports import WINDOW, LogRewound

if TYPE_CHECKING:
    from coordinator.engines.shared.core.batch import BatchContents
    from coordinator.engines.shared.core.ports import LoggedBatch


Name = TypeVar("Name", int, str)


class BatchVerdict(Struct, frozen=True):
    """Which parts of a batch are valid.

    Attributes:
        place: The place in the log after this batch.
        commands: Whether its commands and messages are valid.
        renewals: Whether its renewals are valid.
        duties: Whether its duties are valid.
        expiries: For each of its expiries, whether it is valid.
        begins_term: Whether the duties change hands, which begins a new term.
    """

    place: LogPlace
    commands: bool = False
    renewals: bool = False
    duties: bool = False
    expiries: tuple[bool, ...] = ()
    begins_term: bool = False

    def data(self, batch: BatchContents) -> list[bytes]:
        """Return the payloads of the log entries that the batch becomes.

        A new term begins with an empty entry, so that waiting for the state of that term does not
        depend on a write.
        """
        entries = [b""] if self.begins_term else []
        if self.commands:
            entries += batch.commands
        if self.duties:
            entries += batch.duties
        pairs = zip(batch.expiries, self.expiries, strict=True) if self.expiries else ()
        return entries + [command for (_, command), is_valid in pairs if is_valid]


class BatchValidator:
    """Validates the batches of a log in order.

    Args:
        place: Where to start. The `WINDOW` batches up to there must first be passed to `remember`.

    Attributes:
        place: How far the log has been validated.
    """

    def __init__(self, place: LogPlace) -> None:
        self.place = place
        self._start = place.position
        self._remembered = max(0, place.position - WINDOW)
        self._names: dict[str, int] = {}
        self._renewed: dict[int, int] = {}
        """The position of each lease's last renewal, in order of position."""

    @property
    def next_position(self) -> int:
        """The position of the batch that is needed next."""
        return (self.place.position if self.is_ready else self._remembered) + 1

    @property
    def is_ready(self) -> bool:
        """Whether the window before the start has been reread, so that validation can begin."""
        return self._remembered >= self._start

    def remember(self, logged: LoggedBatch, batch: BatchContents) -> None:
        """Add a batch that the state already includes to the window.

        Raises:
            LogRewound: The state was built from another batch at that position.
        """
        position = self._remembered + 1
        assert logged.position == position, (logged.position, position)
        self.check(logged)
        self._remembered = position
        if position <= logged.seen + WINDOW:
            self._remember(logged.name, batch, position)

    def check(self, logged: LoggedBatch) -> None:
        """Check that a reread batch at the current position is the one read before.

        Raises:
            LogRewound: It is another one.
        """
        place = self.place
        if logged.position == place.position and logged.name != place.name:
            raise LogRewound(
                f"the log's storage was rolled back to an earlier state: batch {place.position} "
                f"changed from {place.name!r} to {logged.name!r} after this replica read it"
            )

    def judge(self, logged: LoggedBatch, batch: BatchContents) -> BatchVerdict:
        """Validate the next batch, and advance past it."""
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
        self._remember(logged.name, batch, position)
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
        """Return whether a lease is known to have no renewal after the writer found it expired."""
        is_remembered = batch.applied_position >= self.place.position + 1 - WINDOW
        return is_remembered and self._renewed.get(lease, 0) <= batch.applied_position

    def _remember(self, name: str, batch: BatchContents, position: int) -> None:
        self._names.setdefault(name, position)
        renewed = self._renewed
        for lease in batch.renewals:
            renewed.pop(lease, None)
            renewed[lease] = position


def _drop_until(positions: dict[Name, int], until: int) -> None:
    """Remove the items up to a position from a dict that is in order of position."""
    old = list(takewhile(lambda name: positions[name] <= until, positions))
    for name in old:
        del positions[name]
