"""Runs that are drawn from a seed: phases of faults, and then a recovery that must succeed."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence

from tests.raft.checker.adapter import Limits, Start
from tests.raft.checker.group import Group
from tests.raft.checker.member import Event, Member
from tests.raft.checker.model import ADD_LEARNER, ADD_VOTER, REMOVE, Change
from tests.raft.checker.recovery import recover

PHASES = 12
ROUNDS_PER_PHASE = (3, 14)
ACTIONS = {
    "propose": 6.0,
    "read": 4.0,
    "change": 3.0,
    "election": 1.0,
    "takeover": 1.5,
    "burst": 1.5,
    "restart": 0.7,
    "trim": 1.5,
    "save": 0.5,
    "transfer": 0.5,
    "hint": 0.7,
    "bar": 0.1,
}
"""The weight of each action. A run scales each weight, so that runs differ in kind."""


class RandomRun:
    """One run. Each member draws one of the given cores whenever it starts."""

    def __init__(self, seed: int, starts: Sequence[Start]) -> None:
        self._draw = draw = random.Random(seed)
        self._starts = starts
        voters = draw.choice((1, 2, 3, 3, 3, 3, 4, 5, 5))
        learners = draw.choice((0, 0, 1))
        self._ids = ids = range(1, voters + learners + draw.choice((1, 2, 3)))
        limits = Limits(
            election_ticks=draw.choice((5, 10)),
            message_bytes=draw.choice((1, 40, 1 << 20)),
            inflight_messages=draw.choice((1, 3, 256)),
            uncommitted_bytes=draw.choice((60, 64 << 20, 64 << 20)),
        )
        first = draw.randrange(len(starts))
        self.group = Group(
            {each: starts[(first + each) % len(starts)] for each in ids},
            tuple(ids[:voters]),
            tuple(ids[voters : voters + learners]),
            limits=limits,
            draw=random.Random(draw.getrandbits(64)),
        )
        self._weights = [weight * draw.choice((0, 1, 1, 3)) + 0.01 for weight in ACTIONS.values()]
        self._loss = draw.choice((0, 0.02, 0.1))
        self._repeats = draw.choice((0, 0.03, 0.1))
        self._delays = draw.choice((0, 0.1, 0.3))
        self._batching = draw.choice((0, 0.3, 0.7))
        self._busy: set[int] = set()
        """The members that have had input since their last turn."""
        self._late: list[Event] = []
        """Messages that were cut off or repeated, and may still arrive in a later phase."""

    def run(self) -> Counter[str]:
        """Return how often things of interest happened.

        Raises:
            Violation: A check failed. The group's trace leads to it.
        """
        for _ in range(PHASES):
            self._phase()
        group, history = self.group, self.group.history
        counts = Counter(
            elections=len(history.leaders),
            commits=len(history.chosen),
            changes=sum(record.is_change for record, _ in history.chosen.values()),
            reads=len(history.answered),
            restarts=sum(each.action == "restart" for each in group.trace),
            snapshots=sum(each.action == "receive_snapshot" for each in group.trace),
        )
        self._release_late(0.3)
        for event in self._late:
            group.lose(event)
        recover(group)
        counts["events"] = len(group.trace)
        return counts

    def _phase(self) -> None:
        draw, group, ids = self._draw, self.group, self._ids
        cuts = self._draw_cuts()
        disk_speed = {each: draw.choice((1, 1, 1, 0.9, 0.4, 0.05)) for each in ids}
        apply_speed = {each: draw.choice((1, 1, 1, 0.9, 0.4, 0.05)) for each in ids}
        tick_chance = draw.choice((0.05, 0.2, 0.6))
        self._release_late(draw.choice((0, 0.1, 0.6)))
        leader = group.leader()
        reachable = [each for each in ids if (leader, each) not in cuts]
        if not leader or (len(reachable) < len(ids) and draw.random() < 0.7):
            self._election()
        for _ in range(draw.randint(*ROUNDS_PER_PHASE)):
            for action in draw.choices(list(ACTIONS), self._weights, k=draw.choice((0, 1, 1, 2))):
                getattr(self, f"_{action}")()
            self._deliver(cuts)
            for each, member in group.members.items():
                if draw.random() < tick_chance:
                    self._run(Event(each, "tick"))
                while member.writes and draw.random() < disk_speed[each]:
                    self._run(Event(each, "sync"))
                while member.batches and draw.random() < apply_speed[each]:
                    group.do(each, "apply", draw.choice((None, None, 1)))
            while self._busy:
                group.do(self._busy.pop(), "turn")

    def _draw_cuts(self) -> set[tuple[int, int]]:
        draw, ids = self._draw, self._ids
        links = [(a, b) for a in ids for b in ids if a != b]
        kind = draw.choice(("none", "none", "leader", "sides", "links"))
        if kind == "none":
            return set()
        if kind == "links":
            return {link for link in links if draw.random() < 0.25}
        side = {self.group.leader()} if kind == "leader" else set()
        side.update(each for each in ids if draw.random() < (0.2 if side else 0.4))
        return {(a, b) for a, b in links if (a in side) != (b in side)}

    def _release_late(self, share: float) -> None:
        late, self._late = self._late, []
        for event in late:
            (self.group.network if self._draw.random() < share else self._late).append(event)

    def _run(self, event: Event) -> None:
        turn = self._draw.random() >= self._batching
        self.group.run(event, turn=turn)
        (self._busy.discard if turn else self._busy.add)(event.member)

    def _deliver(self, cuts: set[tuple[int, int]]) -> None:
        draw, group = self._draw, self.group
        events, group.network = group.network, []
        if self._delays:
            draw.shuffle(events)
        for event in events:
            if (event.sender, event.member) in cuts:
                self._late.append(event)
            elif draw.random() < self._delays:
                group.network.append(event)
            elif draw.random() < self._loss:
                group.lose(event)
            else:
                if event.action == "receive" and draw.random() < self._repeats:
                    draw.choice((self._late, group.network)).append(event)
                if event.action == "receive_snapshot" and draw.random() < 0.5:
                    # The engine streams the state that it has by then.
                    state = max(event.arguments[1], group.members[event.sender].state)
                    event = event._replace(arguments=(event.arguments[0], state))
                self._run(event)

    # Actions.

    def _anyone(self) -> int:
        return self._draw.choice(self._ids)

    def _a_leader(self) -> Member:
        """Return a member that believes that it leads, if there is one."""
        members = list(self.group.members.values())
        return self._draw.choice([each for each in members if each.status.is_leader] or members)

    def _propose(self) -> None:
        self.group.propose(self._a_leader().id, self._draw.choice((1, 1, 3)))

    def _read(self) -> None:
        history = self.group.history
        waiting = [each for each in list(history.reads)[-4:] if each not in history.answered]
        if waiting and self._draw.random() < 0.2:
            identifier = self._draw.choice(waiting)
            self._run(Event(int(identifier.partition(b":")[0]), "read", (identifier,)))
        else:
            self.group.read(self._draw.choice((self._anyone(), self._a_leader().id)))

    def _change(self) -> None:
        draw, leader = self._draw, self._a_leader()
        kinds = (ADD_VOTER, ADD_VOTER, ADD_LEARNER, REMOVE)
        changes = [Change(draw.choice(kinds), self._anyone(), draw.random() < 0.9) for _ in "ab"]
        change = next(filter(leader.state.accepts, changes), changes[0])
        self._run(Event(leader.id, "change", (change,)))

    def _election(self) -> None:
        for each in self._ids:
            if self._draw.random() < 0.8:
                self._run(Event(each, "suspect_leader"))
        for _ in range(self._draw.choice((1, 2, 2))):
            self._run(Event(self._anyone(), "campaign"))

    def _takeover(self) -> None:
        """Elect a member at once, so that short runs have many terms and logs that diverge."""
        draw, group = self._draw, self.group
        voters = self._a_leader().state.voters or tuple(self._ids)
        candidate, *others = draw.sample(voters, len(voters) // 2 + 1)
        group.elect(candidate, *others, applies=draw.random() < 0.7)
        if draw.random() < 0.5:
            group.propose(candidate, draw.choice((1, 3)))
        if draw.random() < 0.5:
            self._late += group.take(lambda each: each.sender == candidate)

    def _burst(self) -> None:
        """Let a leader and some others run until they are idle, while the rest stand still."""
        leader = self._a_leader().id
        others = [each for each in self._ids if self._draw.random() < 0.6]
        self.group.do(leader, "tick")
        self.group.settle(leader, *others, applies=self._draw.random() < 0.7)

    def _restart(self) -> None:
        member = self._draw.choice((self._anyone(), self._anyone(), self._a_leader().id))
        self.group.do(member, "restart", self._draw.choice(self._starts))
        if self._draw.random() < 0.5:
            self.group.do(member, "campaign")

    def _trim(self) -> None:
        member = self._draw.choice((self._anyone(), self._a_leader().id))
        self.group.do(member, "trim", self._draw.choice((0, 0, 2)))

    def _save(self) -> None:
        self.group.do(self._anyone(), "save")

    def _transfer(self) -> None:
        member = self._draw.choice((self._anyone(), self._a_leader().id))
        self._run(Event(member, "transfer", (self._anyone(),)))

    def _hint(self) -> None:
        self._run(Event(self._a_leader().id, "unreachable", (self._anyone(),)))

    def _bar(self) -> None:
        member, is_barred = self._anyone(), self._draw.random() < 0.5
        self._run(Event(member, "bar", (is_barred,)))
        if is_barred:
            self._run(Event(member, "resign"))
