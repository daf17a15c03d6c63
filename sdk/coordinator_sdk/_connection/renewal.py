"""Keep leases alive, and know when one can no longer be trusted.

Pure: time is an argument, in seconds of a clock that includes suspend. A lease is trusted until the
*send* time of its last acknowledged renewal, plus its TTL, minus a margin. The cluster counts from
the arrival of that renewal, so it cannot have expired the lease earlier.

After the machine wakes from sleep, a session's ``alive`` is correct immediately, whereas a task
that awaits its event ``lost`` may not wake until the next heartbeat.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

CONNECTED = "connected"
SUSPENDED = "suspended"
LOST = "lost"

MARGIN_SECONDS_MIN = 0.25
RETRY_SECONDS_MAX = 0.5
ATTEMPTS_BEFORE_EXPIRY = 8
"""Pauses between connection attempts are short enough for this many to fit before a lease ends."""
PAUSE_SECONDS_MIN = 0.05
FAILOVER_SHARE = 0.4
"""The part of a TTL that is reserved for finding another member through a load balancer."""
SLOW_SECONDS, SPARING_SECONDS = 1.5, 10.0
"""After a renewal has taken longer than the first, the member is spared for the second."""


def margin(ttl: float) -> float:
    """Return how early a lease is given up: 10 % of its TTL, at least 250 ms, at most half."""
    return min(max(0.1 * ttl, MARGIN_SECONDS_MIN), ttl / 2)


class Renewal:
    """One lease that is being kept alive.

    Attributes:
        lease: Its id.
        ttl: Seconds, as granted.
        deadline: When it stops being trusted.
        state: ``connected``, ``suspended`` (no connection, still trusted) or ``lost``.
        reason: Why it was lost. Another thread may set this before `state` changes.
        is_lost_early: Whether it was given up before its holders had any time to stop.
        refusal: The error of the last renewal, if it lacked a permission.
        stall: The explanation if this process sent no renewal before the deadline; else empty.
    """

    __slots__ = (
        "deadline",
        "is_lost_early",
        "lease",
        "next_at",
        "on_change",
        "reason",
        "refusal",
        "stall",
        "state",
        "ttl",
    )

    def __init__(
        self, lease: int, ttl: float, sent_at: float, on_change: Callable[[Renewal], None]
    ) -> None:
        self.lease: int = lease
        self.ttl: float = ttl
        self.deadline: float = sent_at + ttl - margin(ttl)
        self.next_at: float = sent_at + ttl / 3
        self.state: str = CONNECTED
        self.reason: str = ""
        self.is_lost_early: bool = False
        self.refusal: str = ""
        self.stall: str = ""
        self.on_change: Callable[[Renewal], None] = on_change

    def start(self, now: float) -> None:
        """Record when the lease's grant arrived, so that a late one is not taken for a stall."""
        self.next_at = max(self.next_at, now)

    def lose(self, reason: str) -> None:
        """Stop trusting the lease, for good."""
        if self.state != LOST:
            self.record_reason(reason)
            self.state = LOST
            self.on_change(self)

    def record_reason(self, reason: str) -> None:
        """Record why it is lost, unless that is known already; any thread may call this."""
        self.reason = self.reason or reason or "it has ended"

    def trusted(self, now: float) -> bool:
        """Whether the lease is certainly alive; marks it as lost if its deadline has passed."""
        if self.state != LOST and now >= self.deadline:
            self.lose(self.reason or self.explain_expiry(now))
        return self.state != LOST

    def explain_expiry(self, now: float) -> str:
        """Return why the deadline has passed without a renewal."""
        self._detect_stall(now)
        if refusal := self.refusal:
            return f"its renewal was rejected: {refusal}"
        return f"no renewal was acknowledged within the TTL of {self.ttl:g} s{self.stall}"

    def _detect_stall(self, now: float) -> None:
        if self.state == CONNECTED and now >= max(self.deadline, self.next_at + self.ttl / 3):
            self.stall = (
                f"; the event loop was blocked or the process was paused for at least "
                f"{now - self.next_at:.1f} s: move blocking calls such as time.sleep() to "
                "asyncio.to_thread(), or increase ttl"
            )

    def _set_state(self, state: str) -> None:
        if self.state not in (state, LOST):
            self.state = state
            self.on_change(self)


