"""The core of release 0.8.0, loaded from Git and driven as that release's engine drives it."""

from __future__ import annotations

import contextlib
import functools
import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from tests.raft.checker import loading
from tests.raft.checker.adapter import TICK_MS, Limits, Output, Status, Write
from tests.raft.checker.model import Change, Disk, Record, State
from tests.releases.released import FORMATS

FAILED_SNAPSHOTS_MAX = 8


@functools.cache
def _release() -> SimpleNamespace:
    paths = ("coordinator/raft", "coordinator/wire/raft.py", "coordinator/engines/raft/failover.py")
    modules = (path.removesuffix(".py").replace("/", ".") for path in paths)
    core, wire, failover = loading.load(loading.sources_at(FORMATS[8], *paths), *modules)

    class Storage(core.MemoryStorage):  # type: ignore[name-defined,misc]
        """As in the engine, the snapshot is always the applied state."""

        state: State

        def snapshot(self) -> Any:
            return snapshot_of(self.state, self.state.applied, self.state.term)

    def snapshot_of(state: State, index: int, term: int) -> Any:
        members = wire.ConfState(state.voters, state.learners)
        return wire.Snapshot(b"", wire.SnapshotMetadata(members, index, term))

    kinds = wire.MessageType
    return SimpleNamespace(
        core=core,
        wire=wire,
        Failover=failover.Failover,
        Storage=Storage,
        snapshot_of=snapshot_of,
        sent_at_once=(kinds.MSG_APP, kinds.MSG_HEARTBEAT, kinds.MSG_SNAP),
    )


def _records(entries: list[Any]) -> tuple[Record, ...]:
    return tuple([Record(each.index, each.term, bool(each.type), each.data) for each in entries])


def _entry(record: Record) -> Any:
    wire = _release().wire
    kind = wire.EntryType.CONF_CHANGE_V2 if record.is_change else wire.EntryType.NORMAL
    return wire.Entry(record.term, record.position, kind, record.data)


def _nothing() -> None:
    pass


