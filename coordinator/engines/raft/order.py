"""The order that the members agree on by Raft."""

from __future__ import annotations

from itertools import count, repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.raft import LOCAL_APPEND, LOCAL_APPLY, RawNode, hard_state_of
from coordinator.raft.errors import ProposalDropped, StepPeerNotFound
from coordinator.replica.effects import Append, Effects, Proposal, dropped, superseded
from coordinator.state.machine import membership
from coordinator.wire.etcd_texts import TIMED_OUT
from coordinator.wire.raft import Message, MessageType, decode_conf_change
from coordinator_sdk.errors import OutcomeUnknown

if TYPE_CHECKING:
    from coordinator.replica.log import ReplicaLog
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.applied import Applied
    from coordinator.state.machine.machine import Machine
    from coordinator.wire.raft import Entry

READ_RETRY_MS: Final = 150
"""A request for a read index that has no answer after this time is sent again."""
READ_RETRY_MS_MAX: Final = 1200
"""The delay doubles with each retry, up to this limit."""
PROMISES_NOTHING: Final = frozenset(
    (MessageType.MSG_APP, MessageType.MSG_HEARTBEAT, MessageType.MSG_SNAP)
)
"""Messages that say nothing about what their sender has stored."""
_CHANGES: Final = frozenset(membership.CHANGES)
_body_of = attrgetter("body")
_term_of = attrgetter("term")
_answer_all_of = attrgetter("answer_all")


