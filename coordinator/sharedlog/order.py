"""The order of a log that another system keeps: every replica appends to it, and all read it.

There is no leader. What lies in the log is judged by its readers, all alike
(`coordinator.sharedlog.judging`), and every replica measures leases
(`coordinator.sharedlog.clocks`). One of them does the chores that need one alone
(`coordinator.sharedlog.attendance`).

The caller does what needs the network, and tells the order what has come of it:

1. It starts one reader: ``log.follow(order.follow_after)``, whose batches go to `SharedOrder.take`;
   when that breaks, it begins again there.
2. After each turn it asks the log for what `SharedOrder.requests` gives, each on its own, and gives
   the result, or the `LogError`, to `SharedOrder.answer`. Then there may be work for another turn.
"""

from __future__ import annotations

from collections import deque
from itertools import repeat
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.grpc.texts import TIMED_OUT
from coordinator.replica import membership
from coordinator.replica.effects import Effects, Proposal, superseded
from coordinator.sharedlog.appending import AppendBatch, Appending, no_space
from coordinator.sharedlog.attendance import BEAT_MS, DUTY_BEAT_MS, Attendance
from coordinator.sharedlog.batch import BatchContents, LogPlace, decode_batch
from coordinator.sharedlog.clocks import LOST_MS, SharedClock, WallClocks
from coordinator.sharedlog.duplicate_id import DuplicateIdDetector
from coordinator.sharedlog.judging import Judge
from coordinator.sharedlog.outgoing import (
    BatchMaker,
    OnRenewed,
    OwnBatch,
    PendingExpiry,
    prefix_of,
)
from coordinator.sharedlog.ports import WINDOW, Appended, LoggedBatch, LogUnreachable
from coordinator.sharedlog.standing import EndQuestion, GetEnd, SharedStanding
from coordinator.wire.command import TimerFire
from coordinator.wire.raft import ConfState, Entry, EntryType
from coordinator_sdk.errors import InvalidRequest, OutcomeUnknown
from coordinator_sdk.protocol.cluster import MemberUpdate

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.replica.effects import Append, Applied
    from coordinator.replica.machine import Machine
    from coordinator.replica.replica import Replica
    from coordinator.sharedlog.judging import BatchVerdict
    from coordinator.sharedlog.ports import LogError
    from coordinator.wire.command import LeaseExpire

PING_MS: Final = 1500
"""A log that has been silent for so long is asked whether it is there."""
REPLICAS_CHECK_MS: Final = 2000
"""How often whoever does the chores looks whether replicas have come or gone."""
FIRST_FORMAT: Final = 5
"""Clusters on a shared log begin with this format: all releases that know such logs read it."""
_CHANGES: Final = frozenset((*membership.CHANGES, MemberUpdate))

LogRequest = AppendBatch | GetEnd


class _UnappliedBatch(Struct):
    """A batch that has been read and is not applied whole."""

    place: LogPlace
    renewals: list[int]
    own: OwnBatch | None


