"""Forwards commands from a follower to the leader, and brings back their outcomes.

The leader proposes them and says at which index and in which term; this member applies the same
log, so it finds the outcome by itself. A command that may have been sent is sent again only if it
carries a request id: then the state machine sees to it that it is applied once.

Nothing is on its way for longer than `VALID_MS`, wherever it waits meanwhile: in this member, which
may have stood still, in a link, or at a leader that stood still. So each command says until when it
may be proposed, on the clock of the leader, as far as that one has told it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.grpc.texts import CONNECTION_LOST
from coordinator.replica.effects import VALID_MS, Proposal, no_leader, refuse_late
from coordinator.replica.replica import QUEUE_MAX
from coordinator.wire.command import UnknownCommand
from coordinator.wire.peer import Forward, Placed
from coordinator_sdk.errors import (
    CoordinatorError,
    Exhausted,
    OutcomeUnknown,
    UnknownOperation,
    error_from_wire,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from coordinator.node.peers.outbox import Outbox
    from coordinator.replica.replica import Replica
    from coordinator.replica.requests import Outcome

SEEN_CALLS_MAX: Final = 4096
"""Commands of others without a request id that are known again should they arrive twice."""


class Forwarding:
    """Forwards this member's commands to the leader, and proposes those of its followers.

    Args:
        replica: This member's.
        outbox: Takes what leaves for the peers.
        propose: Proposes a command here, after whatever a leader has to look at before.
        first_call: Where the numbers of calls begin. It must not be near that of an earlier run of
            this member: the leader may still answer the calls of that one.
        timeout_ms: How long a command waits for a leader.
    """

    def __init__(
        self,
        replica: Replica,
        outbox: Outbox,
        *,
        propose: Callable[[Proposal], None],
        first_call: int,
        timeout_ms: int,
    ) -> None:
        self._replica = replica
        self._outbox = outbox
        self._propose = propose
        self._timeout_ms = timeout_ms
        self._waiting: list[Proposal] = []
        self._sent: dict[int, tuple[int, Proposal, int]] = {}
        """Commands without an answer, by call: the leader, the command, and when it was sent."""
        self._next_call = first_call
        self._lead = 0
        self._is_paused = False
        """Whether what waits is left alone until the next tick, or until another member leads."""
        self._seen_calls: dict[tuple[int, int], None] = {}
        self._clocks: dict[int, tuple[int, int]] = {}
        """A time on each member's clock, and that on this one's when it was heard of."""
        self._received_clocks: dict[int, int] = {}
        replica.ask_again = self._retry

    def submit(self, proposal: Proposal) -> None:
        """Pass a command on to the leader, now or when there is one."""
        replica = self._replica
        if len(self._waiting) + len(self._sent) >= QUEUE_MAX:
            replica.refuse(proposal, Exhausted("too many requests", limit="proposals"))
            return
        proposal.since_ms = replica.now_ms
        proposal.until_ms = proposal.until_ms or replica.now_ms + VALID_MS
        self._waiting.append(proposal)

    def note_clock(self, member: int, clock_ms: int) -> None:
        """Note the time on a member's clock when it sent a frame."""
        self._received_clocks[member] = clock_ms

    def _clock_of(self, member: int) -> tuple[int, int] | None:
        """Give what a member's clock said at least, and when, on this member's clock."""
        sent_ms = self._received_clocks.pop(member, None)
        if sent_ms is not None:
            # The time of this turn: that of the last one is too early if this member stood still.
            self._clocks[member] = (sent_ms, self._replica.now_ms)
        return self._clocks.get(member)

    def _retry(self, proposal: Proposal) -> None:
        proposal.since_ms = self._replica.now_ms
        proposal.until_ms = proposal.until_ms or proposal.since_ms + VALID_MS
        self._waiting.append(proposal)
        self._is_paused = True

    def dispatch(self) -> None:
        """Send what waits, if there is a leader to send it to."""
        replica, lead = self._replica, self._replica.standing.lead
        if self._waiting:
            refuse_late(self._waiting, replica.now_ms, replica.refuse)
        if lead != self._lead:
            self._lead = lead
            self._is_paused = False
            self._resend(lead)
        if not self._waiting or self._is_paused:
            return
        if replica.standing.is_leader:
            waiting, self._waiting = self._waiting, []
            for proposal in waiting:
                self._propose(proposal)
        elif lead:
            self._send(lead)

    def _resend(self, lead: int) -> None:
        """Queue unanswered commands for the new leader, if they have a request id."""
        for call, (leader, proposal, _) in list(self._sent.items()):
            if leader != lead and proposal.client:
                del self._sent[call]
                self._in_doubt(proposal)

    def _send(self, lead: int) -> None:
        now_ms = self._replica.now_ms
        clock = self._clock_of(lead)
        for position, proposal in enumerate(self._waiting):
            call = self._next_call
            until_ms = 0 if clock is None else max(1, clock[0] + proposal.until_ms - clock[1])
            command = self._replica.encode(proposal)
            forward = Forward(call, command, proposal.in_doubt, until_ms)
            if not self._outbox.forward(lead, forward):
                del self._waiting[:position]
                return
            self._next_call += 1
            self._sent[call] = (lead, proposal, now_ms)
        self._waiting = []

    def unsent(self, calls: Iterable[int]) -> None:
        """Queue commands again that could not be sent because the link was full."""
        kept = [self._sent.pop(call)[1] for call in calls if call in self._sent]
        self._waiting[:0] = kept
        self._is_paused = True

    def placed(self, placed: Placed) -> None:
        """Take the leader's answer about a forwarded command."""
        sent = self._sent.pop(placed.call, None)
        if sent is None:
            return
        proposal = sent[1]
        if placed.error is not None:
            error = error_from_wire(*placed.error)
            assert isinstance(error, CoordinatorError)
            self._replica.refuse(proposal, error)
        elif not placed.index:
            # Not proposed: whoever leads next may have it, or this one, but not at once.
            self._waiting.append(proposal)
            self._is_paused = True
        elif not self._replica.order.expect(proposal, placed.index, placed.term):
            outcome = self._earlier_outcome(proposal, placed.index)
            if outcome is None or proposal.done is None:
                self._in_doubt(proposal)
            else:
                proposal.done(outcome)

    def _earlier_outcome(self, proposal: Proposal, index: int) -> Outcome | None:
        """Give the outcome of a command whose entry was applied before it was known whose it is."""
        replica = self._replica
        if not proposal.client or index > replica.machine.index:
            return None
        return replica.machine.earlier_outcome(
            replica.machine.codec.decode(replica.encode(proposal))
        )

    def lost(self, member: int) -> None:
        """Treat unanswered commands as in doubt, because the link to the leader ended."""
        calls = [call for call, (leader, _, _) in self._sent.items() if leader == member]
        for call in calls:
            self._in_doubt(self._sent.pop(call)[1])

    def _in_doubt(self, proposal: Proposal) -> None:
        if proposal.client:
            proposal.in_doubt = True
            self._waiting.append(proposal)
        else:
            self._replica.refuse(proposal, OutcomeUnknown(CONNECTION_LOST))

    def tick(self) -> None:
        """Give up what has waited too long, and what the leader has not answered.

        A command in doubt waits longer: it can't be said that it was not applied.
        """
        self._is_paused = False
        oldest_ms = self._replica.waiting_since(self._timeout_ms)
        late = [p for p in self._waiting if p.since_ms < oldest_ms and not p.in_doubt]
        if late:
            self._waiting = [p for p in self._waiting if p.since_ms >= oldest_ms or p.in_doubt]
            for proposal in late:
                self._replica.refuse(proposal, no_leader())
        # The answer got lost, if it was not the question: only the former can be asked for again.
        resend_before_ms = self._replica.now_ms - self._timeout_ms // 2
        for call, (_, proposal, sent_ms) in list(self._sent.items()):
            if sent_ms < (resend_before_ms if proposal.client else oldest_ms):
                del self._sent[call]
                self._in_doubt(proposal)

    def take(self, member: int, forward: Forward) -> None:
        """Propose a command for a follower."""
        outbox, call = self._outbox, forward.call

        def placed(index: int, term: int, error: CoordinatorError | None) -> None:
            failure = None if error is None else (error.code, error.message, error.details)
            outbox.place(member, Placed(call, index, term, failure))

        if not self._replica.standing.is_leader:
            placed(0, 0, None)
            return
        try:
            envelope = self._replica.machine.codec.decode(forward.command)
        except UnknownCommand:
            placed(0, 0, UnknownOperation("the leader runs a program too old for this command"))
            return
        if not envelope.client and self._is_duplicate(member, call):
            return
        self._propose(
            Proposal(
                envelope.body,
                None,
                envelope.client,
                envelope.sequence,
                envelope.floor,
                envelope.actor,
                envelope.origin,
                envelope.cause,
                envelope.trace,
                auth_revision=envelope.auth_revision,
                scope=envelope.scope,
                placed=placed,
                in_doubt=forward.in_doubt,
                until_ms=forward.until_ms or self._replica.now_ms + VALID_MS,
            )
        )

    def _is_duplicate(self, member: int, call: int) -> bool:
        """Tell whether a command has come before. A link repeats nothing, but it is not asked."""
        seen_calls = self._seen_calls
        if (member, call) in seen_calls:
            return True
        seen_calls[member, call] = None
        if len(seen_calls) > SEEN_CALLS_MAX:
            del seen_calls[next(iter(seen_calls))]
        return False