class ExactReleasedCore:
    """A `Core` with the deviations that the specification lists for 0.8.0."""

    def __init__(self, member: int, disk: Disk, limits: Limits, draw: random.Random) -> None:
        release = _release()
        self._storage = storage = release.Storage()
        storage.state = disk.state
        storage.apply_snapshot(release.snapshot_of(disk.state, disk.log.base, disk.log.base_term))
        storage.append([_entry(each) for each in disk.log.records])
        storage.set_hard_state(release.wire.HardState(disk.term, disk.vote, disk.commit))
        self._raw = release.core.RawNode(
            release.core.RaftConfig(
                id=member,
                storage=storage,
                rng=draw,
                election_tick=limits.election_ticks,
                heartbeat_tick=1,
                applied=disk.state.applied,
                async_storage_writes=True,
                max_size_per_msg=limits.message_bytes,
                max_committed_size_per_ready=limits.apply_bytes,
                max_uncommitted_size=limits.uncommitted_bytes,
                max_inflight_msgs=limits.inflight_messages,
                max_inflight_bytes=16 << 20,
                repeats_probe_entries=False,
                check_quorum=True,
                pre_vote=True,
                disable_proposal_forwarding=True,
            )
        )
        self._failover = release.Failover(
            self._raw, draw, call_later=self._call_later, schedule=_nothing
        )
        self._timers: list[tuple[float, Callable[[], None]]] = []
        self._output = Output([], [], [], [])
        self._writes: list[Any] = []
        """The core's requests to store something; a list of entries for a lone member's."""
        self._receipts: list[Any] = []
        self._voted = (0, 0)
        self._unsynced: Any = None
        """The request that carries the term and vote, until it is durable."""
        self._has_appended_alone = False

    def status(self) -> Status:
        raw = self._raw
        return Status(raw.term, raw.lead, raw.is_leader, raw.committed, raw.voters[0])

    def turn(self) -> Output:
        release, raw = _release(), self._raw
        self._has_appended_alone = False
        while raw.has_ready():
            ready = raw.ready()
            promises = []
            for message in ready.messages:
                if message.to == release.core.LOCAL_APPEND:
                    self._write(message, ready.must_sync)
                elif message.to == release.core.LOCAL_APPLY:
                    self._output.batches.append(_records(message.entries))
                    self._receipts.append(message.responses)
                elif message.type in release.sent_at_once:
                    self._send(message)
                else:
                    promises.append(message)
            if self._unsynced is not None:
                self._unsynced.responses.extend(promises)
            else:
                for message in promises:
                    self._send(message)
            self._output.reads.extend((each.context, each.index) for each in ready.read_states)
        output, self._output = self._output, Output([], [], [], [])
        return output

    def _send(self, message: Any) -> None:
        self._output.messages.append(_release().wire.encode_message(message))

    def _write(self, request: Any, must_sync: bool) -> None:
        hard = _release().core.hard_state_of(request)
        if hard is not None and (hard.term, hard.vote) != self._voted:
            self._voted, self._unsynced = (hard.term, hard.vote), request
        metadata = request.snapshot and request.snapshot.metadata
        self._writes.append(request)
        self._output.writes.append(
            Write(
                _records(request.entries),
                hard and (hard.term, hard.vote, hard.commit),
                metadata and (metadata.index, metadata.term),
                bool(must_sync or request.entries or metadata),
            )
        )

    def written(self) -> None:
        core, raw, request = _release().core, self._raw, self._writes.pop(0)
        if isinstance(request, list):
            self._storage.append(request)
            if raw.commit_alone(request):
                self._output.batches.append(_records(request))
                self._receipts.append(request[-1].index)
            return
        if request.snapshot is not None:
            metadata = request.snapshot.metadata
            members = metadata.conf_state
            self._storage.state = State(
                metadata.index, metadata.term, members.voters, members.learners
            )
            raw.take_configuration(members)
            self._storage.apply_snapshot(request.snapshot)
        self._storage.append(request.entries)
        if request is self._unsynced:
            self._unsynced = None
        for message in request.responses:
            if message.to != raw.id:
                self._send(message)
                continue
            with contextlib.suppress(core.StepPeerNotFound):
                raw.step(message)

    def receive(self, data: bytes) -> None:
        release = _release()
        message = release.wire.decode_message(data)
        try:
            self._raw.step(message)
        except (release.core.StepLocalMessage, release.core.StepPeerNotFound):
            return
        if message.type is release.wire.MessageType.MSG_PRE_VOTE:
            self._failover.on_pre_vote(message)

    def offer_snapshot(self, data: bytes) -> bool:
        message = _release().wire.decode_message(data)
        self._raw.step(message)
        if not self._raw.has_taken(message.snapshot.metadata.index):
            return False
        self._output.batches.clear()
        while self._receipts:
            self.batch_applied()
        return True

    def snapshot_sent(self, member: int, is_delivered: bool) -> None:
        self._raw.report_snapshot(member, delivered=is_delivered)

    def unreachable(self, member: int) -> None:
        self._raw.report_unreachable(member)

    def _call_later(self, seconds: float, callback: Callable[[], None]) -> None:
        self._timers.append((seconds * 1000, callback))

    def tick(self) -> None:
        timers, self._timers = self._timers, []
        for delay_ms, callback in timers:
            if delay_ms <= TICK_MS:
                callback()
            else:
                self._timers.append((delay_ms - TICK_MS, callback))
        self._raw.tick()
        self._failover.tick()

    def campaign(self) -> None:
        self._raw.campaign()

    def suspect_leader(self) -> None:
        if self._raw.lead:
            self._failover.process_died(self._raw.lead)

    def bar(self, is_barred: bool) -> None:
        self._raw.bar(barred=is_barred)

    def resign(self) -> None:
        self._raw.resign()

    def transfer(self, successor: int) -> None:
        self._raw.transfer_leader(successor)

    def propose(self, payloads: tuple[bytes, ...]) -> None:
        if not self._has_appended_alone and (entries := self._raw.append_alone(payloads)):
            self._has_appended_alone = True
            self._writes.append(entries)
            self._output.writes.append(Write(_records(entries), None, None, True))
            return
        with contextlib.suppress(_release().core.ProposalDropped):
            self._raw.propose(payloads)

    def propose_change(self, data: bytes) -> None:
        release, raw = _release(), self._raw
        if raw.is_leader and raw.raft.pending_conf_index > raw.applied:
            return
        change = release.wire.decode_conf_change(_entry(Record(0, 0, True, data)))
        with contextlib.suppress(release.core.ProposalDropped):
            raw.propose_conf_change(change)

    def read(self, identifier: bytes) -> None:
        raw = self._raw
        if raw.lead and (not raw.is_leader or raw.raft.committed_in_term()):
            raw.read_index(identifier)

    def applied(self, record: Record, state: State, is_refused: bool) -> None:
        self._storage.state = state
        if record.is_change:
            if is_refused:
                record = record._replace(
                    data=Change.decode(record.data)._replace(member=0).encode()
                )
            self._raw.apply_conf_change(_release().wire.decode_conf_change(_entry(record)))

    def batch_applied(self) -> None:
        receipt = self._receipts.pop(0)
        if isinstance(receipt, int):
            self._raw.applied_alone(receipt)
            return
        for message in receipt:
            self._raw.step(message)

    def trim(self, index: int) -> None:
        # This core reads the entries of a half-applied batch again when it campaigns.
        index = min(index, self._raw.applied)
        if index >= self._storage.first_index():
            self._storage.compact(index)


class ReleasedCore(ExactReleasedCore):
    """The released core, kept away from its known deviations so that they hide no others."""

    def __init__(self, member: int, disk: Disk, limits: Limits, draw: random.Random) -> None:
        # S23: it starts as if the commit index had been stored with the last change.
        commit = max([disk.commit, *disk.log.changes_after(0)[:-1]])
        super().__init__(member, disk._replace(commit=commit), limits, draw)
        self._failed_snapshots = 0

    def turn(self) -> Output:
        # S20: its state machine is slow while the term is being stored.
        output = super().turn()
        if self._unsynced is None:
            return output
        self._output.batches.extend(output.batches)
        return output._replace(batches=[])

    def snapshot_sent(self, member: int, is_delivered: bool) -> None:
        # It would repeat a snapshot forever if the follower refuses it as unnecessary.
        super().snapshot_sent(member, is_delivered)
        self._failed_snapshots += not is_delivered
        if self._failed_snapshots == FAILED_SNAPSHOTS_MAX:
            self._failed_snapshots = 0
            self.resign()

    def receive(self, data: bytes) -> None:
        # S26: the network loses a read request that a sole voter would answer too early.
        raw, wire = self._raw, _release().wire
        if raw.is_leader and raw.voters[0] == (raw.id,) and not raw.raft.committed_in_term():
            if wire.decode_message(data).type is wire.MessageType.MSG_READ_INDEX:
                return
        super().receive(data)