class SharedOrder:
    """Orders the commands of a replica by a shared log; a `coordinator.replica.order.Order`.

    ``Replica.is_leader`` tells whether this replica does the chores at the moment, as the duties of
    the domains ask. ``standing.is_leader`` is always true: every replica proposes.
    ``standing.lead`` is this replica, or 0 while the log can't be reached.

    Args:
        place: How far the state that the replica begins with has read the log:
            `coordinator.sharedlog.batch.place_of` finds it among the facts of a state database;
            ``LogPlace()`` is the beginning, for a machine that went through `begin`.
        member: Id of this replica.
        writer: A number of 62 bits that no other run of any replica has had.
        lag_ms: So much later than the one who does the chores this replica ends leases: drawn from
            100 to 400, so that they don't all write the same.

    Attributes:
        place: How far the applied state has read the log. Goes into the state database with it, as
            `coordinator.sharedlog.batch.facts_of` gives it, and into snapshots.
        on_message: Called with the id of the writer and each letter that came from another replica
            while this one ran.
        on_duplicate_id: Called when another process goes by the id of this replica, and was there
            before: then this one must stop, and come back under another id.
    """

    def __init__(self, place: LogPlace, *, member: int, writer: int, lag_ms: int) -> None:
        self.place = place
        self.standing = SharedStanding(self, member)
        self.on_message: Callable[[int, bytes], None] = lambda member, message: None
        self.on_duplicate_id: Callable[[], None] = lambda: None
        self._member = member
        self._writer = writer
        self._lag_ms = lag_ms
        self._validator = Judge(place)
        self._replica: Replica
        self._outgoing: BatchMaker
        self._appending: Appending
        self._liveness = Attendance(member)
        self._duplicates = DuplicateIdDetector(prefix_of(writer))
        self._wall_clocks = WallClocks()
        # The own wall clock, and what the replicas agree on: now, and the time before.
        self._own_wall_ms = self._wall_ms = self._former_wall_ms = 0
        self._undated: list[BatchContents] = []
        """Batches that were read since the time was told last, to be dated when it is next."""
        self._contact_ms = 0
        self._unapplied: deque[_UnappliedBatch] = deque()
        self._in_flight: dict[int, Proposal] = {}
        self._end_query = EndQuestion()
        self._is_caught_up = False
        self._duty_term = 0
        """The last term that began with this process as the one who does the chores: what its clock
        says means nothing in a term of an earlier process."""
        # Reasons to write something that nobody has asked for.
        self._wrote_ms = -BEAT_MS
        self._is_beat_due = self._is_goodbye_due = self._is_leaving = self._has_sent_hello = False
        self._claimed_term = 0
        """The term in which to take over the chores; 0 for none."""
        self._replicas_checked_ms = 0

    def attach(self, replica: Replica) -> None:
        """Begin to serve a replica."""
        self._replica = replica
        replica.machine.has_shared_log = True
        self._outgoing = BatchMaker(replica, self._writer)
        self._appending = Appending(replica, self._outgoing)
        replica.clock = SharedClock(replica.machine, self._on_time, self._on_lease_expired)

    @property
    def _clock(self) -> SharedClock:
        clock = self._replica.clock
        assert isinstance(clock, SharedClock)
        return clock

    # ------------------------------------------------------------ what the log is asked

    @property
    def follow_after(self) -> int:
        """Behind which position to follow the log: some batches are read again, to judge others."""
        if self._validator.is_ready:
            return max(0, self._validator.place.position - 1)
        return max(0, self.place.position - WINDOW)

    @property
    def has_requests(self) -> bool:
        """Whether `requests` would give any."""
        return self._end_query.is_due or self._appending.is_due or self._is_write_due

    @property
    def _is_write_due(self) -> bool:
        """Whether it is time for the next batch."""
        if not self._is_caught_up or not self._appending.is_idle:
            return False
        is_in_flight = self._is_beat_due or self._claimed_term or self._is_goodbye_due
        return bool(is_in_flight) or self._outgoing.is_batch_due(self._replica.now_ms)

    def requests(self) -> list[LogRequest]:
        """Give what the log is to be asked now. There is one batch and one question at a time."""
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
        if self._is_goodbye_due:
            batch.is_leaving = True
            if self.is_on_duty:
                batch.duty_replica = self._liveness.successor()
        elif self._claimed_term == self._validator.place.term:
            batch.duty_replica = self._member
        self._is_beat_due = self._is_goodbye_due = False
        self._claimed_term = 0
        return self._outgoing.make(batch, self._validator.place)

    def answer(self, request: LogRequest, answer: Appended | int | LogError) -> None:
        """Tell what came of a request: once for each, in any order.

        After `LogRefused` the caller stops; all other errors are dealt with here.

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
        logged = self._appending.answer(request, answer)
        if logged is not None and logged.position == self._validator.next_position:
            self.take([logged])  # Nobody has written in between: no need to read the own words.
        self._appending.has_read(self._validator.place.position)

    def _check_caught_up(self) -> None:
        """See whether the log has been read up to where it ended when somebody asked."""
        if self._validator.is_ready and self._end_query.is_reached(self._validator.place.position):
            if not self._is_caught_up:
                self._is_caught_up = True
                self._clock.take_office(self._replica.now_ms)
                self._update_duty()
            self._replica.readable(self._validator.place.index)

    # ------------------------------------------------------------ what the log says

    def take(self, batches: list[LoggedBatch]) -> None:
        """Take what the log gives to those who follow it; in order, as it came.

        Raises:
            LogUnreachable: Something is missing in between: the log has to be followed anew.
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
        judge = self._validator
        if logged.position < judge.next_position:
            judge.check(logged)
            return
        if logged.position > judge.next_position:
            raise LogUnreachable(
                f"batch {logged.position} came, and batch {judge.next_position} is missing"
            )
        batch = decode_batch(logged.data)
        if not judge.is_ready:
            judge.remember(logged, batch)
            return
        former = judge.place
        verdict = judge.judge(logged, batch)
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
        """Take note of what a batch tells of its writer, which has just written it."""
        is_own = self._duplicates.is_own(name)
        if is_own:
            self._has_sent_hello = True
        else:
            self._is_beat_due |= batch.is_hello and not self._is_leaving
        is_trusted = is_own or batch.member != self._member
        if is_trusted and verdict.begins_term and verdict.place.duty_replica == self._member:
            self._duty_term = verdict.place.term
        self._undated.append(batch)
        if batch.member != self._member:
            for message in batch.messages if verdict.commands else ():
                self.on_message(batch.member, message)
        elif self._duplicates.observe(name, is_hello=batch.is_hello):
            self.on_duplicate_id()

    def _await_entries(self, own: OwnBatch, verdict: BatchVerdict, index: int) -> None:
        """Note which proposals become which entries, from an index on."""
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
        """Do what follows from batches that have been applied whole: renewals, and their answers.

        Only in a turn: then the time is known, and no lease begins anew earlier than it was
        renewed.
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
                clock.recheck(expiry.lease)  # If it lives on.

    # ------------------------------------------------------------ time, and who is there

    @property
    def read_place(self) -> LogPlace:
        """How far the log has been read; not all of that is applied."""
        return self._validator.place

    @property
    def silent_ms(self) -> int:
        """For how long nothing has come from the log; a living one says something every second."""
        return self._replica.now_ms - self._contact_ms

    @property
    def is_connected(self) -> bool:
        """Whether the log has been read up to its end, and has been heard of lately."""
        return self._is_caught_up and self.silent_ms < LOST_MS

    @property
    def is_full(self) -> bool:
        """Whether the log's system has no space left: changes are refused, reads go on."""
        return self._appending.is_full

    @property
    def is_on_duty(self) -> bool:
        """Whether this replica does what one alone has to do."""
        return self._is_caught_up and self._validator.place.term == self._duty_term

    def _update_duty(self) -> None:
        is_on_duty = self.is_on_duty and not self._is_leaving
        self._replica.is_leader = self._clock.is_on_duty = is_on_duty
        self._clock.lag_ms = 0 if is_on_duty else self._lag_ms

    def _on_time(self) -> None:
        """Take note of what was read since the time was told last, and correct the wall clock."""
        replica = self._replica
        now_ms, self._own_wall_ms = replica.now_ms, replica.wall_ms
        if self._undated:
            undated, self._undated = self._undated, []
            for batch in undated:
                self._liveness.observe(batch.member, now_ms, is_leaving=batch.is_leaving)
                self._wall_clocks.observe(batch.member, batch.wall_ms, now_ms)
            self._clock.observe(now_ms)
            self._contact_ms = now_ms
        self._former_wall_ms = self._wall_ms
        self._wall_ms = self._wall_clocks.time_ms(self._member, replica.wall_ms, now_ms)
        replica.wall_ms = self._wall_ms

    def _on_lease_expired(self, body: LeaseExpire, done: Callable[[Any], None] | None) -> None:
        proposal = Proposal(body, done, cause="expired", since_ms=self._replica.now_ms)
        self._outgoing.expiries.append(PendingExpiry(proposal, self.place.position))

    def tick(self) -> None:
        """See whether there is a reason to write, or to ask."""
        now_ms = self._replica.now_ms
        if not self._is_caught_up or self.silent_ms > PING_MS:
            self._end_query.ask(now_ms)
        if not self._is_caught_up or self._is_leaving:
            return
        beat_ms = DUTY_BEAT_MS if self.is_on_duty or self.is_full else BEAT_MS
        self._is_beat_due |= now_ms - self._wrote_ms >= beat_ms or self._clock.needs_confirmation(
            now_ms
        )
        if self.is_on_duty:
            self._update_replicas(now_ms)
        elif self.silent_ms <= PING_MS and not self._end_query.is_open:
            # It is not this replica that has heard nothing.
            place = self._validator.place
            is_own = place.duty_replica == self._member  # Of an earlier process.
            if is_own or self._liveness.is_silent(place.duty_replica, now_ms, self._lag_ms):
                self._claimed_term = place.term

    def _update_replicas(self, now_ms: int) -> None:
        """Tell the cluster who has come and who has gone."""
        if now_ms >= self._replicas_checked_ms + REPLICAS_CHECK_MS:
            self._replicas_checked_ms = now_ms
            change = self._liveness.change(self._replica.machine.conf_state.voters, now_ms)
            if change is not None:
                self._replica.propose_internal(change, "replicas")

    # ------------------------------------------------------------ what members do

    def renew(self, leases: list[int], done: OnRenewed) -> None:
        """Give leases their full TTL again; answered once that lies in the log."""
        self._outgoing.renew(leases, done)

    def remaining(self, leases: list[int]) -> list[int]:
        """Tell how many milliseconds leases live on, -1 for none; to be asked after a read."""
        now_ms = self._replica.now_ms
        return [self._clock.remaining_ms(lease, now_ms) for lease in leases]

    def broadcast(self, message: bytes) -> None:
        """Have all other replicas told something that changes no state, with the next batch."""
        self._outgoing.broadcast(message)

    def leave(self) -> None:
        """Leave the chores to another replica; done when `pending` is 0, or soon after."""
        self._is_leaving = self._is_goodbye_due = True
        self._update_duty()

    def restart(self, place: LogPlace) -> None:
        """Go on behind a snapshot, as the log was trimmed above this replica's state.

        To be called after `coordinator.replica.install.stop_applying` and right before
        ``take_over``; the log is to be followed from the new ``follow_after``. Own changes that are
        on their way are in doubt from then on.
        """
        self._appending.give_up_all()
        unapplied, self._unapplied = self._unapplied, deque()
        for batch in unapplied:
            if batch.own is not None:
                batch.own.commands, batch.own.duties = [], []  # They are known by their entries.
                self._outgoing.give_up(batch.own)
        self._undated.clear()
        self._end_query.reset()
        self._is_caught_up = self._replica.is_leader = False
        self.place = place
        self._validator = Judge(place)

    # ------------------------------------------------------------ what the replica asks

    def propose(self, proposals: list[Proposal]) -> list[Proposal]:
        """Take commands for the next batches."""
        for proposal in proposals:
            if type(proposal.body) in _CHANGES:
                self._refuse_change(proposal)
            elif self.is_full:
                self._replica.refuse(proposal, no_space())
            elif proposal.cause and type(proposal.body) is not TimerFire:
                self._add_duty(proposal)
            else:
                self._outgoing.add(proposal)
        return []

    def _add_duty(self, proposal: Proposal) -> None:
        """Take what one replica alone proposes, unless it is later than it is by now."""
        if self._replica.wall_ms < self._former_wall_ms:
            self._replica.refuse(proposal, superseded())
        else:
            self._outgoing.add_duty(proposal)

    def _refuse_change(self, proposal: Proposal) -> None:
        """Refuse a change of the members: first of all to those who may not make any."""
        machine = self._replica.machine
        if machine.auth.enabled and proposal.done is not None:
            refused = machine.refused(machine.codec.decode(self._replica.encode(proposal)))
            if refused is not None:
                self._replica.answer(proposal.done, refused)
                return
        text = "replicas come and go by themselves here: start or stop one"
        self._replica.refuse(proposal, InvalidRequest(text))

    def ask_read_index(self) -> bool:
        """Ask for the end of the log, unless a question is on its way."""
        return self._end_query.ask(self._replica.now_ms)

    def turn(self) -> Effects:
        """Do what follows from what was applied; there is nothing to store or to send."""
        self._settle()
        return Effects([], [])

    def persisted(self, append: Append) -> None:
        """Do nothing, as nothing is stored here."""

    @property
    def pending(self) -> int:
        """How many proposals of this replica wait for their entry."""
        farewell = self._is_goodbye_due + len(self._appending) if self._is_leaving else 0
        on_their_way = len(self._outgoing) + self._appending.pending
        return len(self._in_flight) + on_their_way + farewell

    @property
    def has_work(self) -> bool:
        """Whether a turn would do anything."""
        return (
            bool(self._unapplied) and self._unapplied[0].place.index <= self._replica.machine.index
        )

    def expect(self, proposal: Proposal, index: int, term: int) -> bool:
        """Give False, as nobody proposes for another replica here."""
        return False

    def claim(self, entry: Entry) -> Proposal | None:
        """Give this replica's proposal that an applied entry is, if it is one and awaits it."""
        return self._in_flight.pop(entry.index, None)

    def claim_run(self, entries: list[Entry]) -> list[Proposal | None]:
        """Do what `claim` does, for entries that follow each other; empty if nobody awaits any."""
        if not self._in_flight:
            return []
        indexes = range(entries[0].index, entries[-1].index + 1)
        return list(map(self._in_flight.pop, indexes, repeat(None)))

    def claim_until(self, index: int) -> list[Proposal]:
        """Give the proposals that await an entry up to an index."""
        in_flight = self._in_flight
        return [in_flight.pop(each) for each in list(in_flight) if each <= index]

    def give_up(self, oldest_ms: int) -> None:
        """Answer those who have waited since before a moment.

        What has a request id and lies in the log gets its outcome however late.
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
        raise AssertionError(f"entry {entry.index} of a shared log changes the members")

    def applied(self, receipt: Any) -> None:
        """Do what follows from what has been applied."""
        self._settle()

    def continue_from(self, machine: Machine) -> None:
        """Go on behind a state that has taken the place of the applied one; see `restart`."""
        machine.has_shared_log = True


def begin(machine: Machine) -> None:
    """Give a new state machine the first state of a cluster on a shared log."""
    machine.begin(1, 1, ConfState())
    machine.format = FIRST_FORMAT


def trim_until(former: int) -> int:
    """Give up to where the log may be trimmed once a new snapshot counts.

    Args:
        former: The position of the snapshot *before* that one: who is still loading it goes on.
    """
    return max(0, former - WINDOW)
