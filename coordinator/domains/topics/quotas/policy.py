"""Decides which topics a quota cuts, and which groups it marks as lagging. Pure.

Nothing here runs inside ``apply``, so any release may change it.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.quotas import records
from coordinator.domains.topics.quotas.commands import BacklogsMark, QuotaSurveyed, TopicsCut
from coordinator.domains.topics.quotas.survey import Survey, Topic, history_of, measure, paged
from coordinator.state.quotas.kinds import CLUSTER
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, Iterable, Iterator

    from coordinator.domains.topics.quotas.admission import Forwarding
    from coordinator.domains.topics.quotas.survey import Amount, OnFault
    from coordinator.state.domain import Records
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.machine.machine import Machine
    from coordinator.state.quotas.kinds import Gauge

TOLERATED_SHARE: Final = 8
"""The smallest backlogs stay unmarked, as long as they take the remaining room divided by this."""
TOLERATED_QUOTA_SHARE: Final = 128
"""They may always take the quota divided by this."""
LEVEL_SHARE: Final = 64
"""Surveyed levels are multiples of the quota divided by this, so that they seldom change."""
NAMES_PER_STEP: Final = 10
CHANGES_MAX: Final = 250
"""Most messages that one command deletes, and most marks that it changes."""

_Mark = tuple[str, str, str]
"""A namespace, a group and a pattern."""


class _Shares:
    """How one limit is used.

    Attributes:
        held: The size of the backlogs.
        history: The size of the messages that may be deleted.
        room: What other data leaves to both.
        surplus: How much of the history is to be deleted.
    """

    def __init__(self, scope: str, gauge: Gauge, survey: Survey) -> None:
        self.gauge, self._scope, history = gauge, scope, survey.total_history
        self.held, self.history = self.size(survey.held), self.size(history)
        self.room = gauge.limit - max(0, gauge.used - self.held - self.history)
        self.floor = -(-gauge.limit // records.FLOOR_SHARE)
        allowed, self.surplus = self.room * 3 // 4 - self.held, 0
        if self.history > max(allowed, self.floor):
            # One more message for each topic spreads the cost of a survey over as many publishes.
            extra = min(self.room // 8, survey.topics * self.history // history.objects)
            self.surplus = self.history - max(allowed - extra, self.floor)

    def size(self, amount: Amount) -> int:
        """Return an amount in the unit of this limit."""
        if self._scope == CLUSTER:
            return amount.bytes + amount.overhead_bytes
        size: int = getattr(amount, self.gauge.unit)
        return size


def run(
    view: Records,
    machine: Machine,
    scope: str,
    forwardings: Collection[Forwarding],
    on_fault: OnFault,
) -> Generator[Any, None, list[int]]:
    """Survey a scope; yield the commands to propose, and None after each other step.

    Returns:
        For each gauge, the usage below which another survey would change nothing.
    """
    namespaces = list(machine.usage.namespaces) if scope == CLUSTER else [scope]
    before, shares, survey = machine.gauges(scope), list[_Shares](), Survey()
    if any(map(records.is_tight, before)):
        survey = yield from measure(view, namespaces, on_fault)
        shares = [_Shares(scope, gauge, survey) for gauge in machine.gauges(scope)]
    marks = _lagging(survey, shares, forwardings)
    for namespace in namespaces:
        yield from _change_marks(view, namespace, scope, marks)
        yield None
    cutting = max(shares, key=lambda each: (each.surplus << 20) // each.gauge.limit, default=None)
    levels = [
        # What was published during the survey has not been judged, so it does not count here.
        _level(gauge, each.surplus if each is cutting else 0)
        for gauge, each in zip(before, shares, strict=False)
    ]
    levels = levels if marks or (survey.topics and any(levels)) else []
    if levels != records.read_levels(view, scope):
        yield QuotaSurveyed(scope, levels)
    if cutting is not None and cutting.surplus:
        yield from _cut(view, survey, cutting)
    return [each.gauge.limit - each.room // 4 for each in shares]


def _level(gauge: Gauge, surplus: int) -> int:
    """Return the usage up to which a survey counts as current; 0 if the default suffices."""
    used, step = gauge.used - surplus, max(1, gauge.limit // LEVEL_SHARE)
    level = max((used + gauge.limit) // 2 // step, used // step + 2) * step
    return level if level > records.default_level(gauge) else 0


# ---------------------------------------------------------------- backlogs


def _lagging(
    survey: Survey, shares: list[_Shares], forwardings: Collection[Forwarding]
) -> dict[_Mark, bytes]:
    """Return the marks that a scope should have, with their values."""
    marks: dict[_Mark, bytes] = {}
    for each in shares:
        if 4 * each.held < 3 * each.room:
            continue
        left = (each.room - each.held) // TOLERATED_SHARE
        tolerated = max(left, each.gauge.limit // TOLERATED_QUOTA_SHARE)
        in_flight = min(each.gauge.limit // records.IN_FLIGHT_SHARE, (each.room - each.held) // 2)
        is_closed = 8 * each.held >= 7 * each.room
        sizes = [(each.size(one.amount), one[:3], one) for one in survey.backlogs.values()]
        for size, mark, backlog in sorted(sizes):
            if backlog.is_working and size <= in_flight:
                in_flight -= size
            elif size and (tolerated := tolerated - size) < 0:
                closes = is_closed and not _feeds_itself(mark[0], mark[1], forwardings)
                marks[mark] = records.CLOSED if closes else marks.get(mark, b"")
    return marks


def _feeds_itself(namespace: str, group: str, forwardings: Collection[Forwarding]) -> bool:
    """Return whether a group's messages return to it, so that closing it would be a deadlock."""
    reached, sources = set[str](), [group]
    while sources:
        source = sources.pop()
        for each in forwardings:
            if (each.namespace, each.source) == (namespace, source) and each.target not in reached:
                reached.add(each.target)
                sources.append(each.target)
    return group in reached


