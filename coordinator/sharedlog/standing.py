"""What a replica knows of a shared log: where it ends, and whether it is there."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

from coordinator.sharedlog.ports import RETRY_MS, LogRewound

if TYPE_CHECKING:
    from coordinator.sharedlog.order import SharedOrder
    from coordinator.sharedlog.ports import LogError


class GetEnd(Struct, frozen=True):
    """A question for the end of the log: `SharedLog.end`.

    Attributes:
        number: Of the question.
        read: How far the log had been read when it was asked.
    """

    number: int
    read: int


class EndQuestion:
    """Asks for the end of the log: one question at a time, for all who wait.

    It is answered once the log has been read up to there.
    """

    def __init__(self) -> None:
        self._count = 0
        self._in_flight: GetEnd | None = None
        self._end: int | None = None
        self._after_ms = 0
        self.is_due = False
        """Whether `request` has to be called."""

    @property
    def is_open(self) -> bool:
        """Whether a question has been sent and is not answered."""
        return self._in_flight is not None

    def ask(self, now_ms: int) -> bool:
        """Ask, unless a question is on its way, or has just failed."""
        if self._in_flight is not None or now_ms < self._after_ms:
            return False
        self.is_due = True
        return True

    def request(self, read: int) -> GetEnd:
        """Give the question to send now."""
        self.is_due = False
        self._count += 1
        self._in_flight = GetEnd(self._count, read)
        return self._in_flight

    def answer(self, query: GetEnd, answer: int | LogError, now_ms: int) -> bool:
        """Take in an answer; False if there is none.

        Raises:
            LogRewound: The log is shorter than what was read of it.
        """
        if query is not self._in_flight:
            return False
        if not isinstance(answer, int):
            self._in_flight = None
            self._after_ms = now_ms + RETRY_MS
            return False
        if answer < query.read:
            raise LogRewound(
                f"the log ends at batch {answer}, and this replica has read batch {query.read}: "
                "its system was put back to an earlier state"
            )
        self._end = answer
        return True

    def is_reached(self, read: int) -> bool:
        """Whether the log has been read up to where it ended; then the next question may come."""
        if self._end is None or read < self._end:
            return False
        self.reset()
        return True

    def reset(self) -> None:
        """Forget what was asked."""
        self._end = self._in_flight = None


class SharedStanding:
    """Where a replica stands in a shared log; a `coordinator.replica.order.Standing`.

    Args:
        order: Its order.
        member: Its id.
    """

    is_leader = True
    role = "replica"

    def __init__(self, order: SharedOrder, member: int) -> None:
        self._order = order
        self.id = member

    @property
    def term(self) -> int:
        """The current term: it changes with who does the chores."""
        return self._order.read_place.term

    @property
    def lead(self) -> int:
        """This replica, as it can do all that a leader can; 0 while the log can't be reached."""
        return self.id if self._order.is_connected else 0

    @property
    def last_index(self) -> int:
        """Index of the last entry that was read."""
        return self._order.read_place.index

    committed = last_index
