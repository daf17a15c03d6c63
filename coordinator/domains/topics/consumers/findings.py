"""Find consumer groups that stall, fall behind, fill their topics, or have new dead letters."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from itertools import product, repeat
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.monitoring.domain_events import resolved
from coordinator.api.monitoring.formatting import (
    because,
    coordctl,
    counted,
    in_namespace,
    process,
    span,
)
from coordinator.api.monitoring.object_scan import Name, ObjectScan
from coordinator.api.monitoring.processes import process_of
from coordinator.api.monitoring.thresholds import BACKLOG_AGE_MS, RECENT_MS, STALLED_MS
from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import acknowledgements, progress, records, rules
from coordinator.domains.topics.consumers.totals import FILTERED_PAIR_COST
from coordinator.state.quotas.kinds import CLUSTER
from coordinator.state.sessions import records as sessions
from coordinator.wire import features, systemkey

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, Item
    from coordinator.node.node import Node
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.records import Events
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.monitoring import ClusterFinding
    from coordinator_sdk.protocol.topics import Retention

DOMAIN: Final = "consumers"
STALLED: Final = "consumer_stalled"
GROWING: Final = "backlog_growing"
DEAD: Final = "dead_letters"
FILLING: Final = "backlog_filling"
FILLING_SHARE: Final = 0.5
"""A group is reported once it holds this share of a topic's limit or of a quota."""
BATCHES_MAX: Final = 100
"""Most batches of a group that are examined, the oldest first."""
NOTICED_MS: Final = 2000
"""A group is watched once a message has waited, or has been in progress, for this long."""
CONFIRMED_MS: Final = 3000
"""How long a stall must be observed, since a message may be between two consumers."""
OVERDUE_SHARE: Final = 0.8
"""A message is remembered from this share of its timeout on: at the timeout it is taken back."""
INTERVAL_MS: Final = 10_000
INTERVALS: Final = 3
"""A backlog grows if its lowest size has risen across this many intervals."""
BACKLOG_MIN: Final = 10
BLOCKING_MS: Final = 60_000
"""A message in progress is reported after this long if others wait and none is acknowledged."""


class _Held(NamedTuple):
    """A message that a consumer has started and not reported on since ``since_ms``."""

    since_ms: int
    session: int
    topic: str
    sequence: int


@dataclass(slots=True)
class _Load:
    """The unfinished work of a group.

    Attributes:
        messages: The number of messages that are unread, in flight, or awaiting redelivery.
        waiting_ms: When the oldest message that could be started now was published; 0 if none.
        held: The messages in progress; of each batch, the one that has been silent longest.
        longest: The message that has been in progress for the longest time, since its start.
        qualifier: "at least " if some batches may not have been counted; otherwise empty.
    """

    messages: int
    waiting_ms: int = 0
    held: list[_Held] = field(default_factory=list)
    longest: _Held | None = None
    qualifier: str = ""

    def add_waiting(self, published_ms: int) -> None:
        self.waiting_ms = min(self.waiting_ms or published_ms, published_ms)


@dataclass(slots=True)
class _Observations:
    """What the previous checks of a group have seen.

    Attributes:
        overdue: A message that was about to time out, whose consumer has acknowledged none since.
        overdue_seen_ms: When that consumer was last seen with such a message.
        idle_since_ms: Since when messages have waited while none was in progress; 0 if one is.
        sizes: The start of each recent interval, and the lowest size of the backlog in it.
    """

    created_revision: int
    overdue: _Held | None = None
    overdue_seen_ms: int = 0
    idle_since_ms: int = 0
    sizes: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=INTERVALS + 1))


