"""The leader task for quotas: it surveys those that are tight, and proposes what follows."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Generator
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.leader_tasks import RETRY_MS, is_current_leader
from coordinator.api.reading import NowView
from coordinator.domains.topics.consumers.holding import SlowGroup
from coordinator.domains.topics.quotas import policy, records
from coordinator.domains.topics.quotas.admission import Activity, Forwarding
from coordinator.domains.topics.quotas.commands import SlowestGroupSet
from coordinator.state.quotas.kinds import CLUSTER, Gauge
from coordinator.wire import features

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator

    from coordinator.node.node import Node

STEPS_PER_SLICE: Final = 200
URGENT_STEPS_PER_SLICE: Final = 1200
"""The same while publishers are using up the room, so that the survey gets as much time as they."""
SLICE_PAUSE_SECONDS: Final = 0.001
IN_FLIGHT_MAX: Final = 4
"""Most commands in flight for one scope, so that other writes are not held up."""
INTERVAL_MS: Final = 1000
"""The shortest time between two surveys of a scope whose usage is not rising."""
INTERVAL_MS_PER_STEP: Final = 1
"""A long survey waits longer, so that it takes only a few percent of a core."""
CHECKED_PER_TICK: Final = 500
FORWARDINGS_MAX: Final = 200


@dataclass
class _Watch:
    """A scope that is being surveyed, or has been.

    Attributes:
        steps: The running survey.
        began_at: The usage at its start.
        gauges: The usage at the end of the last survey; None if that is outdated.
        triggers: For each gauge, the usage at which the next survey begins at once.
        next_ms: When the next survey begins otherwise, if anything has changed.
    """

    steps: Generator[Any, None, list[int]] | None = None
    began_at: list[Gauge] = field(default_factory=list)
    steps_done: int = 0
    in_flight: int = 0
    proposed_ms: int = 0
    gauges: list[Gauge] | None = None
    triggers: list[int] = field(default_factory=list)
    next_ms: int = 0


class QuotaTask:
    """Fits messages into their quotas, while its member leads.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._is_scheduled = False
        self._start_over()
        node.on_machine.append(self._start_over)
        node.on_notes.append(self._on_notes)

    def _start_over(self) -> None:
        self._term = 0
        self._watches: dict[str, _Watch] = {}
        self._running: deque[str] = deque()
        self._unchecked: Iterator[str] = iter(())
        self._forwardings: dict[Forwarding, None] = {}

    def _is_active(self) -> bool:
        node = self._node
        is_active = is_current_leader(node) and node.machine.format >= features.SHARED_QUOTAS
        if self._term != (term := node.term if is_active else 0):
            self._start_over()
            self._term = term
        return is_active

    def tick(self) -> None:
        """Check the next scopes, since a quota also fills without publishes; to be called often."""
        if not self._is_active():
            return
        scopes = list(islice(self._unchecked, CHECKED_PER_TICK))
        if len(scopes) < CHECKED_PER_TICK:
            self._unchecked = iter([CLUSTER, *self._node.machine.usage.namespaces, *self._watches])
        for scope in scopes:
            self._check(scope)
        self._work()

    def _on_notes(self, notes: Iterable[Hashable]) -> None:
        if not self._is_active():
            return
        for note in notes:
            if type(note) is Activity:
                if (watch := self._watches.get(note.scope)) is not None:
                    watch.gauges = None
                self._check(note.scope)
            elif type(note) is Forwarding:
                self._forwardings.pop(note, None)
                self._forwardings[note] = None
                if len(self._forwardings) > FORWARDINGS_MAX:
                    del self._forwardings[next(iter(self._forwardings))]
            elif type(note) is SlowGroup:
                command = SlowestGroupSet(note.namespace, note.topic, note.group)
                self._node.propose_now(command, "quota", lambda outcome: None)
        self._work()

    def _check(self, scope: str) -> None:
        """Begin a survey of a scope, if one is due."""
        node, watch = self._node, self._watches.get(scope)
        if watch is not None and scope in self._running:
            return
        view, gauges = NowView(node.keyspace), node.machine.gauges(scope)
        if not (any(map(records.is_tight, gauges)) or records.read_levels(view, scope)):
            self._watches.pop(scope, None)
            return
        if watch is not None:
            is_rising = any(one.used >= at for one, at in zip(gauges, watch.triggers, strict=False))
            if not (is_rising or (node.replica.now_ms >= watch.next_ms and gauges != watch.gauges)):
                return
        on_fault = partial(node.containment.report, "Surveying a quota")
        steps = policy.run(view, node.machine, scope, self._forwardings, on_fault)
        self._watches[scope] = _Watch(steps, gauges)
        self._running.append(scope)

    def _work(self) -> None:
        """Do a slice of the surveys, which take turns, unless they are pausing after one."""
        for _ in range(0 if self._is_scheduled else len(self._running)):
            self._running.rotate(-1)
            if self._advance(self._running[-1]):
                self._is_scheduled = True
                asyncio.get_running_loop().call_later(SLICE_PAUSE_SECONDS, self._after_pause)
                return

    def _after_pause(self) -> None:
        self._is_scheduled = False
        self._resume()

    def _resume(self) -> None:
        if not self._node.is_stopping and self._is_active():
            self._work()

    def _advance(self, scope: str) -> bool:
        """Continue a survey; return False if it has to wait for its commands, or is over."""
        node, watch = self._node, self._watches[scope]
        if watch.in_flight and node.replica.now_ms > watch.proposed_ms + RETRY_MS:
            watch.in_flight = 0  # They were dropped on their way into the log.
        is_urgent = _has_risen(watch.began_at, node.machine.gauges(scope))
        for _ in range(URGENT_STEPS_PER_SLICE if is_urgent else STEPS_PER_SLICE):
            if watch.in_flight >= (1 if watch.steps is None else IN_FLIGHT_MAX):
                return False
            if watch.steps is None:
                self._finish(scope, watch)
                return False
            steps, watch.steps = watch.steps, None  # A survey that raises is over.
            try:
                command = next(steps)
            except StopIteration as stop:
                watch.triggers = stop.value
                continue
            watch.steps, watch.steps_done = steps, watch.steps_done + 1
            if command is not None:
                self._propose(watch, command)
        return True

    def _propose(self, watch: _Watch, command: Any) -> None:
        def on_done(outcome: object) -> None:
            watch.in_flight = max(0, watch.in_flight - 1)
            self._node.soon(self._resume)

        watch.in_flight, watch.proposed_ms = watch.in_flight + 1, self._node.replica.now_ms
        self._node.propose_now(command, "quota", on_done)

    def _finish(self, scope: str, watch: _Watch) -> None:
        self._running.remove(scope)
        watch.gauges = gauges = self._node.machine.gauges(scope)
        levels = records.surveyed_levels(NowView(self._node.keyspace), scope, gauges)
        watch.triggers = list(map(_trigger, gauges, levels, watch.triggers))
        pause_ms = max(INTERVAL_MS, INTERVAL_MS_PER_STEP * watch.steps_done)
        if _has_risen(watch.began_at, gauges):  # Publishers may be refused until the next survey.
            watch.gauges, pause_ms = None, 0
        watch.next_ms = self._node.replica.now_ms + pause_ms


def _has_risen(before: list[Gauge], after: list[Gauge]) -> bool:
    """Return whether publishers are outrunning a survey."""
    changes = zip(before, after, strict=False)
    return any(now.used - then.used > now.limit // 128 for then, now in changes)


def _trigger(gauge: Gauge, level: int, useful: int) -> int:
    """Return the usage at which to survey again: when that is useful, but well before the level."""
    worthwhile = max(useful, gauge.used + (gauge.limit - gauge.used) // 8)
    halfway = (gauge.used + level) // 2 if level > gauge.used else gauge.used + gauge.limit // 128
    return max(min(worthwhile, halfway), gauge.used + 1)
