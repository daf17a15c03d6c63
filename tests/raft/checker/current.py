"""Today's core, driven as `coordinator.engines.raft.sequencer` drives it."""

from __future__ import annotations

import functools
import random
from functools import partial
from typing import Any, ClassVar, NamedTuple

import coordinator.raft
from coordinator.engines.raft.boot import draw_between
from coordinator.raft import Append, Log, RaftCore
from coordinator.wire.raft import (
    ConfState,
    Entry,
    EntryType,
    HardState,
    decode_message,
    encode_message,
)
from tests.raft.checker import loading
from tests.raft.checker.adapter import TICK_MS, Limits, Output, Status, Write
from tests.raft.checker.model import Disk, Record, State

_FOLDER = "coordinator/raft"


class Edit(NamedTuple):
    """A replacement of text that occurs exactly once in a module of the core."""

    module: str
    old: str
    new: str


@functools.cache
def _package(edits: tuple[Edit, ...], limits: Limits) -> Any:
    """Return the core, or a private copy with edits and with limits that small runs can reach."""
    if not edits and limits == Limits():
        return coordinator.raft
    sources = loading.sources_today(_FOLDER)
    for module, old, new in edits:
        path = f"{_FOLDER}/{module}.py"
        if sources[path].count(old) != 1:
            raise LookupError(f"{path} must contain this exactly once: {old}")
        sources[path] = sources[path].replace(old, new)
    package, leader, replication = loading.load(
        sources, "coordinator.raft", "coordinator.raft.leader", "coordinator.raft.replication"
    )
    for owner, name, value in (
        (leader, "BACKLOG_BYTES_MAX", limits.uncommitted_bytes),
        (replication, "MESSAGE_BYTES_MAX", limits.message_bytes),
        (replication, "WINDOW_MESSAGES", limits.inflight_messages),
    ):
        assert hasattr(owner, name), name
        setattr(owner, name, value)
    return package


def _records(entries: list[Entry]) -> tuple[Record, ...]:
    return tuple([Record(each.index, each.term, bool(each.type), each.data) for each in entries])


def _entry(record: Record) -> Entry:
    kind = EntryType.CONF_CHANGE_V2 if record.is_change else EntryType.NORMAL
    return Entry(record.term, record.position, kind, record.data)


class CurrentCore:
    """A `Core`. A subclass with ``edits`` is a mutation."""

    edits: ClassVar[tuple[Edit, ...]] = ()

    def __init__(self, member: int, disk: Disk, limits: Limits, draw: random.Random) -> None:
        package = _package(self.edits, limits._replace(election_ticks=10))
        log, state = disk.log, disk.state
        entries = [_entry(each) for each in log.records]
        self._log: Log = package.Log(
            log.base, log.base_term, entries, committed=disk.commit, applied=state.applied
        )
        self._core: RaftCore = package.RaftCore(
            member,
            self._log,
            HardState(disk.term, disk.vote),
            ConfState(state.voters, state.learners),
            timeout_ticks=limits.election_ticks,
            random=partial(draw_between, draw),
        )
        self._timer_ms: int | None = None
        self._writes: list[Append] = []
        self._receipts: list[int] = []

    def status(self) -> Status:
        core = self._core
        return Status(
            core.term, core.lead, core.is_leader, core.committed, core.configuration.voters
        )

    def turn(self) -> Output:
        result = Output([], [], [], [])
        while self._core.has_output:
            output = self._core.take_output()
            result.messages.extend(map(encode_message, output.messages))
            result.reads.extend(output.reads)
            if (append := output.append) is not None:
                hard, snapshot = append.hard_state, append.snapshot
                base = (snapshot.metadata.index, snapshot.metadata.term) if snapshot else None
                hard_state = (hard.term, hard.vote, hard.commit)
                result.writes.append(Write(_records(append.entries), hard_state, base, True))
                self._writes.append(append)
            if output.committed:
                result.batches.append(_records(output.committed))
                self._receipts.append(output.committed[-1].index)
            if output.timer_ms is not None:
                self._timer_ms = output.timer_ms
        return result

    def written(self) -> None:
        append = self._writes.pop(0)
        if append.snapshot is not None:
            metadata = append.snapshot.metadata
            self._core.configure(metadata.conf_state, metadata.index)
        self._core.persisted(append)

    def receive(self, data: bytes) -> None:
        self._core.receive(decode_message(data))

    def offer_snapshot(self, data: bytes) -> bool:
        if not self._core.receive_snapshot(decode_message(data)):
            return False
        while self._receipts:
            self.batch_applied()
        return True

    def snapshot_sent(self, member: int, is_delivered: bool) -> None:
        self._core.finish_snapshot(member)

    def unreachable(self, member: int) -> None:
        self._core.report_unreachable(member)

    def tick(self) -> None:
        if self._timer_ms is not None:
            self._timer_ms -= TICK_MS
            if self._timer_ms <= 0:
                self._timer_ms = None
                self._core.fire_timer()
        self._core.tick()

    def campaign(self) -> None:
        self._core.campaign()

    def suspect_leader(self) -> None:
        if self._core.lead:
            self._core.report_death(self._core.lead)

    def bar(self, is_barred: bool) -> None:
        self._core.allow_campaigns(is_allowed=not is_barred)

    def resign(self) -> None:
        self._core.resign()

    def transfer(self, successor: int) -> None:
        self._core.transfer_leadership(successor)

    def propose(self, payloads: tuple[bytes, ...]) -> None:
        self._core.propose(list(payloads))

    def propose_change(self, data: bytes) -> None:
        self._core.propose_change(data)

    def read(self, identifier: bytes) -> None:
        self._core.read(identifier)

    def applied(self, record: Record, state: State, is_refused: bool) -> None:
        if record.is_change:
            self._core.configure(ConfState(state.voters, state.learners), record.position)

    def batch_applied(self) -> None:
        self._core.mark_applied(self._receipts.pop(0))

    def trim(self, index: int) -> None:
        self._log.trim(index)
