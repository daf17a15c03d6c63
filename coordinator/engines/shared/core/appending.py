"""Appends a replica's batches to the shared log exactly once, retrying as needed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec import Struct

from coordinator.engines.shared.core.ports import Appended, LogFull, LoggedBatch, retry_delay_ms
from coordinator.replica.effects import VALID_MS
from coordinator_sdk.errors import NoSpace

if TYPE_CHECKING:
    from coordinator.engines.shared.core.outgoing import BatchMaker, OwnBatch
    from coordinator.engines.shared.core.ports import LogError
    from coordinator.replica.replica import Replica

PROBE_MS: Final = 1000
"""Delay before an append to a full log is retried."""


class AppendBatch(Struct, frozen=True):
    """A batch to append: the arguments of `SharedLog.append`."""

    name: str
    seen: int
    data: bytes
    timeline: int


class BatchAppender:
    """Tracks this replica's batches until they are read from the log; sends one at a time.

    Args:
        replica: This replica.
        outgoing: Makes the batches, and takes back those that were not written.

    Attributes:
        is_full: Whether the log's system has no space left.
    """

    def __init__(self, replica: Replica, outgoing: BatchMaker) -> None:
        self._replica = replica
        self._outgoing = outgoing
        self._own: dict[str, OwnBatch] = {}
        self._sending: OwnBatch | None = None
        self._refused: list[tuple[int, OwnBatch]] = []
        """Batches that their last attempt did not write, each with the position up to which the log
        must be read to know whether an earlier attempt did."""
        self.is_full = False

    def __len__(self) -> int:
        return len(self._own)

    @property
    def pending(self) -> int:
        """The number of commands in unconfirmed batches."""
        return sum(len(own.commands) + len(own.duties) for own in self._own.values())

    @property
    def is_idle(self) -> bool:
        """Whether no batch is being sent, so that the next one may be made."""
        return self._sending is None

    @property
    def is_due(self) -> bool:
        """Whether an attempt is due, so that `request` must be called."""
        own = self._sending
        return own is not None and not own.is_in_flight and self._replica.now_ms >= own.retry_at_ms

    def send(self, own: OwnBatch) -> None:
        """Queue a batch for appending."""
        assert self._sending is None
        self._sending = self._own[own.name] = own

    def request(self) -> AppendBatch:
        """Return the request for the next attempt."""
        own = self._sending
        assert own is not None
        own.is_in_flight = True
        own.tries += 1
        return AppendBatch(own.name, own.seen, own.data, own.timeline)

    def answer(self, request: AppendBatch, answer: Appended | LogError) -> LoggedBatch | None:
        """Handle the result of an attempt; return the batch if this attempt wrote it."""
        if isinstance(answer, Appended):
            self.is_full = False
        own = self._sending
        if own is None or own.name != request.name:
            return None  # The batch was read before the answer came, or was abandoned.
        own.is_in_flight = False
        if isinstance(answer, Appended):
            self._sending = None
            if answer.is_new:
                return LoggedBatch(answer.position, own.name, own.seen, own.data)
            self._refused.append((answer.position, own))
            return None
        if isinstance(answer, LogFull):
            self.is_full = True
        if isinstance(answer, LogFull) and own.tries == 1:
            self._forget(own)
            self._outgoing.refuse(own, no_space())
        elif own.is_awaited:
            delay_ms = PROBE_MS if self.is_full else retry_delay_ms(own.tries)
            own.retry_at_ms = self._replica.now_ms + delay_ms
        else:
            self._forget(own)
            self._outgoing.give_up(own)
        return None

    def claim(self, name: str) -> OwnBatch | None:
        """Remove and return the unconfirmed own batch with this name; None if there is none."""
        own = self._own.get(name)
        if own is not None:
            self._forget(own)
        return own

    def has_read(self, position: int) -> None:
        """Requeue rejected batches that did not appear up to a position: they never will."""
        while self._refused and self._refused[0][0] <= position:
            own = self._refused.pop(0)[1]
            if own.name in self._own:
                self._forget(own)
                self._outgoing.take_back(own)

    def give_up(self, oldest_ms: int) -> None:
        """Time out callers from before ``oldest_ms``, and stop retrying a batch past its time."""
        for own in self._own.values():
            self._outgoing.time_out_in_flight(own, oldest_ms)
        sending = self._sending
        if sending is not None and self._replica.now_ms - sending.since_ms > VALID_MS:
            self._forget(sending)
            self._outgoing.give_up(sending)

    def give_up_all(self) -> None:
        """Abandon all unconfirmed batches; their callers learn that the outcome is unknown."""
        own_batches = [*self._own.values()]
        self._own.clear()
        self._refused.clear()
        self._sending = None
        for own in own_batches:
            self._outgoing.give_up(own)

    def _forget(self, own: OwnBatch) -> None:
        self._own.pop(own.name, None)
        if own is self._sending:
            self._sending = None


def no_space() -> NoSpace:
    """Return the error for a write to a full log."""
    return NoSpace("the system that stores the log is out of space or read-only", limit="log")
