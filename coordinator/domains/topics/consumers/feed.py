"""Notifies the members of consumer groups when there are messages to take.

A namespace has one feed while any of its groups is followed; the feed watches publishes and
redeliveries. It wakes no more members than there are messages. A member that is woken and takes
nothing delays the others only briefly, since the feed checks again after a moment.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from coordinator.api.connection import Connection
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import NowView
from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.offers import offers
from coordinator.domains.topics.patterns import Patterns
from coordinator.node.containment import Subject
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.errors import CoordinatorError, Unauthenticated
from coordinator_sdk.protocol.consumers import ConsumerGroupFollow, MessagesReady
from coordinator_sdk.protocol.kv import Event, EventType, Watch

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
    from coordinator.node.node import Node
    from coordinator.state.keyspace.watcher import Watcher

GROUPS_AT_ONCE: Final = 25
"""Most groups that are notified at a time; the next ones follow once these have taken their
messages. Otherwise all other writes would queue behind the takes of a topic's many groups."""
GROUPS_PER_TURN: Final = 1000
"""Most groups that are marked as having new messages before other work gets a turn."""
TAKE_SECONDS: Final = 0.1
"""Longest time that the next groups wait for notified members that take nothing."""
NO_PREFIX: Final = b"\xff"
"""A prefix that no key has."""
RECHECK_SECONDS: Final = 1.0
"""Delay before other members are woken for messages that nobody has taken."""


@dataclass(slots=True, eq=False)
class Follower:
    """The stream of a member that waits for messages; it allows ``budget`` more notifications."""

    connection: Connection
    id: int
    budget: int
    group: FollowedGroup
    request: ConsumerGroupFollow
    changes_seen: int = -1

    def credit(self, amount: int) -> None:
        """Allow more notifications: the member waits again."""
        self.budget += amount
        self.group.wait(self)

    def cancel(self) -> None:
        """End the stream."""
        self.group.leave(self)

    def notify(self, names: list[str]) -> None:
        """Notify the member of topics that have messages."""
        connection = self.connection
        try:
            # The group's pattern may have changed since the stream was opened.
            authorize(connection.node, connection.caller, self.request)
        except Unauthenticated:
            names = []  # The connection ends the stream, unless the token is renewed in time.
        except CoordinatorError as error:
            self.budget = 0
            self.cancel()
            connection.fail(self.id, error)
            return
        self.budget -= 1
        connection.send([self.id], MessagesReady(names))


class FollowedGroup:
    """A consumer group that has followers on this server.

    Attributes:
        followers: Its followers, oldest first.
        pattern: Its patterns, separated by spaces.
        selection: Changes if it selects other messages, or is rewound or created again.
    """

    def __init__(self, feed: ConsumerFeed, name: str, record: ConsumerGroupRecord) -> None:
        self.name = name
        self.update(record)
        self._feed = feed
        self.followers: dict[Follower, None] = {}
        self._waiting: deque[Follower] = deque()
        self._offered: dict[str, object] = {}
        """The state of each offer when a follower was last notified of it."""
        self._changes = 0
        self._is_scheduled = False
        self._recheck_timer: asyncio.TimerHandle | None = None

    def update(self, record: ConsumerGroupRecord) -> None:
        """Adopt a changed record."""
        self.pattern, self.selection = " ".join(records.patterns_of(record)), _selection(record)

    def join(self, follower: Follower) -> None:
        """Add a follower."""
        self.followers[follower] = None
        self.wait(follower)

    def wait(self, follower: Follower) -> None:
        """Queue a follower for the next notification, if its budget allows one."""
        if follower.budget > 0 and follower not in self._waiting:
            self._waiting.append(follower)
            self.check_soon()

    def leave(self, follower: Follower) -> None:
        """Remove a follower; with the last one, the feed drops the group."""
        self.followers.pop(follower, None)
        if follower in self._waiting:
            self._waiting.remove(follower)
        if not self.followers:
            if self._recheck_timer is not None:
                self._recheck_timer.cancel()
            self._feed.forget(self)

    def fail(self, error: Exception) -> None:
        """End all streams with an error."""
        for follower in list(self.followers):
            self.leave(follower)
            follower.connection.fail(follower.id, error)

    def mark(self) -> None:
        """Note that there may be new messages or redeliveries."""
        self._changes += 1
        self.check_soon()

    def check_soon(self) -> None:
        """Schedule a check for messages, if a follower waits."""
        if self._waiting and not self._is_scheduled:
            self._is_scheduled = True
            self._feed.schedule_check(self)

    def check_now(self) -> bool:
        """Check for messages, and notify at most as many waiting followers as there are.

        Returns:
            Whether a follower was notified.
        """
        self._is_scheduled = False
        self._feed.last_marked = NO_PREFIX
        if not self._waiting:
            return False
        view = NowView(self._feed.node.keyspace)
        try:
            record = records.group_record(view, self._feed.namespace, self.name)
            if record is not None and record.patterns:
                return self._notify_by_pattern(view, record)
        except Exception as error:
            self.report(error)
            self._recheck_later()
            return False
        # Before format 6 a group has no index, so each consumer looks for itself after a change.
        behind = [each for each in self._waiting if each.changes_seen != self._changes]
        for follower in behind:
            self._notify(follower, [])
        return bool(behind)

    def _notify(self, follower: Follower, names: list[str]) -> None:
        self._waiting.remove(follower)
        follower.changes_seen = self._changes
        follower.notify(names)
        if follower.budget > 0:
            self._waiting.append(follower)

    def _notify_by_pattern(self, view: NowView, record: ConsumerGroupRecord) -> bool:
        """Notify the followers of each pattern of what they have not been offered yet."""
        by_pattern: dict[str, list[Follower]] = {}
        default, is_notified = records.default_pattern(record), False
        for follower in self._waiting:
            by_pattern.setdefault(follower.request.pattern or default, []).append(follower)
        for pattern, followers in by_pattern.items():
            names, count = list[str](), 0
            namespace = self._feed.namespace
            for offer in offers(view, namespace, self.name, record, pattern, len(followers)):
                if self._offered.get(offer.source) != offer.state:
                    self._offered[offer.source] = offer.state
                    names += offer.topics
                    count += offer.consumers
            for follower in followers[:count]:
                self._notify(follower, names)
                is_notified = True
        if is_notified:
            self._recheck_later()
        return is_notified

    def report(self, error: Exception) -> None:
        """Report an unexpected exception; the feed continues with the other groups."""
        subject = Subject(records.DOMAIN, self._feed.namespace, self.name)
        self._feed.node.containment.report("Notifying a consumer group", error, subject)

    def _recheck_later(self) -> None:
        if self._recheck_timer is None:
            loop = asyncio.get_running_loop()
            self._recheck_timer = loop.call_later(RECHECK_SECONDS, self._on_recheck_timer)

    def _on_recheck_timer(self) -> None:
        self._recheck_timer = None
        self.recheck()

    def recheck(self) -> None:
        """Schedule a check that includes the messages that followers were notified of."""
        self._offered.clear()
        self.check_soon()