class ConsumerScan(ObjectScan):
    """Checks the progress of each consumer group."""

    domain = DOMAIN
    records = records.DOMAIN, "group"
    noun = "consumer group"
    operations = acknowledgements.OPERATIONS

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._acknowledgements = acknowledgements.acknowledgements_of(node)
        self._observations: dict[Name, _Observations] = {}

    def observe(self, operation: str, events: Events) -> None:
        """Note an acknowledgement."""
        self._acknowledgements.observe(self.node, events)

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return the problems of a group."""
        place = namespace, name
        group = records.group_record(self.view, *place)
        if group is None:
            self._observations.pop(place, None)
            return []
        load = yield from self._measure(place, group)
        filling = (yield from self._check_holds(place, group)) if group.hold else None
        findings = (
            self._check_progress(place, group, load),
            self._check_letters(place, group),
            filling,
        )
        return [finding for finding in findings if finding is not None]

    # ------------------------------------------------------------- measuring

    def _measure(self, place: Name, group: ConsumerGroupRecord) -> Steps[_Load]:
        view, load = self.view, _Load(group.waiting)
        clock_of = self.node.keyspace.times.clock_of
        batches = view.scan(*_range("batch", place, group), limit=BATCHES_MAX)
        load.qualifier = "at least " if len(batches) == BATCHES_MAX else ""
        for batch in batches:
            items = records.decode_items(batch.value)
            load.messages += len(items)
            started = [item for item in items if item.is_begun]
            if started:
                # Without a timeout of its own, a message shares the one that each report restarts.
                reported_ms = clock_of(batch.mod_revision) or self.now_ms
                item = min(started, key=lambda item: item.renewed_ms or reported_ms)
                since_ms = item.renewed_ms or max(reported_ms, item.started_ms)
                load.held.append(_Held(since_ms, batch.lease, item.topic, item.sequence))
                item = min(started, key=lambda item: item.started_ms)
                running = _Held(item.started_ms or since_ms, batch.lease, item.topic, item.sequence)
                load.longest = min(load.longest or running, running)
            if len(started) < len(items):
                self._add_waiting(load, place, group, next(i for i in items if not i.is_begun))
            yield from repeat(None, 1 + len(items) // 50)
        if group.waiting:
            for stored in view.scan(*_range("again", place, group), limit=1):
                self._add_waiting(load, place, group, records.decode_items(stored.value)[0])
        patterns = [each for each in group.patterns if not each.is_dormant] or group.patterns
        names = progress.unread_topics(view, *place, group, patterns)
        for number, topic in enumerate(names):
            if number or group.headers:
                yield from repeat(None, FILTERED_PAIR_COST if group.headers else 1)
            if unread := progress.first_unread(view, *place, group, topic):
                load.messages += unread[1]
                load.add_waiting(topics.decode_head(unread[0].value).timestamp_ms)
        return load

    def _add_waiting(
        self, load: _Load, place: Name, group: ConsumerGroupRecord, item: Item
    ) -> None:
        message = records.find_message(self.view, *place, group, item.topic, item.sequence)
        if message is not None:
            load.add_waiting(topics.decode_head(message.value).timestamp_ms)

    # ------------------------------------------------------------- progress

    def _check_progress(
        self, place: Name, group: ConsumerGroupRecord, load: _Load
    ) -> ClusterFinding | None:
        now_ms, seen = self.now_ms, self._observations.pop(place, None)
        if not load.messages:
            return None
        if seen is None or seen.created_revision != group.created_revision:
            seen = _Observations(group.created_revision)
        self._follow_overdue(place, group, load, seen)
        is_behind = bool(load.waiting_ms) and now_ms - load.waiting_ms >= NOTICED_MS
        is_slow = load.longest is not None and now_ms - load.longest.since_ms >= NOTICED_MS
        acknowledged_ms = self._acknowledgements.last_ms(*place, group.created_revision)
        is_retrying = bool(group.waiting) and now_ms - acknowledged_ms >= INTERVAL_MS
        if not (is_behind or is_slow or is_retrying or seen.overdue):
            return None
        self._observations[place] = seen
        self.watch(*place)
        seen.idle_since_ms = 0 if load.held or not is_behind else seen.idle_since_ms or now_ms
        if not (is_behind or is_retrying):
            seen.sizes.clear()
        elif not seen.sizes or now_ms - seen.sizes[-1][0] >= INTERVAL_MS:
            seen.sizes.append((now_ms, load.messages))
        elif load.messages < seen.sizes[-1][1]:
            seen.sizes[-1] = seen.sizes[-1][0], load.messages
        stall = self._hung(place, group, load, seen) or self._long(place, group, load)
        stall = stall or self._unattended(place, group, load, seen)
        if stall is not None or not (is_behind or is_retrying):
            return stall
        return self._behind(place, group, load, seen)

    def _follow_overdue(
        self, place: Name, group: ConsumerGroupRecord, load: _Load, seen: _Observations
    ) -> None:
        """Remember a consumer that lets a message time out, until it shows progress or is gone."""
        now_ms, last_ms = self.now_ms, self._acknowledgements.last_ms

        def is_silent(held: _Held) -> bool:
            return last_ms(*place, group.created_revision, held.session) < held.since_ms

        if (known := seen.overdue) is not None:
            # The same message with a later time, before its timeout, was extended.
            is_extended = now_ms - known.since_ms < group.ack_within_ms + CONFIRMED_MS and any(
                held[1:] == known[1:] and 0 < held.since_ms - known.since_ms < group.ack_within_ms
                for held in load.held
            )
            is_replaced = (
                last_ms(*place, group.created_revision) - seen.overdue_seen_ms
                > 2 * group.ack_within_ms
            )
            is_gone = self.view.get(sessions.key(known.session)) is None
            if is_extended or is_replaced or is_gone or not is_silent(known):
                seen.overdue = None
        for held in sorted(load.held):
            if now_ms - held.since_ms >= OVERDUE_SHARE * group.ack_within_ms and is_silent(held):
                seen.overdue = seen.overdue or held
                if held.session == seen.overdue.session:
                    seen.overdue_seen_ms = now_ms

    def _hung(
        self, place: Name, group: ConsumerGroupRecord, load: _Load, seen: _Observations
    ) -> ClusterFinding | None:
        held, patience_ms = seen.overdue, max(STALLED_MS, group.ack_within_ms) + CONFIRMED_MS
        if held is None or not self.has_lasted(STALLED, place, held.since_ms, patience_ms):
            return None
        stored = self.view.get(sessions.key(held.session))
        assert stored is not None, "a consumer that is gone has just been forgotten"
        session = sessions.decode(stored.value)
        message = f"message {held.sequence} of topic {held.topic!r}"
        return self.finding(
            STALLED,
            place,
            held.since_ms,
            f"Consumer group {_named(place)} has a hung consumer: "
            f"{process(session.application, session.host, session.pid)} started "
            f"{message if _is_current(group, held.topic) else 'a message'} "
            f"{span(self.now_ms - held.since_ms)} ago and has acknowledged nothing since. "
            f"The group has {load.qualifier}{counted(load.messages, 'unacknowledged message')}",
            "Find out what that process is waiting for, or restart it. If the work takes this "
            "long, raise `ack_within`. List the messages in flight",
            coordctl("consumer in-flight", *place),
            process_of(self.node, held.session),
        )

    def _long(self, place: Name, group: ConsumerGroupRecord, load: _Load) -> ClusterFinding | None:
        """Name a message that its consumer keeps extending, sooner if it blocks a backlog."""
        if (held := load.longest) is None:
            return None
        is_blocking = (
            load.waiting_ms
            and not group.is_timed
            and self._acknowledgements.last_ms(*place, group.created_revision) < held.since_ms
        )
        patience_ms = max(group.ack_within_ms, BLOCKING_MS if is_blocking else BACKLOG_AGE_MS)
        if not self.has_lasted(STALLED, place, held.since_ms, patience_ms + CONFIRMED_MS):
            return None
        owner = process_of(self.node, held.session)
        who = "a process" if owner is None else process(owner.application, owner.host, owner.pid)
        message = f"message {held.sequence} of topic {held.topic!r}"
        return self.finding(
            STALLED,
            place,
            held.since_ms,
            f"Consumer group {_named(place)} may have a hung handler: {who} has held "
            f"{message if _is_current(group, held.topic) else 'a message'} "
            f"for {span(self.now_ms - held.since_ms)}",
            "Find out what that process is waiting for, or restart it. To end such handlers "
            "automatically, give them a `time_limit`. List the messages in flight",
            coordctl("consumer in-flight", *place),
            owner,
        )

    def _unattended(
        self, place: Name, group: ConsumerGroupRecord, load: _Load, seen: _Observations
    ) -> ClusterFinding | None:
        acknowledged_ms = self._acknowledgements.last_ms(*place, group.created_revision)
        since_ms = max(load.waiting_ms, acknowledged_ms, group.created_ms)
        if (
            not seen.idle_since_ms
            or self.now_ms - seen.idle_since_ms < CONFIRMED_MS
            or not self.has_lasted(STALLED, place, since_ms, STALLED_MS)
        ):
            return None
        last = None
        if records.is_stopped(group):
            cause, verb = "it has no room for more dead letters", "consumer dead"
            advice = "Replay or delete its dead letters. List them"
        else:
            cause, verb = "no consumer is handling its messages", "consumer show"
            advice = (
                "Start a consumer, or check the logs of those that are running. Remove the group "
                "if it is no longer needed. Show its backlog"
            )
            if last := self._acknowledgements.last_process(*place, group.created_revision):
                consumer = process(last.application, last.host, last.pid)
                advice = f"Its last active consumer was {consumer}. {advice}"
        return self.finding(
            STALLED,
            place,
            since_ms,
            f"Consumer group {_named(place)} is stalled: {cause}. {self._backlog(load)}",
            advice,
            coordctl(verb, *place),
            last,
        )

    def _behind(
        self, place: Name, group: ConsumerGroupRecord, load: _Load, seen: _Observations
    ) -> ClusterFinding | None:
        acknowledged_ms = self._acknowledgements.last_ms(*place, group.created_revision)
        is_idle = seen.idle_since_ms and self.now_ms - acknowledged_ms >= STALLED_MS
        sizes = [size for _, size in seen.sizes]
        if self.has_finding(GROWING, *place):
            is_growing = len(sizes) > INTERVALS and sizes[-1] > sizes[-3]
        elif is_idle or (seen.overdue and seen.overdue.since_ms > acknowledged_ms):
            return None  # The group is about to be reported as a stall, which says more.
        else:
            is_growing = (
                len(sizes) > INTERVALS
                and sizes == sorted(set(sizes))
                and sizes[-1] >= BACKLOG_MIN
                and seen.sizes[0][0] >= self.observed_since_ms
            )
        is_old = bool(load.waiting_ms) and self.now_ms - load.waiting_ms > BACKLOG_AGE_MS
        if not (is_growing or is_old):
            return None
        if is_growing:
            since_ms, earlier = seen.sizes[0]
            trend = (
                f"is growing: it has gained {counted(max(1, load.messages - earlier), 'message')} "
                f"in {span(self.now_ms - since_ms)}"
            )
        else:
            since_ms, trend = load.waiting_ms, "is old"
        if load.waiting_ms:
            cause, advice = self._backlog(load), "Add consumers, or find out what slows them down"
        else:
            cause = "Its consumers fail or postpone messages and acknowledge none"
            advice = "Check their logs for errors"
        return self.finding(
            GROWING,
            place,
            max(since_ms, group.created_ms),
            f"The backlog of consumer group {_named(place)} {trend}. {cause}",
            f"{advice}. Show the backlog by topic",
            coordctl("consumer show", *place),
            self._acknowledgements.last_process(*place, group.created_revision),
        )

    def _backlog(self, load: _Load) -> str:
        age = span(self.now_ms - load.waiting_ms)
        if load.messages == 1:
            return f"One message has been waiting for {age}"
        count = f"{load.qualifier.capitalize()}{load.messages:,}"
        return f"{count} messages are pending, and the oldest has been waiting for {age}"

    # ------------------------------------------------------------- held messages

    def _check_holds(self, place: Name, group: ConsumerGroupRecord) -> Steps[ClusterFinding | None]:
        view, namespace, machine = self.view, place[0], self.node.machine
        marks = product(records.patterns_of(group), (namespace, CLUSTER))
        if any(view.get(records.mark_key(*place, pattern, scope)) for pattern, scope in marks):
            return self._filling(place, "their share of a quota. Publishing to its topics fails")
        firsts: dict[str, int] = {}
        for topic in progress.unread_topics(view, *place, group, group.patterns):
            if unread := progress.first_unread(view, *place, group, topic):
                firsts[topic] = topics.sequence_of(unread[0].key)
            if firsts:
                yield from repeat(None, FILTERED_PAIR_COST if group.headers else 1)
        unread_from = firsts.copy()
        batches = view.scan(*_range("batch", place, group), limit=records.BATCHES_COUNTED)
        unsettled = group.waiting + sum(len(records.decode_items(each.value)) for each in batches)
        # A work queue frees what follows its unsettled messages.
        if not records.is_work_queue(place[1], group):
            for stored in view.scan(*_range("held", place, group), limit=progress.EXAMINED_MAX)[
                ::-1
            ]:
                firsts[str(systemkey.unpack(stored.key)[-2])] = topics.sequence_of(stored.key)
        shares, count, size = [(0.0, "")], 0, 0
        for topic, first in firsts.items():
            if (record := topics.read_topic(view, namespace, topic)) is not None:
                if machine.format >= features.SAFE_GROUPS:  # So do others, if those are few.
                    _, last = topics.bounds(view, namespace, topic, record)
                    first = max(first, unread_from.get(topic, last + 1) - unsettled)
                record.first_sequence = max(first, record.first_sequence)
                held, limits = topics.topic_view(view, namespace, topic, record), record.retention
                shares.append((_share(held.messages, held.bytes, limits), f"topic {topic!r}"))
                count += held.messages
                size += topics.stored_bytes(held.bytes, held.messages, topic)
        shares.append((size / machine.quota_bytes, "the cluster's quota"))
        if (account := machine.usage.namespaces.get(namespace)) is not None:
            share = max(size / account.byte_limit, count / account.object_limit)
            shares.append((share, "the namespace's quota"))
        share, what = max(shares)
        if share < FILLING_SHARE or count < 2:
            return None
        return self._filling(place, f"{min(share, 1):.0%} of {what}. What does not fit is refused")

    def _filling(self, place: Name, what: str) -> ClusterFinding:
        return self.finding(
            FILLING,
            place,
            self.now_ms,
            f"Consumer group {_named(place)} holds unhandled messages that fill {what}",
            "Start or repair its consumers, or remove an obsolete group. Show its backlog",
            coordctl("consumer show", *place),
        )

    # ------------------------------------------------------------- dead letters

    def _check_letters(self, place: Name, group: ConsumerGroupRecord) -> ClusterFinding | None:
        if not group.dead:
            return None
        view, (start, end) = self.view, _range("dead", place, group)
        newest = view.scan(start, end, limit=1, reverse=True)
        letter = records.decode_dead_head(newest[0].value) if newest else None
        if letter is None or self.now_ms - letter.died_ms >= RECENT_MS:
            return None
        revision = self.node.keyspace.times.first_after(self.now_ms - RECENT_MS)
        recent = records.key("dead", *place, group.created_revision, revision)
        start = min(recent, newest[0].key) if revision else newest[0].key
        first = records.decode_dead_head(view.scan(start, end, limit=1)[0].value)
        found = f"Consumer group {_named(place)} has "
        found += counted(view.count(start, end), "new dead letter")
        item = letter.item
        if _is_current(group, item.topic):
            found += f". The latest is message {item.sequence} of topic {item.topic!r}"
            found += because(item.reason)
        return self.finding(
            DEAD,
            place,
            first.died_ms,
            found,
            "Fix the cause, and then replay or delete them. List them with their errors",
            coordctl("consumer dead", *place),
        )


def _range(kind: str, place: Name, group: ConsumerGroupRecord) -> tuple[bytes, bytes]:
    return records.all_of(kind, *place, group.created_revision)


def _share(messages: int, size: int, limits: Retention) -> float:
    return max(messages / (limits.max_messages or inf), size / (limits.max_bytes or inf))


def _named(place: Name) -> str:
    return f"{place[1]!r}{in_namespace(place[0])}"


def _is_current(group: ConsumerGroupRecord, topic: str) -> bool:
    """Return whether a group's patterns cover a topic, so that its readers may read the topic."""
    return any(topics.matches(pattern, topic) for pattern in records.patterns_of(group))


def may_read(requester: Requester, namespace: str, name: str, since_ms: int) -> bool:
    """Return whether a requester may see what has happened to a group since some time.

    That takes the right to all topics that the group has ever had. An earlier group of the same
    name may have had any.
    """
    if requester.rights.may_all("topic:subscribe", namespace, ""):
        return True
    group = records.group_record(requester, namespace, name)
    if group is None:
        return False
    return since_ms >= group.created_ms and all(
        rules.may_read_pattern(requester, namespace, pattern)
        for pattern in (*records.patterns_of(group), *group.former)
    )


RESOLUTIONS: Final = {
    STALLED: resolved("consumer group {name} was stalled for {duration}"),
    GROWING: resolved("consumer group {name} was falling behind for {duration}"),
    FILLING: resolved("consumer group {name} was about to stop publishers for {duration}"),
    DEAD: resolved("consumer group {name} had new dead letters for {duration}"),
}