class LeaseRenewals:
    """The leases of one client.

    Attributes:
        is_failing: Whether the last renewal on this connection failed, at a member that was quick.
        slow_until: Until when the member counts as slow, and gets no work that can wait.
        migrating_ttls: The TTLs, by id, of lost sessions whose instances are still moving to a new
            session, or whose holders are stopping. Each stays until its close is confirmed. They
            cap the pause between connection attempts, and a closing client closes them too.
        holders_stop_by: When the holders on sessions that a database failover has cost have had
            their time to stop. A closing client waits for that, within its grace period.
    """

    def __init__(self) -> None:
        self.is_failing: bool = False
        self.slow_until: float = 0.0
        self.migrating_ttls: dict[int, float] = {}
        self.holders_stop_by: float = 0.0
        self.by_lease: dict[int, Renewal] = {}
        self._connected = True

    def __len__(self) -> int:
        return len(self.by_lease)

    def add(
        self, lease: int, ttl: float, sent_at: float, on_change: Callable[[Renewal], None]
    ) -> Renewal:
        """Start renewing a lease.

        Args:
            lease: Its id.
            ttl: Seconds, as granted.
            sent_at: When the request that created it was sent.
            on_change: Called after every change of `Renewal.state`.
        """
        renewal = Renewal(lease, ttl, sent_at, on_change)
        self.by_lease[lease] = renewal
        if not self._connected:
            renewal.state = SUSPENDED
        return renewal

    def remove(self, lease: int) -> None:
        """Stop renewing a lease."""
        self.by_lease.pop(lease, None)

    def due(self, now: float, ahead: float = 0.0) -> list[int]:
        """Return the leases to renew now as one batch, including those that are due soon.

        Args:
            now: The time.
            ahead: Treat the leases as due that will be within so many seconds.
        """
        if not self._connected:
            return []
        values = self.by_lease.values()
        if not any(renewal.next_at <= now + ahead for renewal in values):
            return []
        batch: list[int] = []
        for renewal in values:
            if renewal.next_at <= now + max(ahead, renewal.ttl / 12):
                renewal._detect_stall(now)
                renewal.next_at = now + renewal.ttl / 3
                batch.append(renewal.lease)
        return batch

    def note_duration(self, sent_at: float, now: float) -> None:
        """Record how long the cluster took to acknowledge a renewal, or to open a session."""
        if now - sent_at > SLOW_SECONDS:
            self.slow_until = now + SPARING_SECONDS
        elif now - sent_at < SLOW_SECONDS / 3:
            self.slow_until = 0.0

    def answered(self, leases: Sequence[int], ttls_ms: Sequence[int], sent_at: float) -> None:
        """Handle the answer to a renewal.

        Args:
            leases: The batch that was sent.
            ttls_ms: The TTL of each, 0 for one that no longer exists.
            sent_at: When the batch was sent.
        """
        self.is_failing = False
        for lease, ttl_ms in zip(leases, ttls_ms, strict=False):
            renewal = self.by_lease.get(lease)
            if renewal is None:
                continue
            if ttl_ms <= 0:
                self._drop(renewal, "it has expired or was revoked")
                continue
            renewal.ttl = ttl_ms / 1000
            renewal.refusal = ""
            renewal.stall = ""
            deadline = sent_at + renewal.ttl - margin(renewal.ttl)
            renewal.deadline = max(renewal.deadline, deadline)

    def failed(self, leases: Iterable[int], now: float, refusal: str = "") -> None:
        """Schedule an early retry of a batch that was refused or lost.

        ``refusal`` names a missing permission, if that was the cause; no other member would help.
        Nor would one if the cluster is known to be slow, and a move would add to its load.
        """
        self.is_failing = False
        for lease in leases:
            renewal = self.by_lease.get(lease)
            if renewal is not None:
                self.is_failing = not refusal and now >= self.slow_until
                renewal.refusal = refusal
                renewal.next_at = now + min(renewal.ttl / 10, RETRY_SECONDS_MAX)

    def suspend(self) -> None:
        """Mark all leases as suspended: the connection is gone."""
        self._connected = False
        for renewal in list(self.by_lease.values()):
            renewal._set_state(SUSPENDED)

    def resume(self, now: float) -> None:
        """Mark all leases as connected, and due for renewal at once."""
        self._connected = True
        self.is_failing = False
        self.slow_until = 0.0
        for renewal in list(self.by_lease.values()):
            renewal.next_at = now
            renewal._set_state(CONNECTED)

    def expire(self, now: float) -> None:
        """Drop the leases whose deadline has passed."""
        for renewal in list(self.by_lease.values()):
            if not renewal.trusted(now):
                self.by_lease.pop(renewal.lease, None)

    def lose_all(self, reason: str) -> None:
        """Stop trusting every lease, as when the client is closed."""
        for renewal in list(self.by_lease.values()):
            self._drop(renewal, reason)

    def lose_all_early(self, reason: str) -> None:
        """Like `lose_all`, after lost commits; the holders must still get their time to stop."""
        for renewal in list(self.by_lease.values()):
            renewal.is_lost_early = not renewal.reason  # Otherwise it had already expired.
            self._drop(renewal, reason)

    def next_at(self) -> float | None:
        """Return the time of the next renewal or deadline; None if there are no leases."""
        times = [
            min(renewal.deadline, renewal.next_at) if self._connected else renewal.deadline
            for renewal in self.by_lease.values()
        ]
        return min(times, default=None)

    def longest_pause(self, now: float) -> float:
        """Return the longest allowed pause between connection attempts, in seconds.

        It shrinks as the next lease nears its end, so that a member that has come back is found in
        time.
        """
        # After an outage the new leader gives every lease its full TTL: half of it is soon enough.
        migrating_pause = min(self.migrating_ttls.values(), default=float("inf")) / 2
        ends_at = min((renewal.deadline for renewal in self.by_lease.values()), default=None)
        if ends_at is None:
            return migrating_pause
        return min(
            migrating_pause, max((ends_at - now) / ATTEMPTS_BEFORE_EXPIRY, PAUSE_SECONDS_MIN)
        )

    def failover_at(self) -> float:
        """Return when the first lease has only the time left that is reserved for a failover."""
        moments = (one.deadline - FAILOVER_SHARE * one.ttl for one in self.by_lease.values())
        return min(moments, default=float("inf"))

    def is_about_to_fail(self, now: float) -> bool:
        """Whether renewals are failing, and a lease is within its margin of being given up."""
        leases = self.by_lease.values()
        return self.is_failing and any(now >= one.deadline - margin(one.ttl) for one in leases)

    def shortest_ttl(self) -> float | None:
        """The shortest TTL under renewal, in seconds."""
        return min((renewal.ttl for renewal in self.by_lease.values()), default=None)

    def _drop(self, renewal: Renewal, reason: str) -> None:
        self.by_lease.pop(renewal.lease, None)
        renewal.lose(reason)
