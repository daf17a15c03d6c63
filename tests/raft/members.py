"""Cores whose disks, messages and timers a test controls step by step."""

from __future__ import annotations

import random
from collections import deque
from functools import partial
from typing import Any

from coordinator.engines.raft.boot import draw_between
from coordinator.raft import Log, RaftCore
from coordinator.state.machine import membership
from coordinator.wire.raft import (
    ConfChangeSingle,
    ConfChangeV2,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    decode_conf_change,
    encode_conf_change,
)

TIMEOUT = 10
APPEND, ANSWER = MessageType.MSG_APP, MessageType.MSG_APP_RESP
HEARTBEAT, HEARTBEAT_ANSWER = MessageType.MSG_HEARTBEAT, MessageType.MSG_HEARTBEAT_RESP
POLL, POLL_ANSWER = MessageType.MSG_PRE_VOTE, MessageType.MSG_PRE_VOTE_RESP
VOTE, VOTE_ANSWER = MessageType.MSG_VOTE, MessageType.MSG_VOTE_RESP
READ, READ_ANSWER = MessageType.MSG_READ_INDEX, MessageType.MSG_READ_INDEX_RESP
SNAPSHOT, TIMEOUT_NOW = MessageType.MSG_SNAP, MessageType.MSG_TIMEOUT_NOW


def entries(first, *terms):
    """Return entries with these terms, from an index on."""
    return [Entry(term, index, data=b"x") for index, term in enumerate(terms, first)]


def change(kind, member):
    """Return the payload of a membership change."""
    return encode_conf_change(ConfChangeV2(changes=(ConfChangeSingle(kind, member),)))


def change_entry(term, index, kind, member):
    return Entry(term, index, EntryType.CONF_CHANGE_V2, change(kind, member))


def snapshot(index, term, voters=(1, 2, 3)):
    return Snapshot(b"", SnapshotMetadata(ConfState(voters), index, term))


def kinds(messages):
    return [message.type for message in messages]


class Member:
    """A core whose log begins after index 1 of term 1, as that of a new cluster does.

    Attributes:
        is_disk_stalled: Whether writes stay in `writes` until `sync` is called.
        is_applying: Whether committed entries are applied at once.
        timer_ms: The delay of the timer that is running.
    """

    def __init__(self, id, voters=(1, 2, 3), learners=(), *, stored=(), term=1, vote=0, seed=0):
        self.log = Log(1, 1, list(stored), committed=1, applied=1)
        self.core = RaftCore(
            id,
            self.log,
            HardState(term, vote),
            ConfState(tuple(voters), tuple(learners)),
            timeout_ticks=TIMEOUT,
            random=partial(draw_between, random.Random(100 * seed + id)),
        )
        self.is_disk_stalled = False
        self.is_applying = True
        self.writes: deque[Any] = deque()
        self.unapplied: deque[Entry] = deque()
        self.applied = []
        self.reads = []
        self.timer_ms: Any = None

    @property
    def terms(self):
        """The terms of the entries in the log."""
        return [entry.term for entry in self.log.entries_after(self.log.base_index)]

    def run(self):
        """Act on the core's output until there is none; return the messages."""
        messages = []
        while self.core.has_output:
            output = self.core.take_output()
            messages += output.messages
            self.reads += output.reads
            self.unapplied += output.committed
            if output.timer_ms is not None:
                self.timer_ms = output.timer_ms
            if output.append is not None:
                self.writes.append(output.append)
            while self.writes and not self.is_disk_stalled:
                self.core.persisted(self.writes.popleft())
            if self.is_applying:
                self.apply()
        return messages

    def apply(self):
        while self.unapplied:
            entry = self.unapplied.popleft()
            if entry.type:
                [single] = decode_conf_change(entry.data).changes
                self.core.configure(
                    membership.changed(self.core.configuration, single), entry.index
                )
            self.core.mark_applied(entry.index)
            self.applied.append(entry)

    def receive(self, kind, sender, term, **fields):
        """Deliver one message; return the messages that result."""
        return self.deliver(Message(kind, self.core.id, sender, term, **fields))

    def deliver(self, message):
        if message.type is not SNAPSHOT:
            self.core.receive(message)
        elif self.core.receive_snapshot(message):
            self.unapplied.clear()
        return self.run()

    def sync(self):
        """Finish the oldest write of a stalled disk; return the messages that result."""
        self.core.persisted(self.writes.popleft())
        return self.run()

    def tick(self, count=1):
        messages = []
        for _ in range(count):
            self.core.tick()
            messages += self.run()
        return messages

    def fire_timer(self):
        assert self.timer_ms is not None, "no timer is running"
        self.timer_ms = None
        self.core.fire_timer()
        return self.run()

    def stand(self):
        """Become a candidate, with the pre-votes of all voters; return the last messages."""
        term = self.core.term + 1
        self.core.campaign()
        self.run()
        for voter in self.core.configuration.voters:
            self.core.receive(Message(POLL_ANSWER, self.core.id, voter, term))
        return self.run()


class Group:
    """Members with the ids from 1 on. Member 1 is elected, unless ``elects`` is False.

    Attributes:
        down: Members that neither send nor receive.
        loses: Decides whether a message is lost.
        sent: Every message that was sent, lost or not.
    """

    def __init__(self, voters=3, learners=0, *, elects=True, seed=0):
        ids = range(1, voters + learners + 1)
        self.members = {id: Member(id, ids[:voters], ids[voters:], seed=seed) for id in ids}
        self.down = set()
        self.loses = lambda message: False
        self.sent = []
        if elects:
            self.elect(1)

    def __getitem__(self, id):
        return self.members[id]

    def elect(self, id):
        """Make a member the leader, as if all had learned that the former one died."""
        for member in self.members.values():
            member.core.report_death(member.core.lead)
        self[id].core.campaign()
        self.settle()
        assert self[id].core.is_leader
        self.sent.clear()
        for member in self.members.values():
            member.timer_ms = None

    def settle(self, messages=()):
        """Deliver messages until none is left. An exchange that does not end fails the test."""
        queue = deque(messages)
        for member in self.members.values():
            queue += member.run()
        for _ in range(5000):
            if not queue:
                return
            message = queue.popleft()
            self.sent.append(message)
            is_cut = {message.to, message.from_} & self.down or message.to not in self.members
            if not is_cut and not self.loses(message):
                queue += self[message.to].deliver(message)
        raise AssertionError(f"the members keep sending, for example {queue[0]}")

    def propose(self, *payloads, at=1):
        index = self[at].core.propose(list(payloads or [b"x"]))
        self.settle()
        return index

    def tick(self, count=1):
        """Let time pass. Timers fire within the tick in which they were set, shortest first."""
        for _ in range(count):
            for member in self.members.values():
                member.core.tick()
            self.settle()
            timed = [each for each in self.members.values() if each.timer_ms is not None]
            for member in sorted(timed, key=lambda each: each.timer_ms):
                self.settle(member.fire_timer())

    def to(self, member, kind):
        """Return the messages of one type that were sent to a member."""
        return [each for each in self.sent if (each.to, each.type) == (member, kind)]

    @property
    def leaders(self):
        return [id for id, member in self.members.items() if member.core.is_leader]