def _change_marks(
    view: Records, namespace: str, scope: str, marks: dict[_Mark, bytes]
) -> Iterator[BacklogsMark | None]:
    wanted = {mark[1:]: value for mark, value in marks.items() if mark[0] == namespace}
    changes: list[tuple[str, str, bytes | None]] = []
    for stored in paged(view, *systemkey.children(namespace, model.DOMAIN, groups.MARK)):
        group, pattern, of_scope = groups.parse_mark(stored.key)
        if of_scope == scope and (value := wanted.pop((group, pattern), None)) != stored.value:
            changes.append((group, pattern, value))
        yield None
    changes += [(*mark, value) for mark, value in wanted.items()]
    for start in range(0, len(changes), CHANGES_MAX):
        yield BacklogsMark(namespace, scope, changes[start : start + CHANGES_MAX])


# ---------------------------------------------------------------- histories


def _cut(view: Records, survey: Survey, shares: _Shares) -> Iterator[TopicsCut | None]:
    """Delete the surplus, from the largest topics down, and never below the floor."""
    sizes = {topic: shares.size(amount) for topic, amount in survey.histories.items()}
    total, target = shares.history, shares.history - shares.surplus
    kept = yield from _fair_sizes(sizes, target, shares.gauge.limit // records.SMALL_SHARE)
    command, room = TopicsCut("", []), CHANGES_MAX
    for namespace, topic in sorted(sizes, key=sizes.__getitem__, reverse=True):
        yield None
        measured, keep = sizes[namespace, topic], kept[namespace, topic]
        if measured <= keep or (record := model.read_topic(view, namespace, topic)) is None:
            continue
        history = history_of(view, namespace, topic, record, survey.needed.get((namespace, topic)))
        size = 0 if history is None else shares.size(history)
        total += size - measured
        for message in paged(view, *model.messages(namespace, topic, record.first_sequence)):
            head = model.decode_head(message.value)
            weight = model.stored_bytes(head.cumulative - head.bytes_before, 1, topic)
            weight = 1 if shares.gauge.unit == "objects" else weight
            if size <= keep or total <= target or total - weight < shares.floor:
                break
            size, total = size - weight, total - weight
            if command.cuts and (namespace != command.namespace or not room):
                yield command
            if namespace != command.namespace or not room:
                command, room = TopicsCut(namespace, []), CHANGES_MAX
            count = command.cuts.pop()[2] if command.cuts and command.cuts[-1][0] == topic else 0
            command.cuts.append((topic, model.sequence_of(message.key), count + 1))
            room -= 1
        if total <= target:
            break
    if command.cuts:
        yield command


def _fair_sizes(sizes: dict[Topic, int], budget: int, small: int) -> Steps[dict[Topic, int]]:
    """Return what each topic keeps of a budget.

    Large topics are cut to a common size. If even small ones must lose messages, the largest
    families of names do, so that a pattern over very many topics does not erase its neighbors.
    """
    level = _common_size(sizes.values(), budget)
    kept = {topic: min(size, max(level, small)) for topic, size in sizes.items()}
    families = [(list(kept), budget, 0)] if level < small else []
    while families:
        topics, budget, depth = families.pop()
        members, totals = defaultdict[str, list[Topic]](list), defaultdict[str, int](int)
        for number, topic in enumerate(topics):
            tokens = [topic[0], *topic[1].split("."), ""]
            members[tokens[depth]].append(topic)
            totals[tokens[depth]] += kept[topic]
            if not number % NAMES_PER_STEP:
                yield
        level = _common_size(totals.values(), budget)
        for token, total in totals.items():
            if total > level and len(members[token]) == 1:
                kept[members[token][0]] = level
            elif total > level:
                families.append((members[token], level, depth + 1))
    return kept


def _common_size(sizes: Iterable[int], budget: int) -> int:
    """Return the size to which the largest of some sizes must be cut to fit into a budget."""
    ordered = sorted(sizes)
    for number, size in enumerate(ordered):
        if size > (share := budget // (len(ordered) - number)):
            return share
        budget -= size
    return ordered[-1]