class RaftOrder:
    """Orders the commands of a replica by Raft; a `coordinator.replica.order.Order`.

    Args:
        raw: The consensus core, with asynchronous storage writes, over ``log``.
        log: The entries in memory that are durable; written by ``persisted`` only.
        incarnation: Differs between starts of this member; makes read contexts unique.
    """

    def __init__(self, raw: RawNode, log: ReplicaLog, *, incarnation: int) -> None:
        self.raw = self.standing = raw
        self.log = log
        self._replica: Replica
        self._in_flight: dict[int, Proposal] = {}
        self._claimed_term = 0  # Term of the last entry that was claimed.
        self._context_start = incarnation.to_bytes(8, "big") + raw.id.to_bytes(8, "big")
        self._read_requests = 0
        self._read_context = b""
        """Context of the pending request for a read index; empty if there is none."""
        self._read_sent_ms = 0
        self._read_retry_ms = 0
        """Delay before that request is resent; 0 if its leader is gone and will not answer."""
        self._knows_commit_of = 0  # The last term in which this leader was seen to have committed.
        self._voted = (0, 0)  # The last (term, vote) handed to storage.
        self._unsynced: Append | None = None  # The append that carries them, until it is durable.
        self._outgoing: list[Message] = []
        self._appended_alone: Append | None = None
        """Entries from `RawNode.append_alone`; the next turn returns them first."""
        self._is_settled = False
        """Whether the last turn returned only those entries, and the core has no other work."""

    def attach(self, replica: Replica) -> None:
        """Begin to serve a replica."""
        self._replica = replica
        self.log.machine = replica.machine

    def tick(self) -> None:
        """Advance the election and heartbeat timers by one tick."""
        self.raw.tick()

    @property
    def pending(self) -> int:
        """How many proposals of this member wait for their entry."""
        return len(self._in_flight)

    @property
    def is_term_durable(self) -> bool:
        """Whether the term and vote are on disk; until then, this member answers no leader."""
        return self._unsynced is None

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
            raw = self.raw
            if self._appended_alone is None and (entries := raw.append_alone(payloads)):
                self._appended_alone = Append(entries, None, None, True, [], True)
                self._track_in_flight(proposals, entries[0].index)
                return []
            first = raw.last_index + 1
            try:
                raw.propose(payloads)
            except ProposalDropped:
                for proposal in proposals:
                    self._replica.refuse(proposal, dropped(), is_final=False)
            else:
                self._track_in_flight(proposals, first)
        return []

    def _propose_change(self, changes: list[Proposal]) -> list[Proposal]:
        raw = self.raw
        if raw.is_leader and raw.raft.pending_conf_index > raw.applied:
            return changes
        proposal = changes[0]
        change = msgspec.structs.replace(
            membership.conf_change_of(proposal.body), context=self._replica.encode(proposal)
        )
        first = raw.last_index + 1
        try:
            raw.propose_conf_change(change)
        except ProposalDropped:
            self._replica.refuse(proposal, dropped(), is_final=False)
        else:
            self._track_in_flight([proposal], first)
        return changes[1:]

    def _track_in_flight(self, proposals: list[Proposal], first: int) -> None:
        term = self.raw.term
        if len(proposals) > 1 and None not in map(_answer_all_of, proposals):
            # A batch from local clients: all have a `done` callback, and none has `placed`.
            for proposal in proposals:
                proposal.term = term
            self._in_flight.update(zip(count(first), proposals, strict=False))
            return
        for index, proposal in enumerate(proposals, first):
            proposal.term = term
            if proposal.placed is not None:
                proposal.placed(index, term, None)
            if proposal.done is not None:
                self._in_flight[index] = proposal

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
        earlier = self._in_flight.get(index)
        if index <= replica.machine.index or (earlier is not None and earlier.term >= term):
            return False
        if term < replica.machine.term:
            # No entry of that term can commit now, because one of a later term has.
            replica.refuse(proposal, superseded())
            return True
        if earlier is not None:
            # Another leader has put something else there, so its entry can't be committed.
            replica.refuse(earlier, superseded())
        proposal.term = term
        self._in_flight[index] = proposal
        return True

    def claim(self, entry: Entry) -> Proposal | None:
        """Return the proposal of an applied entry; refuse the proposals that it supersedes."""
        if entry.term != self._claimed_term:
            self._refuse_superseded(entry)
        proposal = self._in_flight.pop(entry.index, None)
        if proposal is None or proposal.term == entry.term:
            return proposal
        self._replica.refuse(proposal, superseded())
        return None

    def claim_batch(self, entries: list[Entry]) -> list[Proposal | None]:
        """Do what `claim` does, for entries that follow each other."""
        term = entries[0].term
        if term != entries[-1].term:
            return [self.claim(entry) for entry in entries]
        if term != self._claimed_term:
            self._refuse_superseded(entries[0])
        in_flight = self._in_flight
        if not in_flight:
            return []
        indexes = range(entries[0].index, entries[-1].index + 1)
        proposals = list(map(in_flight.pop, indexes, repeat(None)))
        if None in proposals or set(map(_term_of, proposals)) != {term}:
            for position, proposal in enumerate(proposals):
                if proposal is not None and proposal.term != term:
                    self._replica.refuse(proposal, superseded())
                    proposals[position] = None
        return proposals

    def _refuse_superseded(self, entry: Entry) -> None:
        """Nothing of an earlier term can be committed after the first entry of a later one."""
        self._claimed_term = entry.term
        in_flight = self._in_flight
        for index in [i for i, each in in_flight.items() if i > entry.index]:
            if in_flight[index].term < entry.term:
                self._replica.refuse(in_flight.pop(index), superseded())

    def claim_until(self, index: int) -> list[Proposal]:
        """Remove and return the proposals whose entries are at or below an index."""
        in_flight = self._in_flight
        return [in_flight.pop(each) for each in list(in_flight) if each <= index]

    def give_up(self, oldest_ms: int) -> None:
        """Time out the proposals that have waited for a quorum since before ``oldest_ms``.

        Proposals with a request id never time out: they get their outcome however late.
        """
        # Proposals are roughly in order of arrival, so stop at the first recent one.
        for index, proposal in list(self._in_flight.items()):
            if proposal.since_ms >= oldest_ms:
                break
            if not proposal.client:
                del self._in_flight[index]
                self._replica.refuse(proposal, OutcomeUnknown(TIMED_OUT))

    # ------------------------------------------------------------ reads

    def ask_read_index(self) -> bool:
        """Ask the leader for a read index, or resend the pending request if it is overdue.

        A resent request keeps its context, so the answer to any attempt counts, however slow the
        network is. Reads that arrived after the first attempt must wait for the next request.

        A leader knows the commit index only once it has committed an entry of its own term. The
        core waits for that only if there are other voters, but a sole voter must wait too: after a
        crash, its log may hold acknowledged entries beyond the commit index on disk.
        """
        raw, now_ms = self.raw, self._replica.now_ms
        if self._knows_commit_of != raw.term and raw.is_leader:
            if not raw.raft.committed_in_term():
                return False
            self._knows_commit_of = raw.term
        if raw.lead == 0:
            return False
        if self._read_context and self._read_retry_ms:
            if now_ms - self._read_sent_ms >= self._read_retry_ms:
                self._read_sent_ms = now_ms
                self._read_retry_ms = min(2 * self._read_retry_ms, READ_RETRY_MS_MAX)
                raw.read_index(self._read_context)
            return False
        self._read_retry_ms = READ_RETRY_MS
        self._read_requests += 1
        self._read_context = self._context_start + self._read_requests.to_bytes(8, "big")
        self._read_sent_ms = now_ms
        raw.read_index(self._read_context)
        return True

    # ------------------------------------------------------------ turns

    def turn(self) -> Effects:
        """Return the appends to store and the messages to send; pass on committed entries."""
        effects = Effects([], self._outgoing)
        self._outgoing = []
        if self._appended_alone is not None:
            effects.appends.append(self._appended_alone)
            self._appended_alone = None
            if not self._read_context:
                self._is_settled = True  # Only a pending read could give the core work.
                return effects
        self._is_settled = False
        raw = self.raw
        while raw.has_ready():
            ready = raw.ready()
            if ready.soft_state is not None:
                self._update_role()
            promises: list[Message] = []
            for message in ready.messages:
                if message.to == LOCAL_APPEND:
                    effects.appends.append(self._append_of(message, must_sync=ready.must_sync))
                elif message.to == LOCAL_APPLY:
                    self._replica.ordered(message.entries, message.responses)
                elif message.type in PROMISES_NOTHING:
                    effects.messages.append(message)
                else:
                    promises.append(message)
            if promises:
                # These wait until the term and vote that they rest on are durable.
                held = self._unsynced
                (effects.messages if held is None else held.responses).extend(promises)
            if not ready.read_states:
                # That was all, except for committed entries beyond the limit of one `Ready`:
                # those come once these are applied.
                break
            for state in ready.read_states:
                if state.context == self._read_context:
                    self._read_context = b""
                    self._replica.readable(state.index)
        return effects

    def _update_role(self) -> None:
        # A pending request for a read index may have been lost with the old leader.
        self._read_retry_ms = 0
        self._replica.set_leading(leads=self.raw.is_leader)

    def _append_of(self, message: Message, *, must_sync: bool) -> Append:
        hard_state = hard_state_of(message)
        append = Append(message.entries, hard_state, message.snapshot, must_sync, message.responses)
        if hard_state is not None and (hard_state.term, hard_state.vote) != self._voted:
            self._voted = (hard_state.term, hard_state.vote)
            self._unsynced = append
        return append

    def persisted(self, append: Append) -> None:
        """Report that an append is durable; call it in the order in which `turn` returned them."""
        if append.alone:
            entries = append.entries
            self.log.append(entries)
            if self.raw.commit_alone(entries):
                self._replica.ordered(entries, entries[-1].index)
            else:
                self._is_settled = False
            return
        self._is_settled = False
        if append.snapshot is not None:
            self.log.apply_snapshot(append.snapshot)
        if append.entries:
            self.log.append(append.entries)
        if append.hard_state is not None:
            self.log.set_hard_state(append.hard_state)
        if append is self._unsynced:
            self._unsynced = None
        raw = self.raw
        for message in append.responses:
            if message.to != raw.id:
                self._outgoing.append(message)
                continue
            try:
                raw.step(message)
            except StepPeerNotFound:
                pass  # What was written since this member was removed is no longer counted.

    @property
    def has_work(self) -> bool:
        """Whether a turn would do anything."""
        if self._is_settled:
            return False
        return self.raw.has_ready() or bool(self._outgoing or self._appended_alone)

    # ------------------------------------------------------------ what has been applied

    def apply_change(self, entry: Entry) -> Applied:
        """Apply a membership change, if the replicated state accepts it."""
        machine, change = self._replica.machine, decode_conf_change(entry)
        assert change is not None
        decision = membership.decide(machine, change)
        state = self.raw.apply_conf_change(decision.change)
        return machine.apply_conf_change(entry, decision, state)

    def applied(self, receipt: list[Message] | int) -> None:
        """Tell the core that entries have been applied."""
        if type(receipt) is int:
            self.raw.applied_alone(receipt)
            return
        assert isinstance(receipt, list)
        for message in receipt:
            self.raw.step(message)

    def continue_from(self, machine: Machine) -> None:
        """Continue from a state machine that has replaced the previous one."""
        self.log.machine = machine
        self.raw.take_configuration(machine.conf_state)
