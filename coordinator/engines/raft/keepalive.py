"""Renews leases and reads their remaining time through the leader, which alone times them."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from coordinator.node.cluster_view import OnLeaseTimes
from coordinator.replica.effects import no_leader
from coordinator.wire.peer import Renew, Renewed
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from coordinator.node.peers.outbox import Outbox
    from coordinator.replica.replica import Replica

WAITING_MAX: Final = 65_536
RESEND_MS: Final = 500
"""Time after which an unanswered request is first resent; it doubles with each retry."""


class _Renewal(Struct, gc=False):
    leases: list[int]
    ttl_only: bool
    done: OnLeaseTimes
    since_ms: int
    member: int = 0
    sent_ms: int = 0
    resend_ms: int = RESEND_MS


class Keepalive:
    """Renews leases and reads their remaining time, for this member and for its followers.

    Args:
        replica: This member's replica.
        outbox: Queues frames for the peers.
        first_call: The first call number. It must be far from those of this member's earlier
            starts, which the leader may still answer.
        timeout_ms: How long to wait for a leader's answer.
    """

    def __init__(
        self, replica: Replica, outbox: Outbox, *, first_call: int, timeout_ms: int
    ) -> None:
        self._replica = replica
        self._outbox = outbox
        self._timeout_ms = timeout_ms
        self._waiting: list[_Renewal] = []
        self._sent: dict[int, _Renewal] = {}
        self._next_call = first_call
        self._lead = 0
        self._is_paused = False
        """Whether dispatching is paused until the next tick or leader change."""

    def ask(self, leases: list[int], done: OnLeaseTimes, *, ttl_only: bool = False) -> None:
        """Renew leases, or read their remaining time.

        Args:
            leases: The lease ids.
            done: Called once, with milliseconds for each lease. A renewal gives the TTL, 0 if the
                lease does not exist or is expiring; a read gives the remaining time, -1 if it does
                not exist.
            ttl_only: Read the remaining time without renewing.
        """
        if self._replica.status.is_leader:
            self._answer_as_leader(leases, done, ttl_only=ttl_only)
        elif len(self._waiting) + len(self._sent) < WAITING_MAX:
            self._waiting.append(_Renewal(leases, ttl_only, done, self._replica.now_ms))
        else:
            done(no_leader())

    def _answer_as_leader(self, leases: list[int], done: OnLeaseTimes, *, ttl_only: bool) -> None:
        """Answer as the leader, once a quorum has confirmed that this member still leads.

        Grants and expiries of an earlier leader may not be applied yet. Until they are, no lease is
        renewed or reported as unknown.
        """
        answer = partial(self._answer, leases, done, ttl_only=ttl_only, is_last=ttl_only)
        self._replica.read(answer, applied=ttl_only)

    def _answer(
        self,
        leases: list[int],
        done: OnLeaseTimes,
        error: CoordinatorError | None,
        *,
        ttl_only: bool,
        is_last: bool,
    ) -> None:
        replica = self._replica
        if error is not None or not replica.is_leader:
            done(error or no_leader())
            return
        if replica.machine.term == replica.status.term:
            clock, now_ms = replica.clock, replica.now_ms
            measure = clock.remaining_ms if ttl_only else clock.renew
            left = [measure(lease, now_ms) for lease in leases]
            if is_last or min(left, default=1) > 0:
                done(left)
                return
        # A lease may look unknown only because its grant is not applied yet.
        replica.read(partial(self._answer, leases, done, ttl_only=ttl_only, is_last=True))

    def dispatch(self) -> None:
        """Send the queued requests, if there is a leader."""
        if not (self._waiting or self._sent or self._is_paused):
            return
        lead = self._replica.status.lead
        if lead != self._lead:
            self._lead = lead
            self._is_paused = False
            self._waiting += self._pop_sent(lambda renewal: renewal.member != lead)
        if not self._waiting or self._is_paused:
            return
        waiting, self._waiting = self._waiting, []
        for renewal in waiting:
            if self._replica.status.is_leader:
                self._answer_as_leader(renewal.leases, renewal.done, ttl_only=renewal.ttl_only)
                continue
            renew = Renew(self._next_call, renewal.leases, renewal.ttl_only)
            if lead and self._outbox.renew(lead, renew):
                renewal.member, renewal.sent_ms = lead, self._replica.now_ms
                self._sent[self._next_call] = renewal
                self._next_call += 1
            else:
                self._waiting.append(renewal)

    def take(self, member: int, renew: Renew) -> None:
        """Handle a follower's request."""

        def done(answer: list[int] | CoordinatorError) -> None:
            left = None if isinstance(answer, CoordinatorError) else answer
            self._outbox.renewed(member, Renewed(renew.call, left))

        if self._replica.status.is_leader:
            self._answer_as_leader(renew.leases, done, ttl_only=renew.ttl_only)
        else:
            done(no_leader())

    def take_answer(self, renewed: Renewed) -> None:
        """Handle the leader's reply."""
        renewal = self._sent.pop(renewed.call, None)
        if renewal is None:
            return
        if renewed.remaining_ms is None:
            self._waiting.append(renewal)
            self._is_paused = True  # Until there is a leader, or it has had time to settle in.
        else:
            renewal.done(renewed.remaining_ms)

    def lost(self, member: int) -> None:
        """Requeue the requests that a member has not answered, because its link ended."""
        self._waiting += self._pop_sent(lambda renewal: renewal.member == member)

    def unsent(self, calls: Iterable[int]) -> None:
        """Requeue for the next tick the requests that were not sent because the link was full."""
        self._waiting += [self._sent.pop(call) for call in calls if call in self._sent]
        self._is_paused = True

    def tick(self) -> None:
        """Fail requests that have timed out, and resend those that are overdue for a reply."""
        self._is_paused = False
        oldest_ms = self._replica.timeout_cutoff(self._timeout_ms)
        late = self._pop_sent(lambda renewal: renewal.since_ms < oldest_ms)
        late += [renewal for renewal in self._waiting if renewal.since_ms < oldest_ms]
        self._waiting = [renewal for renewal in self._waiting if renewal.since_ms >= oldest_ms]
        self._resend_overdue()
        for renewal in late:
            renewal.done(no_leader())

    def _resend_overdue(self) -> None:
        """Resend requests under the same call number, so that a reply to any attempt counts."""
        now_ms = self._replica.now_ms
        for call, renewal in self._sent.items():
            if now_ms - renewal.sent_ms > renewal.resend_ms:
                renewal.sent_ms = now_ms
                renewal.resend_ms *= 2
                self._outbox.renew(renewal.member, Renew(call, renewal.leases, renewal.ttl_only))

    def _pop_sent(self, matches: Callable[[_Renewal], bool]) -> list[_Renewal]:
        """Remove and return the unanswered requests that match."""
        calls = [call for call, renewal in self._sent.items() if matches(renewal)]
        return [self._sent.pop(call) for call in calls]
