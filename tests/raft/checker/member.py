"""One member: a core with a simulated disk and state machine, and the checks local to it."""

from __future__ import annotations

import random
from typing import Any, NamedTuple

import msgspec

from coordinator.wire.raft import (
    ConfState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    decode_message,
    encode_message,
)
from tests.raft.checker.adapter import Limits, Start, Status, Write
from tests.raft.checker.history import Fact
from tests.raft.checker.model import Change, Disk, Log, Record, State, Violation

_FROM_LEADERS = frozenset(
    MessageType[f"MSG_{name}"]
    for name in ("APP", "HEARTBEAT", "SNAP", "TIMEOUT_NOW", "READ_INDEX_RESP")
)
_ON_THE_WIRE = _FROM_LEADERS | {
    MessageType[f"MSG_{name}"]
    for name in (
        *("PRE_VOTE", "PRE_VOTE_RESP", "VOTE", "VOTE_RESP"),
        *("APP_RESP", "HEARTBEAT_RESP", "READ_INDEX", "TRANSFER_LEADER"),
    )
}


class Event(NamedTuple):
    """Something that happens to a member: a call of one of its methods, or else of its core's.

    Attributes:
        sender: The member from which it travels over the network; 0 for a local event.
    """

    member: int
    action: str
    arguments: tuple[Any, ...] = ()
    sender: int = 0

    @property
    def message(self) -> Message | None:
        is_message = self.action in ("receive", "receive_snapshot")
        return decode_message(self.arguments[0]) if is_message else None

    def __str__(self) -> str:
        message = self.message
        if message is None:
            shown = (getattr(each, "__name__", each) for each in self.arguments)
            return f"{self.member}: {self.action} {' '.join(map(str, shown))}".rstrip()
        fields = msgspec.structs.asdict(message)
        fields["entries"] = [(each.index, each.term) for each in message.entries]
        text = " ".join(f"{name}={value}" for name, value in list(fields.items())[3:] if value)
        return f"{self.member}: {message.type.name} from {self.sender} {text}"


def with_state(data: bytes, state: State) -> bytes:
    """Return a MSG_SNAP with the metadata of the state that was really streamed."""
    metadata = SnapshotMetadata(ConfState(state.voters, state.learners), state.applied, state.term)
    message = msgspec.structs.replace(decode_message(data), snapshot=Snapshot(b"", metadata))
    return encode_message(message)


