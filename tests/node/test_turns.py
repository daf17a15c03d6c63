"""The order of work within a turn."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.node import loop
from coordinator.node.loop import TurnLoop
from coordinator.replica.effects import Proposal
from coordinator.replica.replica import Replica
from coordinator.storage.record import LogBatch
from coordinator.wire.raft import Entry, Message, MessageType
from coordinator_sdk.protocol.kv import Put
from tests.node.replicas import Replicas
from tests.replica.cores import core_of


class Turning:
    """A member whose disk is quick, and whose messages are noted.

    Attributes:
        happened: What it wrote, sent and applied, in order.
    """

    def __init__(self, replica: Replica) -> None:
        self.happened: list[str] = []
        self.now_ns = 10**9
        clock = SimpleNamespace(monotonic_ns=lambda: self.now_ns, wall_ms=lambda: 1)
        cluster: Any = SimpleNamespace(gather=lambda: None, has_frames=False, send=self._send)
        log: Any = SimpleNamespace(write_now=self._write, submit=self._submit)
        self.turns = TurnLoop(
            replica,
            log,
            clock,
            cluster=cluster,
            after_apply=lambda: self.happened.append("apply"),
            on_failure=self._fail,
            on_tick=lambda: None,
            persistence=SimpleNamespace(is_behind=False, is_disk_full=False),  # type: ignore[arg-type]
            tick_ms=100,
        )

    def _write(self, batch: LogBatch) -> bool:
        self.happened.append(f"write {len(batch.entries)}")
        return True

    def _submit(self, batch: LogBatch, done: object, *, reserve: bool) -> None:
        self.happened.append(f"submit {len(batch.entries)}")

    def _send(self, messages: list[Message]) -> None:
        self.happened += [message.type.name for message in messages]

    def _fail(self, error: BaseException) -> None:
        raise error


async def test_a_follower_acknowledges_entries_before_it_applies_earlier_ones():
    """The leader waits for the acknowledgement, while nothing waits for a follower to apply."""
    replica = Replicas(3).by_id[2]
    member, last = Turning(replica), replica.status.last_index
    for _ in range(2):
        member.happened.clear()
        core_of(replica).receive(_entries(replica, 1))
        member.turns._run()
    assert member.happened == ["write 1", "MSG_APP_RESP", "apply"]
    assert replica.machine.index == last + 1


async def test_a_follower_applies_a_commit_without_answering_the_notice():
    """Nothing waits for that answer. A message without news is a probe, and does get one."""
    replica = Replicas(3).by_id[2]
    member = Turning(replica)
    for count in (1, 0, 0):
        core_of(replica).receive(_entries(replica, count))
        member.turns._run()
    assert member.happened == ["write 1", "MSG_APP_RESP", "apply", "MSG_APP_RESP"]


async def test_small_batches_are_written_inline():
    """A few entries are written inline; many go to another thread, so that the next requests are
    accepted meanwhile."""
    replica = Replicas(3).leader
    member = Turning(replica)
    for count in (loop.INLINE_ENTRIES_MAX, loop.INLINE_ENTRIES_MAX + 1):
        for _ in range(count):
            replica.propose(Proposal(Put(b"key", b"value"), None))
        member.turns._run()
    written = [each for each in member.happened if not each.startswith("MSG")]
    assert written == [f"write {count - 1}", f"submit {count}"]


async def test_a_few_large_entries_are_not_written_inline():
    replica = Replicas(3).leader
    member = Turning(replica)
    for _ in range(2):
        replica.propose(Proposal(Put(b"key", bytes(loop.INLINE_BYTES_MAX // 2)), None))
    member.turns._run()
    assert [each for each in member.happened if not each.startswith("MSG")] == ["submit 2"]


@pytest.mark.parametrize(("away", "slices"), [(0, 1), (20, 20), (1000, loop.SLICES_MAX)])
async def test_a_backlog_gets_as_much_time_as_all_other_work(away: int, slices: int, monkeypatch):
    replica = Replicas(3).leader
    member = Turning(replica)

    def apply_for_a_slice(entries_max: int) -> bool:
        member.now_ns += loop.SLICE_NS
        member.happened.append("slice")
        return True

    monkeypatch.setattr(replica, "apply", apply_for_a_slice)
    for expected in (1, slices):
        member.happened.clear()
        member.now_ns += away * loop.SLICE_NS
        member.turns._apply()
        assert member.happened.count("slice") == expected


def _entries(follower: Replica, count: int) -> Message:
    """Give the leader's next message: some entries, and that those before them are committed."""
    term, last = follower.status.term, follower.status.last_index
    data = follower.encode(Proposal(Put(b"key", b"value"), None))
    entries = [Entry(term, last + number, data=data) for number in range(1, count + 1)]
    return Message(MessageType.MSG_APP, 2, 1, term, term, last, entries, last)
