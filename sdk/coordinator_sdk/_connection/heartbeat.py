"""The one periodic exchange of a client: it renews leases, confirms copies and tests the member.

Pure: time is an argument. A heartbeat is due when a lease needs renewal, when a local copy needs
confirmation, or when the member has been silent for a while. Whichever comes first takes along the
renewals that could not wait for the next one, so an idle client sends a single frame per interval.
Any data from the member shows that it is alive, so a ping is sent only if there is nothing else to
ask, or if the answer is late.

A short timeout cannot tell a frozen member from a pause of the whole cluster. A long-running client
therefore relies on the reports that its standby receives. A client that is too new for a standby
*compares* members instead: if its own is silent during a call and after a ping, it asks the others.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from ..protocol.cluster import Ping
from ..protocol.kv import LeaseKeepAlive
from .calls import DISCARD, RenewalSink, single_attempt

if TYPE_CHECKING:
    from collections.abc import Callable

    from .protocol_state import ProtocolState
    from .renewal import LeaseRenewals
    from .standby import Standby

LEASES_PER_RENEWAL: Final = 1000
"""Most leases in one keepalive request; members refuse much larger ones."""
QUIET_SECONDS_MAX: Final = 5.0
"""How long a member may be silent before it is tested, and then again before it is left."""
SILENT_CALL_SECONDS: Final = 6.0
"""How long a new call waits at most for a member that answers no ping."""
ANSWER_SECONDS: Final = 0.5
"""How long after a heartbeat a member may stay silent before it is pinged."""
SUSPECT_SECONDS: Final = 0.25
"""How long a member that the cluster reports as silent gets to answer a ping."""
COMPARE_SECONDS: Final = 0.4
"""The pause before each step of a comparison; it exceeds the longest supported round trip."""
SLOW_LINK_BYTES_PER_SECOND: Final = 4096
"""How slowly an upload may arrive before a comparison counts its member as silent."""
EARLY_SECONDS: Final = 0.01
"""How early a heartbeat may be sent, so that an imprecise timer need not fire twice."""


class Poller(Protocol):
    """Adds requests to heartbeats, as a local copy does.

    Attributes:
        due_at: When it needs the next heartbeat.
        on_connect: Called when the client has a new connection.
    """

    due_at: float
    on_connect: Callable[[], None]

    def poll(self, at: float) -> None:
        """Queue its requests in the protocol state, and advance `due_at`."""


class Heartbeat:
    """Decides when a client sends a heartbeat, and when it gives up on a silent member.

    Args:
        protocol_state: Takes the requests.
        renewals: The leases to renew.
        others: Asks the other members, with which a new client compares its own.
        now: The clock, for the sinks of renewals.

    Attributes:
        pollers: The pollers; after adding one, make sure that the connection's timer is set.
        heard_at: When the member's last frame, or a part of one, arrived.
        is_indirect: Whether the connection seems to lead through a load balancer.
    """

    def __init__(
        self,
        protocol_state: ProtocolState,
        renewals: LeaseRenewals,
        others: Standby,
        now: Callable[[], float],
    ) -> None:
        self.pollers: list[Poller] = []
        self.heard_at = 0.0
        self.is_indirect = False
        self._protocol_state = protocol_state
        self._renewals = renewals
        self._others = others
        self._now = now
        self._last_renewal: RenewalSink | None = None
        self._asked_at = 0.0
        """When the first heartbeat since the member's last frame was sent; 0 if none was."""
        self._leave_at = 0.0
        """When the member is given up; 0 unless a ping is unanswered."""
        self._compared_at: tuple[float, ...] = ()
        """When each step of the comparison was taken: first the ping, then the questions."""
        self._upload_bytes = 0
        """The size of the largest frame that may still be on its way."""
        self._uploaded_at = 0.0

    def heard(self, at: float) -> None:
        """Record a sign of life from the member."""
        self.heard_at = at
        self._asked_at = 0.0
        self._leave_at = 0.0
        self._compared_at = ()

    def heard_another(self, at: float) -> None:
        """Record that another member has answered; the own one gets as long again to do so.

        The longer the others took, the more likely it is that the whole cluster was paused or busy.
        """
        if len(self._compared_at) > 1:
            self.suspect(at, max(SUSPECT_SECONDS, at - self._compared_at[1]))

    def note_upload(self, at: float, size: int) -> None:
        """Record a large frame, behind which a ping would wait on a slow link."""
        self._upload_bytes = max(self._upload_bytes, size)
        self._uploaded_at = at

    def suspect(self, at: float, timeout: float = SUSPECT_SECONDS) -> None:
        """Ping the member with a short timeout, unless it is about to be given up anyway."""
        if not self.is_unanswered(at + timeout):
            self._ping(at, timeout)

    def send_due(self, at: float) -> bool:
        """Queue the heartbeat if it is due; return whether anything was queued."""
        protocol_state = self._protocol_state
        soon = at + EARLY_SECONDS
        queued = len(protocol_state.queue)
        quiet = self._quiet_seconds()
        pollers = [poller for poller in self.pollers if poller.due_at <= soon]
        is_watching = self._is_watching()
        if not is_watching:
            self._asked_at = self._leave_at = 0.0
        elif self._last_renewal is not None and self._last_renewal.call is not None:
            # The member's last frame was not the answer, so its silence is suspect at once.
            self._asked_at = self._asked_at or self.heard_at
        is_quiet = is_watching and not self._asked_at and soon >= self._test_time(quiet)
        if protocol_state.greeted:  # The renewal goes first, so that the polls share its answer.
            self._renew(at, quiet if pollers or is_quiet else 0.0)
        for poller in pollers:
            poller.poll(at)
        if len(protocol_state.queue) > queued:
            self._asked_at = self._asked_at or at
        elif is_quiet:
            self._ping(at, quiet)
        if is_watching and self._asked_at and not self._leave_at:
            ping_at, waited = self._ping_time(quiet)
            if at >= ping_at:
                self._ping(at, quiet - waited)
        if soon >= self._comparison_time():
            self._compare(at)
        return len(protocol_state.queue) > queued

    def is_unanswered(self, at: float) -> bool:
        """Whether the member has been silent for so long that the client should leave it."""
        return 0 < self._leave_at <= at

    def next_at(self) -> float | None:
        """Return when a poll, a ping or leaving the member is due next; None for never."""
        moments = [poller.due_at for poller in self.pollers]
        if self._is_watching():
            quiet = self._quiet_seconds()
            test_at = self._ping_time(quiet)[0] if self._asked_at else self._test_time(quiet)
            moments.append(min(self._leave_at or test_at, self._comparison_time()))
        return min(moments, default=None)

    def _is_watching(self) -> bool:
        """Whether there is a member on which leases, streams or calls depend."""
        protocol_state = self._protocol_state
        return protocol_state.greeted and (
            protocol_state.has_streams() or bool(self._renewals) or protocol_state.busy()
        )

    def _quiet_seconds(self) -> float:
        """Return the tolerated silence; twice as much still leaves half a TTL to fail over."""
        ttl = self._renewals.shortest_ttl()
        return QUIET_SECONDS_MAX if ttl is None else min(QUIET_SECONDS_MAX, ttl / 4)

    def _test_time(self, quiet: float) -> float:
        """Return when to test a silent member; one that is only slow gets ever fewer pings."""
        sent_at = self._protocol_state.waiting_since()
        if sent_at is None or self._others.can_compare() or not self._others.knows_another():
            return self.heard_at + quiet
        pause = max(SILENT_CALL_SECONDS - quiet, self.heard_at - sent_at)
        return min(self.heard_at + quiet, max(sent_at, self.heard_at) + pause)

    def _ping_time(self, quiet: float) -> tuple[float, float]:
        """Return when to ping after an unanswered heartbeat, and how long it was suspect by then.

        A heartbeat also needs the leader, so only a ping shows whether this member is at fault.
        A member that is known to be slow would be pinged after each heartbeat, at twice the load.
        """
        if self._asked_at < self._renewals.slow_until:
            return self._asked_at + quiet, 0.0
        suspect_at = min(self.heard_at + quiet, self._asked_at + ANSWER_SECONDS)
        suspect_at = max(suspect_at, self._asked_at)
        ping_at = max(suspect_at, self._asked_at + min(ANSWER_SECONDS, quiet / 5))
        return ping_at, ping_at - suspect_at

    def _comparison_time(self) -> float:
        """Return when the next step of a comparison is due; infinite if there is none."""
        sent_at = self._protocol_state.waiting_since()
        if sent_at is None or sent_at > self._uploaded_at:
            self._upload_bytes = 0
        if sent_at is None or not self._others.can_compare():
            return float("inf")
        if self._compared_at:
            return self._compared_at[-1] + COMPARE_SECONDS
        # A member that is only slow gets ever fewer pings.
        pause = max(COMPARE_SECONDS, self.heard_at - sent_at)
        upload_seconds = self._upload_bytes / SLOW_LINK_BYTES_PER_SECOND
        return max(sent_at, self.heard_at) + pause + upload_seconds

    def _compare(self, at: float) -> None:
        """Take the next step. Each waits for the last, so a blocked event loop skips none."""
        if self._compared_at:
            self._others.ask_another(len(self._compared_at) - 1)
        else:
            self._send_ping(QUIET_SECONDS_MAX)
        self._compared_at += (at,)

    def _ping(self, at: float, timeout: float) -> None:
        if self.is_indirect:  # The balancer may choose this member again, which takes time.
            timeout = min(timeout, max(self._renewals.failover_at() - at, timeout / 2))
        self._asked_at = self._asked_at or at
        self._leave_at = at + timeout
        self._send_ping(timeout)

    def _send_ping(self, timeout: float) -> None:
        self._protocol_state.submit(single_attempt(Ping(), DISCARD, 2 * timeout))

    def _renew(self, at: float, ahead: float) -> None:
        renewals = self._renewals
        due = renewals.due(at, ahead)
        for start in range(0, len(due), LEASES_PER_RENEWAL):
            leases = due[start : start + LEASES_PER_RENEWAL]
            sink = RenewalSink(renewals, leases, self._now)
            limit = (renewals.shortest_ttl() or 0.0) / (1 if at < renewals.slow_until else 2)
            sink.call = single_attempt(LeaseKeepAlive(leases), sink, limit)
            self._protocol_state.submit(sink.call)
            self._last_renewal = sink
