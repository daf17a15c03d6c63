"""Visits every state that a small group can reach within stated bounds.

Messages, writes and batches wait in one queue, and by default happen in that order. At every
point, the search may instead spend one unit of its budget: on an action of a client or a timer, on
a crash, or on delaying, repeating or losing what is next. A delayed event may happen at any later
point, or never. Without a limit on delays, all orders of all events are searched.
"""

from __future__ import annotations

import gc
import random
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.raft.checker.adapter import Limits, Start
from tests.raft.checker.copying import clone, fingerprint
from tests.raft.checker.group import Group
from tests.raft.checker.history import Fact, History
from tests.raft.checker.member import Event, Member
from tests.raft.checker.model import Change, Violation


class _NoRandomness(random.Random):
    def random(self) -> float:
        return 0.5


def _nothing(group: Group) -> None:
    pass


@dataclass(frozen=True)
class Bounds:
    """A starting point, and what may happen from there.

    Attributes:
        budget: How often each of these may happen, at any member to which it applies: ``election``,
            ``tick`` (at a leader), ``propose``, ``change``, ``read``, ``transfer``, ``trim``,
            ``restart``, ``isolate`` (all messages from and to a member are lost from then on),
            ``delay`` and ``repeat``.
        total: A limit on the sum of these.
        is_unordered: Whether every event may be delayed, at no cost.
        changes: The membership changes that may be proposed.
        prepare: Leads to the starting point.
    """

    voters: tuple[int, ...]
    budget: Mapping[str, int]
    total: int = 99
    is_unordered: bool = False
    learners: tuple[int, ...] = ()
    joiners: tuple[int, ...] = ()
    changes: tuple[Change, ...] = ()
    prepare: Callable[[Group], None] = _nothing
    limits: Limits = field(default_factory=Limits)


class _Node(NamedTuple):
    """A state of the group. Members, events and histories are numbered, to compare it quickly."""

    members: tuple[int, ...]
    history: int
    queue: tuple[int, ...]
    delayed: tuple[int, ...]
    isolated: frozenset[int]
    budget: tuple[int, ...]


class _Step(NamedTuple):
    """What one event does to one state of a member."""

    member: int
    sent: tuple[int, ...]
    facts: list[Fact]
    needs_disks: bool


_Move = tuple[_Node, tuple[int, ...]]
"""A node with its budget and queues updated, and the events to run on it."""


