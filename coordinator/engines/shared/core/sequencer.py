"""Orders commands by a log that another system keeps; every replica appends to it and reads it.

There is no leader. All replicas validate the batches alike
(`coordinator.engines.shared.core.validation`), and all time the leases
(`coordinator.engines.shared.core.clocks`). One of them is *on duty*: it proposes what only one
replica should, such as compactions and scheduled runs, called its *duties*
(`coordinator.engines.shared.core.liveness`).

This module is pure. The caller does the I/O and reports the results:

1. It follows the log with ``log.follow(sequencer.follow_after)`` and passes the batches to
   `SharedSequencer.take`. When the stream breaks, it starts again the same way.
2. After each turn it runs the `SharedSequencer.requests` concurrently, and passes each result or
   `LogError` to `SharedSequencer.answer`. That may create work for another turn.
"""

from __future__ import annotations

from collections import deque
from itertools import repeat
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.engines.shared.core.appending import AppendBatch, BatchAppender, no_space
from coordinator.engines.shared.core.batch import BatchContents, LogPlace, decode_batch
from coordinator.engines.shared.core.clocks import LOST_MS, SharedClock, WallClocks
from coordinator.engines.shared.core.duplicate_id import DuplicateIdDetector
from coordinator.engines.shared.core.liveness import BEAT_MS, DUTY_BEAT_MS, ReplicaLiveness
from coordinator.engines.shared.core.outgoing import (
    BatchMaker,
    OnRenewed,
    OwnBatch,
    PendingExpiry,
    prefix_of,
)
from coordinator.engines.shared.core.ports import (
    RETRY_MS,
    WINDOW,
    Appended,
    LoggedBatch,
    LogUnreachable,
)
from coordinator.engines.shared.core.progress import EndQuery, GetEnd, SharedStatus
from coordinator.engines.shared.core.timelines import can_raise, is_raise_pending
from coordinator.engines.shared.core.validation import BatchValidator
from coordinator.replica.effects import Effects, Proposal, superseded
from coordinator.state.machine import membership
from coordinator.wire import features
from coordinator.wire.command import LOWEST, ReplicasChange, TimerFire
from coordinator.wire.etcd_texts import TIMED_OUT
from coordinator.wire.raft import ConfState, Entry, EntryType
from coordinator_sdk.errors import InvalidRequest, OutcomeUnknown
from coordinator_sdk.protocol.cluster import MemberUpdate

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.engines.shared.core.ports import LogError
    from coordinator.engines.shared.core.validation import BatchVerdict
    from coordinator.raft import Append
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.applied import Applied
    from coordinator.state.machine.machine import Machine
    from coordinator.wire.command import LeaseExpire

PING_MS: Final = 1500
"""Silence after which the log is pinged with a query for its end."""
REPLICAS_CHECK_MS: Final = 2000
"""How often the replica on duty checks whether replicas have joined or left."""
_CHANGES: Final = frozenset((*membership.CHANGES, MemberUpdate))

LogRequest = AppendBatch | GetEnd


class _UnappliedBatch(Struct):
    """A batch that has been read but is not fully applied yet."""

    place: LogPlace
    renewals: list[int]
    own: OwnBatch | None


