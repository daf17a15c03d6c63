"""A replica's progress in the shared log: how far it has read, and where the log ends."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

from coordinator.engines.shared.core.ports import LogRewound, retry_delay_ms

if TYPE_CHECKING:
    from coordinator.engines.shared.core.ports import LogError
    from coordinator.engines.shared.core.sequencer import SharedSequencer


class GetEnd(Struct, frozen=True):
    """A request to call `SharedLog.end`.

    Attributes:
        read: How far the log had been read when the query was sent.
    """

    read: int


class EndQuery:
    """Queries the end of the log, with one query in flight for all waiting reads.

    A query is complete once the log has been read up to the end that it returned.
    """

    def __init__(self) -> None:
        self._in_flight: GetEnd | None = None
        self._end: int | None = None
        self._after_ms = 0
        self._failures = 0
        self._asked_ms = 0
        self._confirmed_ms = 0
        """When the last completed query was asked; all batches before then have been read."""
        self.is_due = False
        """Whether `request` has to be called."""

    def lag_ms(self, now_ms: int) -> int:
        """Return how old the unread batches may be while a query is open; 0 if none is open."""
        return 0 if self._in_flight is None else now_ms - self._confirmed_ms

    def ask(self, now_ms: int) -> bool:
        """Schedule a query; False if one is open or has just failed."""
        if self._in_flight is not None or now_ms < self._after_ms:
            return False
        self.is_due = True
        self._asked_ms = now_ms
        return True

    def request(self, read: int) -> GetEnd:
        """Return the query to send now."""
        self.is_due = False
        self._in_flight = GetEnd(read)
        return self._in_flight

    def answer(self, query: GetEnd, answer: int | LogError, now_ms: int) -> bool:
        """Record the result of a query; False if it failed or is outdated.

        Raises:
            LogRewound: The log is shorter than what was read of it.
        """
        if query is not self._in_flight:
            return False
        if not isinstance(answer, int):
            self._in_flight = None
            self._failures += 1
            self._after_ms = now_ms + retry_delay_ms(self._failures)
            return False
        if answer < query.read:
            raise LogRewound(
                f"the log ends at batch {answer}, but this replica has read batch {query.read}: "
                "the log's storage was rolled back to an earlier state"
            )
        self._failures = 0
        self._end = answer
        return True

    def is_reached(self, read: int) -> bool:
        """Return whether the queried end has been read; if so, complete the query."""
        if self._end is None or read < self._end:
            return False
        self._confirmed_ms = self._asked_ms
        self.reset()
        return True

    def reset(self) -> None:
        """Forget the open query."""
        self._end = self._in_flight = None


class SharedStatus:
    """A replica's role, term and indexes; a `coordinator.replica.sequencer.ConsensusStatus`.

    Args:
        sequencer: The replica's sequencer.
        member: The replica's id.
    """

    is_leader = True
    role = "replica"

    def __init__(self, sequencer: SharedSequencer, member: int) -> None:
        self._sequencer = sequencer
        self.id = member

    @property
    def term(self) -> int:
        """The current term; it rises whenever the duties change hands."""
        return self._sequencer.read_place.term

    @property
    def lead(self) -> int:
        """This replica, as it can do all that a leader can; 0 while the log can't be reached."""
        return self.id if self._sequencer.is_connected else 0

    @property
    def last_index(self) -> int:
        """Index of the last entry that was read."""
        return self._sequencer.read_place.index

    committed = last_index
