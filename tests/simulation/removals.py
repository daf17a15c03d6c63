"""Leaders that remove or demote themselves, are cut off, and are asked to read all the same.

Consensus cores alone: a whole member notices its removal within a moment, and seeds would hardly
ever hit it. Whatever is answered must be at least as new as what was committed before the question.
"""

from __future__ import annotations

import random

from coordinator.raft import ProposalDropped
from coordinator.wire.raft import ConfChange, ConfChangeType
from tests.raft.group import ELECTION_TICK, Group, group_of

STEPS = 120
WAYS = (
    ConfChangeType.REMOVE_NODE,
    ConfChangeType.REMOVE_NODE,
    ConfChangeType.ADD_LEARNER_NODE,
    ConfChangeType.ADD_NODE,
)


class Removals:
    """One seed.

    Attributes:
        broken: Reads that were older than they had to be.
        answered: How many reads were answered.
    """

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.group: Group = group_of(
            self.rng.choice((2, 3)),
            rng=self.rng,
            pre_vote=self.rng.random() < 0.5,
            # Without it a leader leads on where nobody hears it: reads must not depend on it.
            check_quorum=self.rng.random() < 0.5,
        )
        self.broken: list[str] = []
        self.answered = 0
        self._asked: dict[bytes, tuple[int, int]] = {}
        """Who was asked, and what had been committed by then."""

    def play(self) -> list[str]:
        """Let it all happen; gives what was broken."""
        self.group.elect(1)
        for step in range(STEPS):
            kind = self.rng.random()
            if kind < 0.1:
                self._change()
            elif kind < 0.2:
                self.group.isolated = [self.rng.choice(self.group.leaders() or [1])]
            elif kind < 0.25:
                self.group.isolated = []
            elif kind < 0.35:
                self.rng.choice([*self.group.members.values()]).node.campaign()
                self.group.settle()
            elif kind < 0.5:
                self.group.tick(self.rng.choice((1, 2, ELECTION_TICK)))
            elif kind < 0.7:
                self._write(b"%d" % step)
            else:
                self._read(b"read %d" % step)
            self._look()
        return self.broken

    def _change(self) -> None:
        """Change the members, the leader itself most of all."""
        for leader in self.group.leaders():
            whom = leader if self.rng.random() < 0.6 else self.rng.choice([*self.group.members])
            node = self.group[leader].node
            voters = node.raft.tracker.config.voters
            way = self.rng.choice(WAYS)
            if way != ConfChangeType.ADD_NODE and len(voters) == 1:
                continue  # The last one stays.
            try:
                node.propose_conf_change(ConfChange(way, whom))
            except ProposalDropped:
                continue
            self.group.settle()

    def _write(self, payload: bytes) -> None:
        for leader in self.group.leaders():
            try:
                self.group[leader].node.propose([payload])
            except ProposalDropped:
                continue
        self.group.settle()

    def _read(self, context: bytes) -> None:
        committed = max(member.node.committed for member in self.group.members.values())
        for leader in self.group.leaders():
            question = b"%d: %s" % (leader, context)
            self._asked[question] = leader, committed
            self.group[leader].node.read_index(question)
        self.group.settle()

    def _look(self) -> None:
        for question, (leader, committed) in list(self._asked.items()):
            index = self.group[leader].reads.get(question)
            if index is None:
                continue
            del self._asked[question]
            self.answered += 1
            if index < committed:
                self.broken.append(f"{leader} reads at {index} what is committed up to {committed}")
