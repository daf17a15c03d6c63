"""Defines when a member serves: it exchanges messages with a leader, and applies what is committed.

Readiness, greetings, the release of clients and monitoring all follow this definition. Each engine
judges the contact with its leader or shared log, and `coordinator.node.faults.stall` the progress.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from coordinator.node.containment import Containment
from coordinator_sdk.errors import NoLeader

if TYPE_CHECKING:
    from collections.abc import Callable

_log = logging.getLogger("coordinator.node")


class Cause(StrEnum):
    """Why a member has stopped serving."""

    NO_LEADER = "no_leader"
    NO_LINK = "no_link"
    LOG_DISK = "log_disk"
    STATE_DATABASE = "state_database"
    NOT_APPLYING = "not_applying"
    LOST_FILES = "lost_files"


_REASONS: Final = {
    Cause.NO_LINK: "it cannot connect to the leader",
    Cause.LOG_DISK: "its log disk is hung, full, or much slower than those of the other members",
    Cause.STATE_DATABASE: "a write to its state database does not finish",
    Cause.NOT_APPLYING: "it is waiting for committed entries or a snapshot",
    Cause.LOST_FILES: "its data directory has lost a file",
}


class ServingState(ABC):
    """Tracks whether this member can serve writes, linearizable reads and watches.

    A member that loses contact stops attracting clients at once (`is_serving`). It releases those
    that it has only when the fault has outlasted an election (`cause`). Clients see every cause as
    the loss of the leader, to which all of them react by trying another member.

    Args:
        boottime_ns: A monotonic clock that includes suspended time.

    Attributes:
        on_lost: Called once each time the member releases its clients.
        on_found: Called once each time it serves again.
        containment: Receives the exceptions of these callbacks.
        leaders_seen: Number of leader changes seen, including from no leader to one.
        lost_file: A file that a restart needs, and that is missing; None if there is none.
    """

    def __init__(self, boottime_ns: Callable[[], int]) -> None:
        self.on_lost: list[Callable[[], None]] = []
        self.on_found: list[Callable[[], None]] = []
        self.containment = Containment()
        self.leaders_seen = 0
        self.lost_file: str | None = None
        self._boottime_ns = boottime_ns
        self._silent_ms = 0
        """Time without contact as of the last tick; 0 while that is within the engine's limit."""
        self._stall: Cause | None = None
        self._stalled_ms = 0
        self._progress_ns = 0
        self._announced: Cause | None = None

    @property
    def is_serving(self) -> bool:
        """Whether a client that arrives now would be served."""
        return self.cause is None and self._has_contact()

    @property
    def cause(self) -> Cause | None:
        """Why this member refuses requests and releases its clients; None if it does not."""
        if self._stall is Cause.LOST_FILES:
            return self._stall  # The lack of a leader is only its consequence.
        return (self._silence_cause() or self._stall) if self._silent_ms else self._stall

    @property
    def reason(self) -> str:
        """The `cause` in words; empty if there is none."""
        if (cause := self.cause) is None:
            return ""
        return _REASONS.get(cause) or self._silence_error().message

    @property
    def is_leaderless(self) -> bool:
        """Whether there is a `cause`, under the name that the client protocols use."""
        return self.cause is not None

    @property
    def leaderless_ms(self) -> int:
        """How stale this member's state may be, as of the last tick; 0 without a `cause`."""
        if self._silent_ms and self._silence_cause():
            return max(self._silent_ms, self._stalled_ms)
        return self._stalled_ms

    @property
    def refuses_renewals(self) -> bool:
        """Whether sessions must not be renewed here, as their clients would miss their grants.

        A member that only waits for its state database still applies entries, and delivers grants.
        """
        return self.cause not in (None, Cause.STATE_DATABASE)

    @property
    def error(self) -> NoLeader:
        """The error that requests get while there is a `cause`."""
        if self.cause not in _REASONS:
            return self._silence_error()
        return NoLeader(
            f"this member is not serving, because {self.reason}; try another member",
            leaderless_ms=self.leaderless_ms,
            silent=[],
        )

    def tick(self, now_ms: int, stall: Cause | None = None, waited_ms: int = 0) -> None:
        """Check whether the member serves; log and call back if that has changed.

        Args:
            now_ms: The replica's clock.
            stall: What keeps the member from making progress; None if nothing does.
            waited_ms: How long it has made none.
        """
        self._silent_ms = self._measure_silence(now_ms)
        clock_ns = self._boottime_ns()
        if self._stall is None:
            self._progress_ns = clock_ns - 1_000_000 * waited_ms
        self._stall = stall = Cause.LOST_FILES if self.lost_file else stall
        self._stalled_ms = max(1, (clock_ns - self._progress_ns) // 1_000_000) if stall else 0
        self._announce(self.cause)

    def _announce(self, cause: Cause | None) -> None:
        former, self._announced = self._announced, cause
        if cause is former:
            return
        if cause is None:
            _log.info("this member is serving again (the cause was %s)", former)
            self.containment.call_each(self.on_found)
            return
        _log.warning("this member is not serving (%s): %s", cause, self.reason)
        if former is None:
            self.containment.call_each(self.on_lost)

    @abstractmethod
    def _has_contact(self) -> bool:
        """Return whether a write would reach the leader, a majority or the shared log now."""

    @abstractmethod
    def _measure_silence(self, now_ms: int) -> int:
        """Return the time without contact, or 0 while it is too short to release the clients."""

    @abstractmethod
    def _silence_cause(self) -> Cause | None:
        """Return the cause of the silence at the last tick; None if it has ended since."""

    @abstractmethod
    def _silence_error(self) -> NoLeader:
        """Return the error that describes `Cause.NO_LEADER`."""
