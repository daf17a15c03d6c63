"""The clocks of replicas on a shared log: deadlines of leases and timers, and the time of day."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.replica.deadlines import BUSY_MS, LeaderClock
from coordinator.wire.command import LeaseExpire

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.replica.deadlines import ProposeOwn
    from coordinator.replica.machine import Machine

LOST_MS: Final = 3000
"""After so long without a word from the log nobody may have been able to renew: every lease and
timer gets its full time again."""
QUIET_MS: Final = 1500
"""A living log is not silent for longer. What goes beyond does not count as time that has passed,
as renewals may not have got through."""
CLOCK_VALID_MS: Final = 600_000
"""For so long the wall clock of a replica counts that has said nothing more."""


class SharedClock(LeaderClock):
    """Deadlines that every replica measures: renewals lie in the log, so all know of them.

    A lease is over when the log has been heard of since its time has passed: then a renewal would
    have come through.

    Args:
        machine: The state machine.
        on_time: Called whenever the time was told.
        on_expired: Given the command that ends a lease whose time is over, and who is to be told.

    Attributes:
        lag_ms: So much later than others this replica ends leases and timers.
        is_on_duty: Whether this replica also does what one alone has to do.
    """

    def __init__(
        self,
        machine: Machine,
        on_time: Callable[[], None],
        on_expired: Callable[[LeaseExpire, Callable[[Any], None] | None], None],
    ) -> None:
        super().__init__(machine)
        self._on_time = on_time
        self._on_expired = on_expired
        self._heard_ms = 0
        self._awaited_ms = 0
        """When it took a word from the log to be sure that something is over."""
        self.lag_ms = 0
        self.is_on_duty = False

    def anew(self, machine: Machine) -> SharedClock:
        """Give such a clock for another machine."""
        return SharedClock(machine, self._on_time, self._on_expired)

    def set_time(self, now_ms: int) -> None:
        """Tell the time, often; what starts from now on is measured from it."""
        super().set_time(now_ms)
        self._on_time()

    def take_office(self, now_ms: int) -> None:
        """Give every lease and timer its full time from now on."""
        super().take_office(now_ms)
        self._heard_ms = now_ms

    def observe(self, now_ms: int) -> None:
        """Take note that something has come from the log."""
        silent_ms = now_ms - self._heard_ms
        self._heard_ms = now_ms
        if not self.is_running:
            return
        if silent_ms > LOST_MS:
            self.take_office(now_ms)
        elif silent_ms > QUIET_MS:
            self._missed_ms += silent_ms - QUIET_MS
            self._now_ms = now_ms - self._missed_ms

    @property
    def is_busy(self) -> bool:
        """Whether something has just ended, or is about to, so that it is of use to look again."""
        is_awaited = (
            self._heard_ms < self._awaited_ms and self._told_ms < self._awaited_ms + BUSY_MS
        )
        return super().is_busy or is_awaited

    def needs_confirmation(self, now_ms: int) -> bool:
        """Whether something seems to be over, and it takes a word from the log to be sure."""
        if not self.is_running or self._is_under_way or now_ms <= self._heard_ms:
            return False
        at_ms = now_ms - self.lag_ms - self._missed_ms
        if not (self._leases.has_due(at_ms) or self._timers.has_due(at_ms)):
            return False
        self._awaited_ms = now_ms
        return True

    def collect(self, now_ms: int, term: int, propose: ProposeOwn) -> None:
        """Propose what is over; see `LeaderClock.collect`."""

        def propose_or_end(
            body: Any, cause: str, done: Callable[[Any], None] | None = None
        ) -> None:
            if type(body) is LeaseExpire:
                self._on_expired(body, done)
            else:
                propose(body, cause, done)

        super().collect(min(now_ms, self._heard_ms) - self.lag_ms, term, propose_or_end)

    def _upkeep(self) -> list[tuple[Any, str]]:
        """Give what one replica alone proposes."""
        return super()._upkeep() if self.is_on_duty else []

    def renewed(self, lease: int) -> int:
        """Start a lease anew, as its renewal is applied.

        Returns:
            The TTL in milliseconds; 0 if it has ended before.
        """
        record = self.machine.keyspace.leases.get(lease)
        if record is None:
            return 0
        if self.is_running:
            self._expiring.pop(lease, None)
            self._leases.set(lease, self._now_ms + record.ttl_ms)
        return record.ttl_ms

    def is_expiring(self, lease: int) -> bool:
        """Whether a lease was found to be over, and nothing has come in between."""
        return lease in self._expiring

    def recheck(self, lease: int) -> None:
        """Look at a lease again whose end did not count, or got lost."""
        if lease in self._expiring:
            del self._expiring[lease]
            self._leases.set(lease, self._now_ms)


class WallClocks:
    """What time the replicas take it for: the middle of what their clocks say.

    So one of three that is a day ahead, or behind, changes nothing; of two the one behind counts.
    """

    def __init__(self) -> None:
        self._ahead: dict[int, tuple[int, int]] = {}
        """By replica: how far its clock is ahead of this process's monotonic one, as of when."""

    def observe(self, member: int, wall_ms: int, now_ms: int) -> None:
        """Take note of a replica's wall clock."""
        self._ahead[member] = (wall_ms - now_ms, now_ms)

    def time_ms(self, own: int, wall_ms: int, now_ms: int) -> int:
        """Give the time, given this replica's own wall clock."""
        if len(self._ahead) < 2 and (not self._ahead or own in self._ahead):
            return wall_ms
        ahead = [wall_ms - now_ms]
        for member, (ahead_ms, at_ms) in list(self._ahead.items()):
            if at_ms < now_ms - CLOCK_VALID_MS:
                del self._ahead[member]
            elif member != own:
                ahead.append(ahead_ms)
        ahead.sort()
        return now_ms + ahead[(len(ahead) - 1) // 2]
