"""A single-member leader's fast path: one step where the general path takes several."""

import random
from collections import deque

import pytest

from coordinator.raft import LOCAL_APPEND, RawNode, StateType, hard_state_of
from coordinator.wire.raft import ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType
from tests.raft.group import config_of, storage_of


class LoneMember:
    """The only voter, and its storage, which takes its time.

    Args:
        directly: Whether it uses the short way where it may.
    """

    def __init__(self, *, directly: bool) -> None:
        self.storage = storage_of((1,))
        self.raw = RawNode(config_of(1, self.storage, async_storage_writes=True))
        self.directly = directly
        self.appends: deque[Message | list[Entry]] = deque()
        self.applies: deque[Message | list[Entry]] = deque()
        self.applied: list[bytes] = []
        self.short_ways = 0
        self.raw.campaign()
        self.settle()

    def propose(self, payloads: list[bytes]) -> None:
        """Propose commands in the shortest way there is."""
        entries = self.raw.append_alone(payloads) if self.directly else []
        if entries:
            self.appends.append(entries)
            self.short_ways += 1
        else:
            self.raw.propose(payloads)

    def gather(self) -> None:
        """Take the work there is; messages to others get lost."""
        while self.raw.has_ready():
            for message in self.raw.ready().messages:
                if message.to == LOCAL_APPEND:
                    self.appends.append(message)
                elif message.type == MessageType.MSG_STORAGE_APPLY:
                    self.applies.append(message)

    def store(self) -> None:
        """Make the oldest of what is to be stored durable."""
        if not self.appends:
            return
        work = self.appends.popleft()
        if isinstance(work, list):
            self.storage.append(work)
            if self.raw.commit_alone(work):
                self.applies.append(work)
            return
        self.storage.append(work.entries)
        if (state := hard_state_of(work)) is not None:
            self.storage.set_hard_state(state)
        for response in work.responses:
            if response.to == self.raw.id:
                self.raw.step(response)

    def apply(self) -> None:
        """Apply the oldest of what is to be applied."""
        if not self.applies:
            return
        work = self.applies.popleft()
        entries = work if isinstance(work, list) else work.entries
        for entry in entries:
            if entry.type == EntryType.CONF_CHANGE:
                self.raw.apply_conf_change(ConfChange(ConfChangeType.ADD_LEARNER_NODE, 2))
            elif entry.data:
                self.applied.append(entry.data)
        if isinstance(work, list):
            self.raw.applied_alone(work[-1].index)
        else:
            for response in work.responses:
                self.raw.step(response)

    def stand_again(self) -> None:
        """Give up leadership, and win it again in the next term."""
        self.raw.resign()
        self.raw.campaign()
        self.gather()
        while self.raw.raft.state != StateType.LEADER:
            self.store()
            self.gather()

    def settle(self) -> None:
        """Do all work that is left."""
        self.gather()
        while self.appends or self.applies:
            self.store()
            self.gather()
            self.apply()


@pytest.mark.parametrize("seed", range(60))
def test_fast_and_general_path_lead_to_the_same_state(seed: int) -> None:
    """Under any interleaving, each command is applied once, in order, as on the general path."""
    rng = random.Random(seed)
    short, general = members = [LoneMember(directly=True), LoneMember(directly=False)]
    proposed: list[bytes] = []
    for step in range(rng.randrange(5, 60)):
        what = rng.choices(
            ("propose", "gather", "store", "apply", "settle", "tick", "stand", "learner"),
            (8, 4, 4, 4, 6, 1, 0.5, 0.1),
        )[0]
        payloads = [b"%d.%d" % (step, number) for number in range(rng.choice((1, 1, 3)))]
        if what == "propose":
            proposed += payloads
        for member in members:
            match what:
                case "propose":
                    member.propose(payloads)
                case "tick":
                    member.raw.tick()
                case "stand":
                    member.stand_again()
                case "learner":
                    member.raw.propose_conf_change(ConfChange(ConfChangeType.ADD_LEARNER_NODE, 2))
                case _:
                    getattr(member, what)()
    for member in members:
        member.settle()
        log = member.raw.raft.log
        assert member.applied == proposed
        assert log.committed == log.applied == log.last_index == member.storage.last_index()
        assert not log.unstable.entries
    assert short.raw.basic_status() == general.raw.basic_status()
    assert str(short.raw.progress[1]) == str(general.raw.progress[1])
    assert not general.short_ways


def test_a_lone_command_takes_the_fast_path() -> None:
    """A lone command is committed when it is stored, without a further Ready."""
    member = LoneMember(directly=True)
    for number in range(3):
        member.propose([b"%d" % number])
        assert not member.raw.has_ready()
        member.store()
        assert not member.raw.has_ready()
        member.apply()
        assert not member.raw.has_ready()
    assert (member.short_ways, member.applied) == (3, [b"0", b"1", b"2"])