class SharedSequencer:
    """The `coordinator.replica.sequencer.Sequencer` that orders commands by a shared log.

    ``Replica.is_leader`` says whether this replica is on duty, which is what the leader tasks
    check. ``status.is_leader`` is always true, because every replica proposes. ``status.lead``
    is this replica, or 0 while the log can't be reached.

    Args:
        place: How far the initial state has read the log:
            `coordinator.engines.shared.core.batch.place_of`
            the state database's metadata, or ``LogPlace()`` for a new machine after `begin`.
        member: Id of this replica.
        writer: A 62-bit number that is unique to this process among all starts of all replicas.
        lag_ms: Jitter: a random delay before this replica expires leases while off duty, or takes
            over the duties, so that the replicas don't all write the same at once.

    Attributes:
        place: How far the applied state has read the log. Stored with the state and in snapshots,
            by `coordinator.engines.shared.core.batch.metadata_of`.
        on_message: Called with the writer's id for each message that another replica writes while
            this one is caught up.
        on_batch: Likewise for each batch, before its messages.
        liveness: Knows which replicas are alive.
        on_duplicate_id: Called when an older process runs with this replica's id. This one must
            then stop, and restart with a new id.
    """

    def __init__(self, place: LogPlace, *, member: int, writer: int, lag_ms: int) -> None:
        self.place = place
        self.status = SharedStatus(self, member)
        self.on_message: Callable[[int, bytes], None] = lambda member, message: None
        self.on_batch: Callable[[int], None] = lambda member: None
        self.on_duplicate_id: Callable[[], None] = lambda: None
        self._member = member
        self._writer = writer
        self._jitter_ms = lag_ms
        self._validator = BatchValidator(place)
        self._replica: Replica
        self._outgoing: BatchMaker
        self._appending: BatchAppender
        self.liveness = ReplicaLiveness(member)
        self._duplicates = DuplicateIdDetector(prefix_of(writer))
        self._wall_clocks = WallClocks()
        # The local wall clock, and the agreed time as of this turn and the previous one.
        self._own_wall_ms = self._wall_ms = self._former_wall_ms = 0
        self._undated: list[BatchContents] = []
        """Batches read since the last `set_time`; the next one gives them their arrival time."""
        self._contact_ms = 0
        self._unapplied: deque[_UnappliedBatch] = deque()
        self._in_flight: dict[int, Proposal] = {}
        self._end_query = EndQuery()
        self._is_caught_up = False
        self._timeline: int
        """The log's timeline as of the last append or query for its end."""
        self._duty_term = 0
        """The last term that began with this very process on duty. A term of an earlier process
        with the same id does not count: this process's clock means nothing there."""
        # Reasons to write a batch even without commands.
        self._wrote_ms = -BEAT_MS
        self._is_beat_due = self._is_goodbye_due = self._is_leaving = self._has_sent_hello = False
        self._claimed_term = 0
        """The term whose duties this replica wants to take over or pass on; 0 for none."""
        self._claimed_for = member
        self._replicas_checked_ms = 0

    def attach(self, replica: Replica) -> None:
        """Start serving a replica."""
        self._replica = replica
        replica.machine.has_shared_log = True
        self._timeline = replica.machine.timeline
        self._outgoing = BatchMaker(replica, self._writer)
        self._appending = BatchAppender(replica, self._outgoing)
        replica.clock = SharedClock(replica.machine, self._on_time, self._on_lease_expired)

    @property
    def _clock(self) -> SharedClock:
        clock = self._replica.clock
        assert isinstance(clock, SharedClock)
        return clock

    # ------------------------------------------------------------ requests to the log

    @property
    def follow_after(self) -> int:
        """The position after which to follow the log; validation needs some batches reread."""
        if self._validator.is_ready:
            return max(0, self._validator.place.position - 1)
        return max(0, self.place.position - WINDOW)

    @property
    def has_requests(self) -> bool:
        """Whether `requests` would return any."""
        return self._end_query.is_due or self._appending.is_due or self._is_write_due

    @property
    def _is_write_due(self) -> bool:
        """Whether it is time for the next batch."""
        if not self._is_caught_up or not self._appending.is_idle:
            return False
        is_requested = self._is_beat_due or self._claimed_term or self._is_goodbye_due
        if is_requested:
            return True
        machine, now_ms = self._replica.machine, self._replica.now_ms
        is_due = self._outgoing.is_batch_due(now_ms)
        if is_raise_pending(machine, self._timeline):
            # Commands that have to wait stay due, so batches need a pause between them.
            return (is_due or can_raise(machine)) and now_ms - self._wrote_ms >= RETRY_MS
        return is_due

    def requests(self) -> list[LogRequest]:
        """Return the requests to run now. At most one append and one end query are in flight."""
        requests: list[LogRequest] = []
        if self._end_query.is_due:
            requests.append(self._end_query.request(self._validator.place.position))
        if self._is_write_due:
            self._wrote_ms = self._replica.now_ms
            self._appending.send(self._make_batch())
        if self._appending.is_due:
            requests.append(self._appending.request())
        return requests

    def _make_batch(self) -> OwnBatch:
        batch = BatchContents(self._member, self._own_wall_ms, is_hello=not self._has_sent_hello)
        if self._is_leaving:
            batch.is_leaving = True
            if self.is_on_duty:
                batch.duty_replica = self.liveness.successor()
        elif self._claimed_term == self._validator.place.term:
            batch.duty_replica = self._claimed_for
        self._is_beat_due = self._is_goodbye_due = False
        self._claimed_term = 0
        return self._outgoing.make(batch, self._validator.place, self._timeline)

    def note_durability(self, timeline: int, is_synchronous: bool) -> None:
        """Report whether the commits on a timeline are synchronous.

        A failover counts as harmless only if commits were synchronous, and this process outlives
        it. A replica that finds a batch missing stops, and knows nothing of this after a restart.
        """
        if timeline == self._replica.machine.timeline:
            self._outgoing.whole_timeline = timeline if is_synchronous else 0

    def note_timeline(self, timeline: int) -> None:
        """Report the timeline on which a query found the end of the log, before its `answer`."""
        if can_raise(self._replica.machine):  # A new cluster needs reads to reach that format.
            self._timeline = timeline

    def answer(self, request: LogRequest, answer: Appended | int | LogError) -> None:
        """Report the result of a request: once for each, in any order.

        After `LogRefused` the caller must stop; all other errors are handled here.

        Raises:
            LogRewound: The log is shorter than what has been read of it. The replica must stop.
        """
        if isinstance(request, GetEnd):
            assert not isinstance(answer, Appended)
            if self._end_query.answer(request, answer, self._replica.now_ms):
                self._contact_ms = self._replica.now_ms
                self._check_caught_up()
            return
        assert not isinstance(answer, int)
        if isinstance(answer, Appended) and answer.timeline != request.timeline:
            self._timeline = answer.timeline
            self._is_beat_due = True  # The refused batch may have been a hello or a heartbeat.
            self._is_goodbye_due = self._is_leaving
        self.liveness.note_append(has_failed=isinstance(answer, LogUnreachable))
        logged = self._appending.answer(request, answer)
        if logged is not None and logged.position == self._validator.next_position:
            self.take([logged])  # This batch is the next one, so skip reading it back.
        self._appending.has_read(self._validator.place.position)

    def _check_caught_up(self) -> None:
        """Release waiting reads once the log has been read up to the end that was queried."""
        if self._validator.is_ready and self._end_query.is_reached(self._validator.place.position):
            if not self._is_caught_up:
                self._is_caught_up = True
                self.liveness.resume(self._replica.now_ms)
                self._clock.start_leading(self._replica.now_ms)
                self._update_duty()
            if not self._holds_reads:  # Otherwise, the replica asks again.
                self._replica.readable(self._validator.place.index)

    @property
    def _holds_reads(self) -> bool:
        """Whether reads wait for the raise of the revision, which tells clients what was lost.

        They do after a failover, unless nothing can be written.
        """
        return is_raise_pending(self._replica.machine, self._timeline) and not self.is_full

    # ------------------------------------------------------------ batches from the log

    def take(self, batches: list[LoggedBatch]) -> None:
        """Process batches from ``log.follow``, in the order in which they arrived.

        Raises:
            LogUnreachable: A batch is missing; the caller must follow the log again.
            LogRewound: The log is not the one that this state has read. The replica must stop.
        """
        entries: list[Entry] = []
        try:
            for logged in batches:
                self._take(logged, entries)
        finally:
            if entries:
                self._replica.ordered(entries, None)
            self._update_duty()
        self._appending.has_read(self._validator.place.position)
        self._check_caught_up()

    def _take(self, logged: LoggedBatch, entries: list[Entry]) -> None:
        validator = self._validator
        if logged.position < validator.next_position:
            validator.check(logged)
            return
        if logged.position > validator.next_position:
            raise LogUnreachable(
                f"received batch {logged.position}, but batch {validator.next_position} is missing"
            )
        batch = decode_batch(logged.data)
        if not validator.is_ready:
            validator.remember(logged, batch)
            return
        former = validator.place
        verdict = validator.judge(logged, batch)
        term = verdict.place.term
        entries += [
            Entry(term, index, EntryType.NORMAL, data)
            for index, data in enumerate(verdict.data(batch), former.index + 1)
        ]
        own = self._appending.claim(logged.name)
        if own is not None and verdict.commands:
            self._await_entries(own, verdict, former.index + 1 + verdict.begins_term)
        elif own is not None:
            self._outgoing.take_back(own)
            own = None
        renewals = batch.renewals if verdict.renewals else []
        self._unapplied.append(_UnappliedBatch(verdict.place, renewals, own))
        if self._is_caught_up:
            self._observe(logged.name, batch, verdict)

    def _observe(self, name: str, batch: BatchContents, verdict: BatchVerdict) -> None:
        """Handle the side effects of a fresh batch: hellos, duties, messages, duplicate ids."""
        is_own = self._duplicates.is_own(name)
        if is_own:
            self._has_sent_hello = True
        else:
            self._is_beat_due |= batch.is_hello and not self._is_leaving
        is_trusted = is_own or batch.member != self._member  # Not another process with this id.
        if is_trusted and verdict.begins_term and verdict.place.duty_replica == self._member:
            self._duty_term = verdict.place.term
        self._undated.append(batch)
        if batch.member != self._member:
            self.on_batch(batch.member)
            for message in batch.messages if verdict.commands else ():
                self.on_message(batch.member, message)
        elif self._duplicates.observe(name, is_hello=batch.is_hello):
            self.on_duplicate_id()

    def _await_entries(self, own: OwnBatch, verdict: BatchVerdict, index: int) -> None:
        """Map an own batch's valid proposals to entries from an index on; answer the others."""
        awaiting = list(own.commands)
        if verdict.duties:
            awaiting += own.duties
        else:
            for proposal in own.duties:
                self._replica.refuse(proposal, superseded())
        for expiry, is_valid in zip(own.expiries, verdict.expiries, strict=True):
            if is_valid:
                awaiting.append(expiry.proposal)
            elif expiry.proposal.done is not None:
                self._replica.answer(expiry.proposal.done, None)
        for at, proposal in enumerate(awaiting, index):
            if proposal.done is not None:
                self._in_flight[at] = proposal

    def _settle(self) -> None:
        """Apply the renewals of fully applied batches, and answer their callers.

        This runs only within a turn, when the time is current, so that no lease restarts from a
        time before its renewal.
        """
        unapplied, index, clock = self._unapplied, self._replica.machine.index, self._clock
        while unapplied and unapplied[0].place.index <= index:
            batch = unapplied.popleft()
            self.place = batch.place
            ttls_ms = {lease: clock.renewed(lease) for lease in batch.renewals}
            if batch.own is None:
                continue
            for renewal in batch.own.renewals:
                self._replica.answer(renewal.done, [ttls_ms[lease] for lease in renewal.leases])
            for expiry in batch.own.expiries:
                clock.recheck(expiry.lease)  # In case its expiry was ignored.

    # ------------------------------------------------------------ time and liveness

    @property
    def read_place(self) -> LogPlace:
        """How far the log has been read, which may be ahead of what is applied."""
        return self._validator.place

    @property
    def silent_ms(self) -> int:
        """Time since the log last answered; a healthy log delivers a batch every second."""
        return self._replica.now_ms - self._contact_ms

    @property
    def is_connected(self) -> bool:
        """Whether this replica has caught up with the log, and the log has answered recently."""
        return self._is_caught_up and self.silent_ms < LOST_MS

    @property
    def is_full(self) -> bool:
        """Whether the log's system is out of space: writes are refused, reads still work."""
        return self._appending.is_full

    @property
    def is_on_duty(self) -> bool:
        """Whether this process holds the duties in the current term."""
        return self._is_caught_up and self._validator.place.term == self._duty_term

    def _update_duty(self) -> None:
        is_on_duty = self.is_on_duty and not self._is_leaving
        self._replica.is_leader = self._clock.is_on_duty = is_on_duty
        self._clock.lag_ms = 0 if is_on_duty else self._jitter_ms

    def _on_time(self) -> None:
        """Timestamp the batches read since the last call, and set the agreed wall clock."""
        replica = self._replica
        now_ms, self._own_wall_ms = replica.now_ms, replica.wall_ms
        if self._undated:
            undated, self._undated = self._undated, []
            for batch in undated:
                self.liveness.observe(batch.member, now_ms, is_leaving=batch.is_leaving)
                self._wall_clocks.observe(batch, now_ms)
            self._clock.observe(now_ms)
            self._contact_ms = now_ms
        self._former_wall_ms = self._wall_ms
        self._wall_ms = self._wall_clocks.time_ms(self._member, replica.wall_ms, now_ms)
        replica.wall_ms = self._wall_ms

    def _on_lease_expired(self, body: LeaseExpire, done: Callable[[Any], None] | None) -> None:
        proposal = Proposal(body, done, cause="expired", since_ms=self._replica.now_ms)
        self._outgoing.expiries.append(PendingExpiry(proposal, self.place.position))

    def tick(self) -> None:
        """Schedule the pings, heartbeats and takeovers that are due."""
        now_ms = self._replica.now_ms
        if not self._is_caught_up or self.silent_ms > PING_MS:
            self._end_query.ask(now_ms)
        if not self._is_caught_up or self._is_leaving:
            return
        if self._replica.machine.format < LOWEST:
            self._clock.start_leading(now_ms)  # Clients cannot renew their leases here yet.
        is_probing = self.is_full or self.liveness.has_failed_append
        beat_ms = DUTY_BEAT_MS if self.is_on_duty or is_probing else BEAT_MS
        if now_ms - self._wrote_ms >= beat_ms or self._clock.needs_confirmation(now_ms):
            # A replica that can write but not read must fall silent, so that another takes over.
            self._is_beat_due |= self.is_connected
        if self.is_on_duty:
            self._update_replicas(now_ms)
        elif self.silent_ms <= PING_MS:
            # The log answers this replica, so any silence is that of the replica on duty.
            place = self._validator.place
            is_own = place.duty_replica == self._member  # Held by an earlier process with this id.
            grace_ms = self._jitter_ms + self._end_query.lag_ms(now_ms)
            if is_own or self.liveness.is_duty_vacant(place.duty_replica, now_ms, grace_ms):
                self.assign_duties(self._member)

    def assign_duties(self, member: int) -> None:
        """Put a replica on duty with the next batch, unless another term has begun by then."""
        self._claimed_term, self._claimed_for = self._validator.place.term, member

    def _update_replicas(self, now_ms: int) -> None:
        """Periodically propose the replicas that have joined or left."""
        if now_ms >= self._replicas_checked_ms + REPLICAS_CHECK_MS:
            self._replicas_checked_ms = now_ms
            machine = self._replica.machine
            change = self.liveness.next_membership_change(
                machine.conf_state.voters, machine.members
            )
            if change is not None:
                self._replica.propose_internal(change, "replicas")

    # ------------------------------------------------------------ called by the node

    def renew(self, leases: list[int], done: OnRenewed) -> None:
        """Restart leases with their full TTL; ``done`` is called once that is in the log."""
        self._outgoing.renew(leases, done)

    def remaining(self, leases: list[int]) -> list[int]:
        """Return each lease's remaining milliseconds, -1 if unknown; call it after a read."""
        now_ms = self._replica.now_ms
        return [self._clock.remaining_ms(lease, now_ms) for lease in leases]

    def broadcast(self, message: bytes) -> None:
        """Send all other replicas a message, which changes no state, with the next batch."""
        self._outgoing.broadcast(message)

    def leave(self) -> None:
        """Say goodbye and pass on the duties; complete when `pending` is 0, or soon after."""
        self._is_leaving = self._is_goodbye_due = True
        # This is not left to the replica on duty, because all replicas may stop together.
        # Newcomers are added at once, or the format could advance beyond what they can read.
        machine = self._replica.machine
        newcomers = {*self.liveness.alive(), *machine.members}.difference(machine.conf_state.voters)
        removal = ReplicasChange(sorted(newcomers - {self._member}), [self._member])
        self._outgoing.add(Proposal(removal, None, cause="replicas", since_ms=self._replica.now_ms))
        self._update_duty()

    def restart(self, place: LogPlace) -> None:
        """Continue after a snapshot, because batches that this replica needs were trimmed.

        Call it after `Replica.stop_applying` and right before ``take_over``,
        then follow the log from the new ``follow_after``. This replica's writes in flight become in
        doubt.
        """
        self._appending.give_up_all()
        unapplied, self._unapplied = self._unapplied, deque()
        for batch in unapplied:
            if batch.own is not None:
                batch.own.commands, batch.own.duties = [], []  # Tracked in _in_flight.
                self._outgoing.give_up(batch.own)
        self._undated.clear()
        self._end_query.reset()
        self._is_caught_up = self._replica.is_leader = False
        self.place = place
        self._validator = BatchValidator(place)

    # ------------------------------------------------------------ called by the replica

    def propose(self, proposals: list[Proposal]) -> list[Proposal]:
        """Queue commands for the next batches, or refuse them."""
        for proposal in proposals:
            if type(proposal.body) in _CHANGES:
                self._refuse_change(proposal)
            elif self.is_full:
                self._replica.refuse(proposal, no_space())
            elif proposal.cause and type(proposal.body) is not TimerFire:
                # Only internal commands have a cause. Timers are no duty: any replica fires them.
                self._add_duty(proposal)
            else:
                self._outgoing.add(proposal)
        return []

    def _add_duty(self, proposal: Proposal) -> None:
        """Queue a duty, unless the agreed time just went back: it may not be due after all."""
        if self._replica.wall_ms < self._former_wall_ms:
            self._replica.refuse(proposal, superseded())
        else:
            self._outgoing.add_duty(proposal)

    def _refuse_change(self, proposal: Proposal) -> None:
        """Refuse a membership change; a permission error takes precedence."""
        machine = self._replica.machine
        if machine.auth.enabled and proposal.done is not None:
            refused = machine.authorize(machine.codec.decode(self._replica.encode(proposal)))
            if refused is not None:
                self._replica.answer(proposal.done, refused)
                return
        text = "replicas of a shared log join and leave by themselves: start or stop one"
        self._replica.refuse(proposal, InvalidRequest(text))

    def ask_read_index(self) -> bool:
        """Query the end of the log; False if a query is in flight or has just failed."""
        return not self._holds_reads and self._end_query.ask(self._replica.now_ms)

    def turn(self) -> Effects:
        """Finish the applied batches; there is nothing to store or to send."""
        self._settle()
        return Effects([], [])

    def persisted(self, append: Append) -> None:
        """Do nothing, as nothing is stored here."""

    @property
    def pending(self) -> int:
        """How many own proposals wait for their entry; while leaving, batches count too."""
        last_batches = self._is_goodbye_due + len(self._appending) if self._is_leaving else 0
        unconfirmed = len(self._outgoing) + self._appending.pending
        return len(self._in_flight) + unconfirmed + last_batches

    @property
    def has_work(self) -> bool:
        """Whether a turn would do anything."""
        return (
            bool(self._unapplied) and self._unapplied[0].place.index <= self._replica.machine.index
        )

    def expect(self, proposal: Proposal, index: int, term: int) -> bool:
        """Return False, because no replica proposes for another."""
        return False

    def claim(self, entry: Entry) -> Proposal | None:
        """Remove and return the own proposal that awaits an applied entry, if there is one."""
        return self._in_flight.pop(entry.index, None)

    def claim_batch(self, entries: list[Entry]) -> list[Proposal | None]:
        """Like `claim`, for consecutive entries; empty if no proposal is in flight."""
        if not self._in_flight:
            return []
        indexes = range(entries[0].index, entries[-1].index + 1)
        return list(map(self._in_flight.pop, indexes, repeat(None)))

    def claim_until(self, index: int) -> list[Proposal]:
        """Remove and return the proposals that await an entry up to an index."""
        in_flight = self._in_flight
        return [in_flight.pop(each) for each in list(in_flight) if each <= index]

    def give_up(self, oldest_ms: int) -> None:
        """Time out the callers that have waited since before ``oldest_ms``.

        A command that has a request id and is in the log gets its outcome however late.
        """
        for index, proposal in list(self._in_flight.items()):
            if proposal.since_ms >= oldest_ms:
                break
            if not proposal.client:
                del self._in_flight[index]
                self._replica.refuse(proposal, OutcomeUnknown(TIMED_OUT))
        self._outgoing.refuse_overdue(oldest_ms)
        self._appending.give_up(oldest_ms)

    def apply_change(self, entry: Entry) -> Applied:
        """Fail: no entry of a shared log changes the members."""
        raise AssertionError(f"unexpected Raft membership change in shared log entry {entry.index}")

    def applied(self, receipt: Any) -> None:
        """Finish the batches whose entries are now all applied."""
        self._settle()

    def continue_from(self, machine: Machine) -> None:
        """Continue with the machine of an installed snapshot; see `restart`."""
        machine.has_shared_log = True


def begin(machine: Machine) -> None:
    """Initialize a new state machine as the first state of a cluster on a shared log."""
    machine.begin(1, 1, ConfState())
    machine.format = features.SHARED_LOGS


def trim_until(former: int) -> int:
    """Return the position up to which to trim the log after publishing a snapshot.

    Args:
        former: The position of the *previous* snapshot, so that a replica that has just loaded that
            one can still continue.
    """
    return max(0, former - WINDOW)
