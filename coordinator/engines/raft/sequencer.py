"""The sequencer of members that agree on their log by Raft."""

from __future__ import annotations

from collections import defaultdict
from itertools import repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.replica.effects import Effects, Proposal, dropped, superseded
from coordinator.state.machine import membership
from coordinator.wire.etcd_texts import TIMED_OUT
from coordinator_sdk.errors import OutcomeUnknown

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.raft import Append, RaftCore
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.applied import Applied
    from coordinator.state.machine.machine import Machine
    from coordinator.wire.raft import Entry

READ_RETRY_MS: Final = 150
"""A request for a read index that has no answer after this time is sent again."""
READ_RETRY_MS_MAX: Final = 1200
"""The delay doubles with each retry, up to this limit."""
_CHANGES: Final = frozenset(membership.CHANGES)
_body_of = attrgetter("body")


class RaftSequencer:
    """Orders the commands of a replica by Raft; a `coordinator.replica.sequencer.Sequencer`.

    Args:
        core: The consensus core.
        incarnation: Differs between starts of this member; makes read contexts unique.

    Attributes:
        request_turn: Called with a delay in milliseconds, after which the core needs a turn.
            Without it, the core's timer fires in the next turn that happens for another reason.
    """

    def __init__(self, core: RaftCore, *, incarnation: int) -> None:
        self.core = self.status = core
        self.request_turn: Callable[[int], None] = lambda delay_ms: None
        self._replica: Replica
        self._in_flight: defaultdict[int, dict[int, Proposal]] = defaultdict(dict)
        """The proposals that wait for their entries, by term and then by index. Several leaders may
        have used one index, and any of their entries may still be committed (Raft, figure 8)."""
        self._claimed_term = 0  # Term of the last entry that was claimed.
        self._context_start = incarnation.to_bytes(8, "big") + core.id.to_bytes(8, "big")
        self._read_requests = 0
        self._read_context = b""
        """Context of the pending request for a read index; empty if there is none."""
        self._read_sent_ms = 0
        self._read_retry_ms = 0
        """Delay before that request is resent; 0 if its leader is gone and will not answer."""
        self._lead = 0  # The leader and the term, as of the last turn.
        self._term = 0
        self._timer_due_ms: int | None = None

    def attach(self, replica: Replica) -> None:
        """Begin to serve a replica."""
        self._replica = replica

    def tick(self) -> None:
        """Advance the election and heartbeat timers by one tick."""
        self.core.tick()

    @property
    def pending(self) -> int:
        """How many proposals of this member wait for their entry."""
        return sum(map(len, self._in_flight.values()))

    # ------------------------------------------------------------ proposals

    def propose(self, proposals: list[Proposal]) -> list[Proposal]:
        """Propose commands, one entry each; of the membership changes, only the first.

        Returns:
            The other membership changes: each waits until the one before has been applied.
        """
        changes = _CHANGES
        if not changes.isdisjoint(map(type, map(_body_of, proposals))):
            self.propose([each for each in proposals if type(each.body) not in changes])
            return self._propose_change([each for each in proposals if type(each.body) in changes])
        if payloads := self._replica.encode_all(proposals):
            self._track_in_flight(proposals, self.core.propose(payloads))
        return []

    def _propose_change(self, changes: list[Proposal]) -> list[Proposal]:
        if self.core.awaits_change:
            return changes
        proposal = changes[0]
        change = membership.encode_change(proposal.body, self._replica.encode(proposal))
        self._track_in_flight([proposal], self.core.propose_change(change))
        return changes[1:]

    def _track_in_flight(self, proposals: list[Proposal], first: int) -> None:
        """Wait for the entries from index ``first`` on, or refuse the proposals if that is 0."""
        if not first:
            for proposal in proposals:
                self._replica.refuse(proposal, dropped(), is_final=False)
            return
        term = self.core.term
        waiting = self._in_flight[term]
        for index, proposal in enumerate(proposals, first):
            if proposal.placed is not None:
                proposal.placed(index, term, None)
            if proposal.done is not None:
                waiting[index] = proposal

    def expect(self, proposal: Proposal, index: int, term: int) -> bool:
        """Wait for a command that the leader has proposed for this member.

        Args:
            proposal: The command.
            index: Where its entry is, if it is committed.
            term: Term of that entry; any other there means that the command was not applied.

        Returns:
            False if it is too late for this member to learn the command's outcome.
        """
        replica = self._replica
        if index <= replica.machine.index:
            return False
        if term < replica.machine.term:
            replica.refuse(proposal, superseded())  # See `_refuse_superseded`.
        else:
            self._in_flight[term][index] = proposal
        return True

    def claim(self, entry: Entry) -> Proposal | None:
        """Return the proposal of an applied entry; refuse the proposals that it supersedes."""
        if entry.term != self._claimed_term:
            self._refuse_superseded(entry.term)
        return self._in_flight[entry.term].pop(entry.index, None)

    def claim_batch(self, entries: list[Entry]) -> list[Proposal | None]:
        """Do what `claim` does, for entries that follow each other."""
        term = entries[-1].term
        if term != self._claimed_term:
            return [self.claim(entry) for entry in entries]
        waiting = self._in_flight[term]
        if not waiting:
            return []
        indexes = range(entries[0].index, entries[-1].index + 1)
        return list(map(waiting.pop, indexes, repeat(None)))

    def _refuse_superseded(self, applied_term: int) -> None:
        """Refuse the proposals of the terms before that of an applied entry.

        Terms never decrease along the log, so their entries can no longer be committed. This also
        answers a proposal whose index went to an older term, because only a leader of a later term
        can have committed that entry, together with one of its own.
        """
        self._claimed_term = applied_term
        for term in [each for each in self._in_flight if each < applied_term]:
            for proposal in self._in_flight.pop(term).values():
                self._replica.refuse(proposal, superseded())

    def claim_until(self, index: int) -> list[Proposal]:
        """Remove and return the proposals that a new state skips; refuse those it supersedes."""
        skipped: list[Proposal] = []
        for waiting in self._in_flight.values():
            skipped += [waiting.pop(each) for each in list(waiting) if each <= index]
        self._refuse_superseded(self._replica.machine.term)
        return skipped

    def give_up(self, oldest_ms: int) -> None:
        """Time out the proposals that have waited for a quorum since before ``oldest_ms``.

        Proposals with a request id never time out: they get their outcome however late.
        """
        for waiting in list(self._in_flight.values()):
            # Proposals are roughly in order of arrival, so stop at the first recent one.
            for index, proposal in list(waiting.items()):
                if proposal.since_ms >= oldest_ms:
                    break
                if not proposal.client:
                    del waiting[index]
                    self._replica.refuse(proposal, OutcomeUnknown(TIMED_OUT))

    # ------------------------------------------------------------ reads

    def ask_read_index(self) -> bool:
        """Ask the leader for a read index, or resend the pending request if it is overdue.

        A resent request keeps its context, so the answer to any attempt counts, however slow the
        network is. Reads that arrived after the first attempt must wait for the next request.
        """
        core, now_ms = self.core, self._replica.now_ms
        if core.lead == 0:
            return False
        if self._read_context and self._read_retry_ms:
            if now_ms - self._read_sent_ms >= self._read_retry_ms:
                self._read_sent_ms = now_ms
                self._read_retry_ms = min(2 * self._read_retry_ms, READ_RETRY_MS_MAX)
                core.read(self._read_context)
            return False
        self._read_retry_ms = READ_RETRY_MS
        self._read_requests += 1
        self._read_context = self._context_start + self._read_requests.to_bytes(8, "big")
        self._read_sent_ms = now_ms
        core.read(self._read_context)
        return True

    # ------------------------------------------------------------ turns

    def turn(self) -> Effects:
        """Return the appends to store and the messages to send; pass on committed entries."""
        core, effects = self.core, Effects([], [])
        if self._timer_due_ms is not None and self._timer_due_ms <= self._replica.now_ms:
            self._timer_due_ms = None
            core.fire_timer()
        # Answering a read may request the next read index, and so cause more output.
        while core.has_output:
            output = core.take_output()
            if core.lead != self._lead or core.term != self._term:
                self._note_new_leader()
            effects.messages += output.messages
            if output.append is not None:
                effects.appends.append(output.append)
            if output.committed:
                self._replica.ordered(output.committed, output.committed[-1].index)
            if output.timer_ms is not None:
                self._set_timer(output.timer_ms)
            for context, index in output.reads:
                if context == self._read_context:
                    self._read_context = b""
                    self._replica.readable(index)
        return effects

    def _note_new_leader(self) -> None:
        self._lead, self._term = self.core.lead, self.core.term
        # A pending request for a read index may have been lost with the old leader.
        self._read_retry_ms = 0
        self._replica.set_leading(leads=self.core.is_leader)

    def _set_timer(self, delay_ms: int) -> None:
        self._timer_due_ms = self._replica.now_ms + delay_ms
        self.request_turn(delay_ms)

    def persisted(self, append: Append) -> None:
        """Report that an append is durable; call it in the order in which `turn` returned them."""
        self.core.persisted(append)

    @property
    def has_work(self) -> bool:
        """Whether a turn would do anything."""
        return self.core.has_output

    # ------------------------------------------------------------ what has been applied

    def apply_change(self, entry: Entry) -> Applied:
        """Apply a membership change, if the replicated state accepts it."""
        machine = self._replica.machine
        decision = membership.decide(machine, entry)
        self.core.configure(decision.conf_state, entry.index)
        return machine.apply_conf_change(entry, decision)

    def applied(self, receipt: int) -> None:
        """Tell the core that the entries up to the index in ``receipt`` have been applied."""
        self.core.mark_applied(receipt)

    def continue_from(self, machine: Machine) -> None:
        """Continue from a state machine that has replaced the previous one."""
        self.core.configure(machine.conf_state, machine.index)