class Search:
    """One breadth-first search. The members get the given cores in turn.

    Attributes:
        trace: After a violation, the shortest sequence of events that leads to it.
    """

    def __init__(self, bounds: Bounds, starts: Sequence[Start]) -> None:
        self._bounds = bounds
        self._ids = ids = bounds.voters + bounds.learners + bounds.joiners
        self._group = Group(
            {each: starts[position % len(starts)] for position, each in enumerate(ids)},
            bounds.voters,
            bounds.learners,
            limits=bounds.limits,
            draw=_NoRandomness(),
        )
        self.trace = self._group.trace
        self._spendable = sum(bounds.budget.values())
        self._members: list[Member] = []
        self._histories: list[History] = []
        self._events: list[Event] = []
        self._numbers: dict[Hashable, int] = {}
        self._steps: dict[tuple[int, int], _Step] = {}
        self._recorded: dict[Hashable, int] = {}
        self._choices: dict[Hashable, list[tuple[int, ...]]] = {}
        self._local = {
            each: (self._event(Event(each, "sync")), self._event(Event(each, "apply")))
            for each in ids
        }

    def run(self) -> int:
        """Return the number of distinct states.

        Raises:
            Violation: A check failed.
        """
        gc.disable()  # The search only accumulates, so collections would only cost time.
        try:
            return self._search()
        finally:
            gc.enable()

    def _search(self) -> int:
        group = self._group
        self._bounds.prepare(group)
        members = tuple(self._member(group.members[each]) for each in self._ids)
        budget = tuple(self._bounds.budget.values())
        first = _Node(members, self._history(group.history), (), (), frozenset(), budget)
        first = self._enqueue(first, [self._event(each) for each in group.network], self._ids)
        parents: dict[_Node, tuple[_Node, tuple[int, ...]] | None] = {first: None}
        nodes = [first]
        for node in nodes:
            for following, events in self._moves(node):
                try:
                    for event in events:
                        following = self._run(following, event)
                except Violation:
                    path = [events]
                    while (parent := parents[node]) is not None:
                        node, earlier = parent
                        path.append(earlier)
                    self.trace += [self._events[each] for part in path[::-1] for each in part]
                    raise
                if following not in parents:
                    parents[following] = (node, events)
                    nodes.append(following)
        return len(nodes)

    # Numbering.

    def _number(self, key: Hashable, value: object, values: list) -> int:
        number = self._numbers.setdefault((id(values), key), len(values))
        if number == len(values):
            values.append(value)
        return number

    def _member(self, member: Member) -> int:
        return self._number(fingerprint(member), member, self._members)

    def _history(self, history: History) -> int:
        return self._number(history.key(), history, self._histories)

    def _event(self, event: Event) -> int:
        return self._number(event, event, self._events)

    # Moves.

    def _moves(self, node: _Node) -> Iterator[_Move]:
        members, history, queue, delayed, isolated, budget = node
        if queue:
            yield _Node(members, history, queue[1:], delayed, isolated, budget), queue[:1]
        for position, event in enumerate(delayed):
            others = delayed[:position] + delayed[position + 1 :]
            yield _Node(members, history, queue, others, isolated, budget), (event,)
        if self._spendable - sum(budget) >= self._bounds.total:
            return
        for position, action in enumerate(self._bounds.budget):
            if left := budget[position]:
                spent = (*budget[:position], left - 1, *budget[position + 1 :])
                yield from self._spend(_Node(*node[:5], spent), action, left)

    def _spend(self, node: _Node, action: str, left: int) -> Iterator[_Move]:
        if action in ("delay", "repeat"):
            head = node.queue[:1]
            if head and (action == "delay" or self._events[head[0]].action == "receive"):
                delayed = tuple(sorted({*node.delayed, *head}))
                node = node._replace(queue=node.queue[1:], delayed=delayed)
                yield node, head if action == "repeat" else ()
        elif action == "isolate":
            for each in self._ids:
                if each not in node.isolated:
                    yield node._replace(isolated=node.isolated | {each}), ()
        else:
            for number in node.members:
                key = (number, action, left)
                if key not in self._choices:
                    choices = self._actions(self._members[number], action, left)
                    self._choices[key] = [tuple(map(self._event, each)) for each in choices]
                for events in self._choices[key]:
                    yield node, events

    def _actions(self, member: Member, action: str, left: int) -> list[list[Event]]:
        own, status = member.id, member.status
        others = [each for each in self._ids if each != own]
        if action == "election" and own in status.voters and not status.is_leader:
            # Everyone has lost patience with the leader, and this member's timer fires first.
            return [[*(Event(each, "suspect_leader") for each in others), Event(own, "campaign")]]
        if action == "restart":
            return [[Event(own, "restart")], [Event(own, "save"), Event(own, "restart")]]
        if action == "read" and status.leader:
            return [[Event(own, "read", (b"%d" % left,))]]
        if action == "trim" and member.state.applied > member.log.base:
            return [[Event(own, "trim")]]
        if not status.is_leader:
            return []
        at_leader: dict[str, list[tuple[object, ...]]] = {
            "tick": [()],
            "propose": [((b"%d" % left,),)],
            "change": [(each,) for each in self._bounds.changes],
            "transfer": [(each,) for each in others],
        }
        return [[Event(own, action, arguments)] for arguments in at_leader.get(action, [])]

    # Running an event.

    def _run(self, node: _Node, number: int) -> _Node:
        event = self._events[number]
        if event.sender and not node.isolated.isdisjoint((event.member, event.sender)):
            return node
        position = self._ids.index(event.member)
        key = (node.members[position], number)
        step = self._steps.get(key)
        if step is None:
            step = self._steps[key] = self._step(self._members[key[0]], event)
        members = (*node.members[:position], step.member, *node.members[position + 1 :])
        history = self._record(node.history, key, step, members) if step.facts else node.history
        return self._enqueue(_Node(members, history, *node[2:]), step.sent, (event.member,))

    def _step(self, member: Member, event: Event) -> _Step:
        member = clone(member)
        sent, facts = member.handle(event)
        numbers = tuple(self._event(each) for each in sent if each.member in self._ids)
        needs_disks = any(each.name == "committed" for each in facts)
        return _Step(self._member(member), numbers, facts, needs_disks)

    def _record(self, history: int, cause: Hashable, step: _Step, members: tuple[int, ...]) -> int:
        key = (history, cause, members if step.needs_disks else None)
        if key not in self._recorded:
            following = self._histories[history].copy()
            disks = {self._members[each].id: self._members[each].disk for each in members}
            following.record(step.facts, disks)
            self._recorded[key] = self._history(following)
        return self._recorded[key]

    def _enqueue(self, node: _Node, sent: Sequence[int], changed: tuple[int, ...]) -> _Node:
        """Add messages, and keep one event waiting for each disk and state machine with work."""
        members, history, queue, delayed, isolated, budget = node
        new = list(sent)
        for each in changed:
            member = self._members[members[self._ids.index(each)]]
            for event, work in zip(self._local[each], (member.writes, member.batches), strict=True):
                is_waiting = event in queue or event in delayed
                if work and not is_waiting:
                    new.append(event)
                elif is_waiting and not work:
                    queue = tuple(other for other in queue if other != event)
                    delayed = tuple(other for other in delayed if other != event)
        if self._bounds.is_unordered:
            delayed = tuple(sorted((*delayed, *new)))
        else:
            queue = (*queue, *new)
        return _Node(members, history, queue, delayed, isolated, budget)
