"""The frames and turns that a write costs, and when followers are notified of a commit."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec

from coordinator.node.peers.outbox import BUSY_MS, Outbox
from coordinator.replica.effects import Proposal
from coordinator.wire.peer import PeerFrame, decode_frame, encode_frame
from coordinator.wire.raft import Entry, Message, MessageType
from coordinator_sdk.protocol.kv import Put
from tests.engines.raft.fake_peers import One
from tests.node.replicas import Replicas


class Framed(Replicas):
    """Three members that send each other frames, as real ones do, and turn when one has come.

    Attributes:
        frames: How many frames were sent.
        turns: How many turns all members took.
    """

    def __init__(self) -> None:
        self.frames = self.turns = 0
        super().__init__(3)
        self._due: dict[int, None] = {}
        self._outboxes = {member: Outbox(_Link(self, member)) for member in self.by_id}  # type: ignore[arg-type]

    def carry(self, sender: int, to: int, frame: bytes) -> None:
        """Bring a frame."""
        self.frames += 1
        self._due[to] = None
        parts = decode_frame(frame)
        self._outboxes[to].record_idle(sender, is_idle=bool(parts.idle))
        for message in parts.messages:
            self._deliver(sender, message)

    def put(self, number: int) -> None:
        """Write a key, and let members turn until nobody has anything to do."""
        outcomes: list[Any] = []
        self.now_ms += 1
        self.leader.propose(Proposal(Put(b"key", b"%d" % number), outcomes.append))
        self._due = {self.leader.status.id: None}
        while self._due:
            member = next(iter(self._due))
            del self._due[member]
            self._turn(member)
        assert len(outcomes) == 1

    def _turn(self, member: int) -> None:
        self.turns += 1
        replica, outbox = self.by_id[member], self._outboxes[member]
        replica.set_time(self.now_ms, 0)
        while True:
            effects = replica.turn()
            for message in effects.messages:
                outbox.add(message)
            assert outbox.flush(self.now_ms, is_idle=not replica.is_leader) == []
            for append in effects.appends:
                replica.sequencer.persisted(append)
            while replica.apply():
                pass
            if not replica.has_work:
                return


class _Link:
    def __init__(self, group: Framed, member: int) -> None:
        self._group, self._member = group, member

    def send(self, to: int, frame: bytes) -> bool:
        self._group.carry(self._member, to, frame)
        return True


def _commit(to: int, index: int, *entries: Entry) -> Message:
    return Message(MessageType.MSG_APP, to, 1, 1, 1, index, list(entries), index)


def _flushed_commits(outbox: Outbox, network: Any, clock_ms: int) -> list[tuple[int, int]]:
    """Flush; give whom messages of Raft went to, and the commit index that each tells."""
    network.sent.clear()
    outbox.flush(clock_ms)
    return [(to, each.commit) for to, frame in network.sent for each in frame.messages]


def test_consecutive_writes_cost_one_round_trip_per_follower():
    """A follower learns of a commit along with the next entries, in the same turn."""
    group = Framed()
    group.put(0)
    group.put(1)
    group.frames = group.turns = 0
    for number in range(2, 12):
        group.put(number)
    assert group.frames == 10 * 4
    assert group.turns == 10 * 4  # Two of the leader, one of each follower.
    last = group.leader.machine.index
    assert [each.machine.index for each in group.by_id.values()] == [last, last - 1, last - 1]


def test_an_isolated_commit_is_sent_at_once():
    """The commit of a write with no others shortly before it is sent without delay."""
    one = One()
    one.outbox.record_idle(2, is_idle=True)
    one.outbox.add(_commit(2, 5, Entry(1, 6)))
    one.outbox.flush(BUSY_MS * 10)
    one.outbox.add(_commit(2, 6))
    assert _flushed_commits(one.outbox, one.network, BUSY_MS * 10) == [(2, 6)]


def _busy() -> One:
    """Give a member that has just sent entries twice, and whose followers are idle."""
    one = One()
    for member in (2, 3):
        one.outbox.record_idle(member, is_idle=True)
    for index in (5, 6):
        one.outbox.add(_commit(2, index, Entry(1, index + 1)))
        one.outbox.flush(1000 + index)
    return one


def test_a_commit_is_piggybacked_on_the_next_frame():
    """The commit is neither sent twice nor left behind."""
    one = _busy()
    one.outbox.add(_commit(2, 7))
    one.outbox.add(_commit(3, 7))
    assert _flushed_commits(one.outbox, one.network, 1007) == []
    one.outbox.add(Message(MessageType.MSG_HEARTBEAT, 2, 1, 1, commit=7))
    assert _flushed_commits(one.outbox, one.network, 1008) == [(2, 7), (2, 7)]
    one.outbox.add(_commit(3, 7, Entry(1, 8)))
    assert _flushed_commits(one.outbox, one.network, 1009) == [(3, 7)]
    assert one.outbox.commits == {}


def test_a_follower_with_waiting_callers_gets_commits_at_once():
    """Commits are held back only while the follower's last frame says that it is idle."""
    one = _busy()
    one.outbox.add(_commit(2, 7))
    one.outbox.add(_commit(3, 7))
    one.peers.take(2, PeerFrame())
    assert _flushed_commits(one.outbox, one.network, 1007) == [(2, 7)]
    one.outbox.add(_commit(2, 8))
    assert _flushed_commits(one.outbox, one.network, 1008) == [(2, 8)]
    one.peers.take(2, PeerFrame(idle=[True]))
    one.outbox.add(_commit(2, 9))
    assert _flushed_commits(one.outbox, one.network, 1009) == []


def test_a_follower_of_an_older_release_gets_commits_at_once():
    """A follower whose frames lack the field ``idle`` may have waiting callers."""
    one = _busy()
    fields = msgspec.msgpack.decode(encode_frame(PeerFrame()))
    older_fields = fields[: PeerFrame.__struct_fields__.index("idle")]
    one.peers.received(2, msgspec.msgpack.encode(older_fields))
    one.outbox.add(_commit(2, 7))
    assert _flushed_commits(one.outbox, one.network, 1007) == [(2, 7)]


async def test_the_last_commit_is_sent_without_another_write():
    """A commit that no later entries have carried is sent on its own."""
    one = _busy()
    one.peers.send([_commit(2, 7), _commit(3, 7)])
    one.network.sent.clear()
    assert set(one.outbox.commits) == {2, 3}
    async with asyncio.timeout(60):
        while not one.turns:  # noqa: ASYNC110 - a turn is asked for by a call
            await asyncio.sleep(0)
    one.peers.send([])
    assert [to for to, _ in one.network.sent] == [2, 3]
    assert one.outbox.commits == {}


def test_only_the_last_of_consecutive_acknowledgments_is_sent():
    """A backlog of acknowledgments becomes one message, but no rejection is dropped."""
    one = One()
    rejection = Message(MessageType.MSG_APP_RESP, 2, term=3, reject=True)
    appends = [Message(MessageType.MSG_APP_RESP, 2, term=3, index=index) for index in range(100)]
    beats = [
        Message(MessageType.MSG_HEARTBEAT_RESP, 2, term=3, context=b"%d" % n) for n in range(9)
    ]
    for message in (rejection, *appends, *beats):
        one.outbox.add(message)
    assert one.outbox.frames[2].messages == [rejection, appends[-1], beats[-1]]