class Member:
    """Does for a core what the node does, one event at a time.

    Attributes:
        disk: What would survive a crash now.
        log: The log as it will be once all writes have finished.
        state: The state machine.
        status: The core's status at the last turn.
        writes: The unfinished writes, oldest first.
        batches: The committed entries that are not applied yet.
    """

    def __init__(
        self, member: int, start: Start, disk: Disk, limits: Limits, draw: random.Random
    ) -> None:
        self.id = member
        self.disk = disk
        self._start = start
        self._limits = limits
        self._draw = draw
        self._acknowledged = (0, 0)
        """The term and index of the highest acknowledgment sent."""
        self._sent: list[Event] = []
        self._facts: list[Fact] = []
        self.restart()

    def handle(self, event: Event, *, turn: bool = True) -> tuple[list[Event], list[Fact]]:
        """Return what an event makes this member send, and the facts for the history.

        Args:
            turn: If false, the core's work waits for the next event, as in a busy engine.
        """
        try:
            action = getattr(self, event.action, None) or getattr(self.core, event.action)
            action(*event.arguments)
            if turn or self._is_newly_elected(self.core.status()):
                self.turn()
        except Violation:
            raise
        except Exception as error:
            raise Violation("no exception", f"{event} raised {error!r}") from error
        sent, facts = self._sent, self._facts
        self._sent, self._facts = [], []
        return sent, facts

    # Events that involve more than the core.

    def restart(self, start: Start | None = None) -> None:
        """Crash, losing all unfinished writes, and start again, perhaps with another core."""
        disk, saved = self.disk, self.disk.state
        disk = disk._replace(
            term=max(disk.term, saved.term), commit=max(disk.commit, saved.applied)
        )
        self.disk, self.log, self.state = disk, disk.log, saved
        self.writes: list[Write] = []
        self.batches: list[tuple[Record, ...]] = []
        self._installing: State | None = None
        self._start = start or self._start
        self.core = self._start(self.id, disk, self._limits, self._draw)
        # The first turn reports the commit index that the core starts with.
        self.status = Status(disk.term, 0, False, saved.applied, saved.voters)

    def sync(self) -> None:
        """Finish the oldest write."""
        write = self.writes.pop(0)
        if write.needs_disk:
            self._store(write)
        self.core.written()

    def apply(self, count: int | None = None) -> None:
        """Apply the oldest batch, or only its first entries."""
        self.turn()
        batch = self.batches.pop(0)
        for record in batch[:count]:
            if record.position != self.state.applied + 1:
                raise Violation("applied in order", f"{self.id} applies {record} to {self.state}")
            is_refused = record.is_change and not self.state.accepts(Change.decode(record.data))
            self.state = self.state.after(record)
            self._note("applied", self.id, record)
            self.core.applied(record, self.state, is_refused)
        if count is not None and batch[count:]:
            self.batches.insert(0, batch[count:])
        else:
            self.core.batch_applied()
        self.turn()

    def save(self) -> None:
        """Make the state machine durable."""
        self.disk = self.disk._replace(state=self.state)

    def trim(self, keep: int = 0) -> None:
        """Save the state, and drop the applied entries except for the last ones."""
        self.turn()
        self.save()
        index = self.state.applied - keep
        if self._installing is None and index > self.log.base:
            self.disk = self.disk._replace(log=self.disk.log.trimmed(index))
            self.log = self.log.trimmed(index)
            self.core.trim(index)

    def read(self, identifier: bytes) -> None:
        self._note("read_began", identifier)
        self.core.read(identifier)

    def change(self, change: Change) -> None:
        self.core.propose_change(change.encode())

    def receive_snapshot(self, data: bytes, state: State) -> None:
        """Offer a streamed state to the core, unless the engine would refuse it."""
        is_delivered = self._installing is None and state.applied > self.state.applied
        if is_delivered and self.core.offer_snapshot(with_state(data, state)):
            self._installing = state
            self.batches.clear()
        sender = decode_message(data).from_
        self._sent.append(Event(sender, "snapshot_sent", (self.id, is_delivered), self.id))

    def turn(self) -> None:
        """Collect and check the core's work."""
        while True:
            output = self.core.turn()
            status = self.core.status()
            for write in output.writes:
                self._begin_write(write, status)
            self._observe(status)
            for data in output.messages:
                self._send(data)
            for batch in output.batches:
                self._take_batch(batch)
            for identifier, index in output.reads:
                self._note("read_answered", self.id, identifier, index)
            if not self.writes or self.writes[0].needs_disk:
                return
            while self.writes and not self.writes[0].needs_disk:
                self.sync()

    # Checks.

    def _note(self, name: str, *arguments: object) -> None:
        self._facts.append(Fact(name, arguments))

    def _is_newly_elected(self, status: Status) -> bool:
        return status.is_leader and not (self.status.is_leader and self.status.term == status.term)

    def _begin_write(self, write: Write, status: Status) -> None:
        before = self.log
        if write.snapshot is not None:
            self.log = Log(*write.snapshot)
        if write.records:
            previous_term = self.log.term_at(write.records[0].position - 1)
            self.log = self.log.with_records(write.records)
            self._note("wrote", self.id, write.records, previous_term)
        self.writes.append(write)
        if self.log is before:
            return
        if status.is_leader and not self._is_newly_elected(status):
            if self.log.records[: len(before.records)] != before.records:
                raise Violation("leader append-only", f"{self.id} wrote {write} over {before}")
        commit = self.status.commit
        if not self.log.holds(commit, before.term_at(commit) or 0):
            raise Violation("committed entries stay", f"{self.id} wrote {write} over {before}")
        if status.is_leader and any(each.is_change for each in write.records):
            self._require_one_change()

    def _require_one_change(self) -> None:
        pending = self.log.changes_after(self.state.applied)
        if len(pending) > 1:
            raise Violation("one change at a time", f"{self.id} leads with {pending} unapplied")

    def _store(self, write: Write) -> None:
        term, vote, commit, log, state = self.disk
        if write.snapshot is not None:
            assert self._installing is not None, "a snapshot is written that was not taken"
            self.state = state = self._installing
            self._installing = None
            log = Log(*write.snapshot)
        if write.records:
            log = log.with_records(write.records)
        if write.hard_state is not None:
            if write.hard_state[0] < term:
                raise Violation("terms only rise", f"{self.id} stores {write} in term {term}")
            term, vote, commit = write.hard_state
        self.disk = Disk(term, vote, commit, log, state)
        if commit > log.last:
            raise Violation("stored commit index", f"{self.id} has stored {self.disk}")
        if self._acknowledged > (term, log.last):
            raise Violation(
                "acknowledged entries stay", f"{self.id} sent {self._acknowledged}, and has {log}"
            )

    def _observe(self, status: Status) -> None:
        before, log = self.status, self.log
        voters = (self._installing or self.state).voters
        if status.voters != voters:
            raise Violation("applied configuration", f"{self.id} uses {status} for {voters}")
        if status is before or status == before:
            return
        if status.term < before.term:
            raise Violation("terms only rise", f"{self.id} went from {before} to {status}")
        if self._is_newly_elected(status):
            self._require_durable_vote(status.term, self.id)
            self._note("elected", self.id, status.term, log, voters)
            self._require_one_change()
        if not before.commit <= status.commit <= log.last:
            raise Violation("commit index", f"{self.id} went from {before} to {status} with {log}")
        if status.commit > max(before.commit, log.base):
            records = log.records[max(before.commit - log.base, 0) : status.commit - log.base]
            configurations = (before.voters, voters)
            self._note("committed", self.id, status.term, status.is_leader, records, configurations)
        self.status = status

    def _take_batch(self, batch: tuple[Record, ...]) -> None:
        last = batch[-1]
        # The disk must have the entry now, and after each write that is still in flight.
        is_rewritten = any(
            write.records and write.records[0].position <= last.position for write in self.writes
        )
        if is_rewritten or self.disk.log.term_at(last.position) != last.term:
            raise Violation("durable before applied", f"{self.id} applies {last}")
        self.batches.append(batch)

    def _send(self, data: bytes) -> None:
        message = decode_message(data)
        kind, term = message.type, message.term
        if (
            kind not in _ON_THE_WIRE
            or message.to == self.id
            or not (term or kind is MessageType.MSG_READ_INDEX)
            or (kind is MessageType.MSG_APP and not message.index)
        ):
            raise Violation("valid messages", f"{self.id} sent {message}")
        if kind in _FROM_LEADERS:
            if not (self.status.is_leader and self.status.term == term):
                self._note("acted_as_leader", self.id, term)
        elif kind is MessageType.MSG_VOTE:
            self._require_durable_vote(term, self.id)
            # The described entry may have been replaced since, if another member has won the term.
            described = (message.index, message.log_term)
            is_unsynced = self.log.holds(*described) and not self.disk.log.holds(*described)
            if self.disk.term == term and is_unsynced:
                raise Violation("durable vote", f"{self.id} sent {message} with {self.disk}")
        elif kind is MessageType.MSG_VOTE_RESP and not message.reject:
            self._require_durable_vote(term, message.to)
        elif kind is MessageType.MSG_APP_RESP and not message.reject and message.index:
            self._check_acknowledgment(term, message.index)
        if kind is MessageType.MSG_SNAP:
            self._sent.append(Event(message.to, "receive_snapshot", (data, self.state), self.id))
        elif message.from_ == self.id or kind is MessageType.MSG_TRANSFER_LEADER:
            self._sent.append(Event(message.to, "receive", (data,), self.id))

    def _require_durable_vote(self, term: int, candidate: int) -> None:
        disk = self.disk
        if disk.term <= term and (disk.term, disk.vote) != (term, candidate):
            raise Violation(
                "durable vote", f"{self.id} voted for {candidate} in term {term} with {disk}"
            )
        self._note("voted", self.id, term, candidate)

    def _check_acknowledgment(self, term: int, index: int) -> None:
        disk = self.disk
        if disk.term > term:
            return  # A later leader may have replaced the entries since they were stored.
        if disk.term < term or index > disk.log.last:
            raise Violation(
                "durable acknowledgment", f"{self.id} sent {index} in term {term} with {disk}"
            )
        self._acknowledged = max(self._acknowledged, (term, index))
        if index > disk.log.base:
            self._note("acknowledged", self.id, term, index, disk.log.at(index).term)