class ConsumerFeed:
    """Watches one namespace for the consumer groups that have followers.

    Attributes:
        last_marked: The key prefix of the messages of a topic that all its groups have marked, and
            none has checked since; further messages there need no work.
    """

    def __init__(self, node: Node, namespace: str) -> None:
        self.node = node
        self.namespace = namespace
        self._groups: dict[str, FollowedGroup] = {}
        self._patterns: Patterns[FollowedGroup] = Patterns()
        self._watchers: dict[str, Watcher] = {}
        self.last_marked = NO_PREFIX
        self._to_check: deque[FollowedGroup] = deque()
        self._notified: dict[str, None] = {}
        """The groups that were notified, and have not taken messages since."""
        self._is_scheduled = False
        self._take_timer: asyncio.TimerHandle | None = None
        kinds = {
            "message": self._on_publish,
            "again": self._on_take,
            "aside": self._on_take,
            "cursor": self._on_take,
            "group": self._on_group_change,
        }
        for kind, on_events in kinds.items():
            self._watch(kind, on_events)

    def _watch(self, kind: str, on_events: Callable[[int, list[Event]], None]) -> None:
        start, end = systemkey.children(self.namespace, records.DOMAIN, kind)
        watch = Watch(start, end, self.node.keyspace.revision + 1, space=SYSTEM)
        lost = partial(self._lost, kind, on_events)
        self._watchers[kind] = self.node.hub.watch_local(watch, on_events, lost)

    def _lost(
        self, kind: str, on_events: Callable[[int, list[Event]], None], compact_revision: int
    ) -> None:
        """Recover from missed events: watch again, and recheck every group."""
        self._watch(kind, on_events)
        for group in list(self._groups.values()):
            try:
                self._reload(group)
                group.mark()
            except Exception as error:
                group.report(error)

    def join(self, connection: Connection, id: int, request: ConsumerGroupFollow) -> Follower:
        """Create a follower of a group; `FollowedGroup.join` starts it."""
        group = self._groups.get(request.name)
        if group is None:
            record = records.group_record(NowView(self.node.keyspace), self.namespace, request.name)
            if record is None:
                if not self._groups:
                    self.close()
                raise records.no_group(request.name)
            group = self._groups[request.name] = FollowedGroup(self, request.name, record)
            self._route(group)
        credit = request.credit if connection.gives_credit else sys.maxsize
        return Follower(connection, id, credit, group, request)

    def followers(self, name: str) -> Collection[Follower]:
        """Return the followers of a group."""
        return self._groups[name].followers if name in self._groups else ()

    def schedule_check(self, group: FollowedGroup) -> None:
        """Queue a group for a check; at most `GROUPS_AT_ONCE` are notified at a time."""
        self._to_check.append(group)
        self._check_soon()

    def _check_soon(self) -> None:
        if self._to_check and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._check_groups)

    def _check_groups(self) -> None:
        self._is_scheduled = False
        for _ in range(min(len(self._to_check), GROUPS_AT_ONCE - len(self._notified))):
            group = self._to_check.popleft()
            if group.check_now():
                self._notified[group.name] = None
        if len(self._notified) < GROUPS_AT_ONCE:
            self._check_soon()
        elif self._take_timer is None:
            loop = asyncio.get_running_loop()
            self._take_timer = loop.call_later(TAKE_SECONDS, self._on_take_timeout)

    def _on_take_timeout(self) -> None:
        """Stop waiting for the notified groups that have taken nothing."""
        self._take_timer = None
        self._notified.clear()
        self._check_soon()

    def forget(self, group: FollowedGroup) -> None:
        """Stop following a group."""
        if self._groups.pop(group.name, None) is None:
            return
        self._unroute(group)
        if not self._groups:
            self.close()

    def close(self) -> None:
        """Cancel the watches, and drop the feed."""
        if self._take_timer is not None:
            self._take_timer.cancel()
        watchers, self._watchers = self._watchers, {}
        for watcher in watchers.values():
            self.node.hub.cancel(watcher.sink, watcher.stream)
        feeds = _FEEDS[self.node]
        if feeds.get(self.namespace) is self:
            del feeds[self.namespace]

    def _route(self, group: FollowedGroup) -> None:
        for pattern in group.pattern.split():
            self._patterns.add(pattern, group)
        self.last_marked = NO_PREFIX

    def _unroute(self, group: FollowedGroup) -> None:
        for pattern in group.pattern.split():
            self._patterns.remove(pattern, group)

    def _on_publish(self, revision: int, events: list[Event]) -> None:
        for event in events:
            key = event.kv.key
            if event.type != EventType.PUT or key.startswith(self.last_marked):
                continue
            topic = topics.topic_of(key)
            self._mark(iter([*self._patterns.match(topic)]))
            self.last_marked, _ = topics.messages(self.namespace, topic)

    def _mark(self, groups: Iterator[FollowedGroup]) -> None:
        """Mark groups; if there are many, in turns with other work."""
        for group in (marked := list(islice(groups, GROUPS_PER_TURN))):
            group.mark()
        if len(marked) == GROUPS_PER_TURN:
            self.node.turns.soon(partial(self._mark, groups))

    def _on_take(self, revision: int, events: list[Event]) -> None:
        """Recheck the groups whose members have taken or given back messages."""
        for name in {_name_of(event) for event in events}:
            if (group := self._groups.get(name)) is not None:
                group.mark()
            if self._notified:
                self._notified.pop(name, None)
                self._check_soon()

    def _on_group_change(self, revision: int, events: list[Event]) -> None:
        for name in {_name_of(event) for event in events}:
            if (group := self._groups.get(name)) is not None:
                self._reload(group)

    def _reload(self, group: FollowedGroup) -> None:
        """Update a group that has changed or was created again; fail one that is gone."""
        record = records.group_record(NowView(self.node.keyspace), self.namespace, group.name)
        if record is None:
            group.fail(records.no_group(group.name))
        elif group.selection != _selection(record):
            self._unroute(group)
            group.update(record)
            self._route(group)
            group.recheck()
            group.mark()
        elif record.patterns:
            group.check_soon()


def _selection(record: ConsumerGroupRecord) -> object:
    return records.patterns_of(record), record.created_revision, record.headers


def _name_of(event: Event) -> str:
    return str(systemkey.unpack(event.kv.key)[3])


_FEEDS: WeakKeyDictionary[Node, dict[str, ConsumerFeed]] = WeakKeyDictionary()


def followers_of(node: Node, namespace: str, name: str) -> Collection[Follower]:
    """Return the followers of a group on this member, oldest first."""
    feed = _FEEDS.get(node, {}).get(namespace)
    return () if feed is None else feed.followers(name)


def serve_follow(connection: Connection, id: int, request: ConsumerGroupFollow) -> None:
    """Open the stream of a member that waits for messages."""
    feeds = _FEEDS.setdefault(connection.node, {})
    feed = feeds.get(request.namespace)
    if feed is None:
        feed = feeds[request.namespace] = ConsumerFeed(connection.node, request.namespace)
    follower = feed.join(connection, id, request)
    connection.open_stream(id, follower, request)
    connection.answer(id, connection.node.keyspace.revision, None)
    follower.group.join(follower)
