"""Tells members of consumer groups when there are messages to take.

One feed for each namespace watches what is published and what comes again, while somebody follows
a group there. Of those who wait, no more are woken than there are messages; whoever was woken and
then takes nothing holds nobody up, since the feed looks again after a moment.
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
from coordinator.api.reading import NowView
from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.patterns import Patterns
from coordinator.domains.topics.selection import LOOKED_AT_MAX, selected
from coordinator.keyspace import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.consumers import ConsumerGroupFollow, MessagesReady
from coordinator_sdk.protocol.kv import Event, EventType, Watch

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
    from coordinator.keyspace.watcher import Watcher
    from coordinator.node.node import Node

TOPICS_TOLD_MAX: Final = 16
"""In so many topics a member is told to look at once."""
TOPICS_PER_LOOK: Final = 64
"""Topics that are looked at in one go."""
GROUPS_AT_ONCE: Final = 25
"""Of many groups with the same topic, so many are told of its messages, and the next ones when
those have taken them: everybody else's changes would wait behind what all take at once."""
GROUPS_PER_TURN: Final = 1000
"""So many groups are noted to have new messages before others get their turn."""
TAKE_SECONDS: Final = 0.1
"""For so long at most the next groups wait for members that take nothing."""
NOTHING: Final = b"\xff"
"""No key begins with it."""
COUNTED_MAX: Final = 100
"""Messages of a topic that are counted for a group that selects them."""
LOOK_AGAIN_SECONDS: Final = 1.0
"""When others are woken for messages that nobody has taken."""


@dataclass(slots=True, eq=False)
class Follower:
    """A member of a group that waits for messages, as its connection steers it."""

    connection: Connection
    id: int
    budget: int
    group: FollowedGroup

    def credit(self, amount: int) -> None:
        """It waits again."""
        self.budget += amount
        self.group.wait(self)

    def cancel(self) -> None:
        """It is gone."""
        self.group.leave(self)

    def tell(self, names: list[str]) -> None:
        """Tell it where to look."""
        self.budget -= 1
        self.connection.send([self.id], MessagesReady(names))


class FollowedGroup:
    """A group with members that this server serves.

    Attributes:
        pattern: The topics that it has messages of.
        created_revision: Differs from that of a former group of this name.
        headers: Those that its messages have.
    """

    def __init__(self, feed: ConsumerFeed, name: str, record: ConsumerGroupRecord) -> None:
        self.name = name
        self.pattern = record.pattern
        self.created_revision = record.created_revision
        self.headers = record.headers
        self._feed = feed
        self._followers: dict[Follower, None] = {}
        self._waiting: deque[Follower] = deque()
        self._behind: dict[str, None] = {}
        """Topics that may have messages which nobody has taken."""
        self._offered: dict[str, int] = {}
        """The next message of each topic when somebody was told of it; and what comes again."""
        self._looked_up_to: dict[str, int] = {}
        """Of topics of which it selects messages: nothing that it wants lies before."""
        self._not_looked_at = 0
        """So many of the topics have not had their turn since something happened."""
        self._is_scheduled = False
        self._look_again: asyncio.TimerHandle | None = None

    def has_changed(self, record: ConsumerGroupRecord) -> bool:
        """Tell whether it has other messages now."""
        return (self.pattern, self.created_revision, self.headers) != (
            record.pattern,
            record.created_revision,
            record.headers,
        )

    def update(self, record: ConsumerGroupRecord) -> None:
        """Adopt a changed record, and forget how far topics were scanned for the old one."""
        self.pattern, self.created_revision = record.pattern, record.created_revision
        self.headers = record.headers
        self._looked_up_to.clear()

    def join(self, follower: Follower) -> None:
        """Take in a follower."""
        self._followers[follower] = None
        self.wait(follower)

    def wait(self, follower: Follower) -> None:
        """Tell a follower when there is something, if it has credit."""
        if follower.budget > 0 and follower not in self._waiting:
            self._waiting.append(follower)
            self.look()

    def leave(self, follower: Follower) -> None:
        """Forget a follower; the last one ends it all."""
        self._followers.pop(follower, None)
        if follower in self._waiting:
            self._waiting.remove(follower)
        if not self._followers:
            if self._look_again is not None:
                self._look_again.cancel()
            self._feed.forget(self)

    def fail(self, error: Exception) -> None:
        """End all streams with an error."""
        for follower in list(self._followers):
            self.leave(follower)
            follower.connection.fail(follower.id, error)

    def note(self, names: list[str]) -> None:
        """Take note of topics that have new messages."""
        self._behind.update(dict.fromkeys(names))
        self.look()

    def look(self) -> None:
        """Look soon whether there is something for those who wait."""
        self._not_looked_at = len(self._behind)
        if self._waiting and not self._is_scheduled:
            self._is_scheduled = True
            self._feed.have_look(self)

    def look_now(self) -> bool:
        """Look whether there is something, and tell as many of those who wait as can have some.

        Returns:
            Whether somebody was told.
        """
        self._is_scheduled = False
        self._feed.last_noted = NOTHING
        if not self._waiting:
            return False
        view = NowView(self._feed.node.keyspace)
        names, count = self._find(view)
        self._not_looked_at -= TOPICS_PER_LOOK
        if not count:
            if self._not_looked_at > 0:
                self._is_scheduled = True
                self._feed.node.turns.soon(self.look_now)
            return False
        for _ in range(min(count, len(self._waiting))):
            follower = self._waiting.popleft()
            follower.tell(names)
            if follower.budget > 0:
                self._waiting.append(follower)
        if self._look_again is None:
            loop = asyncio.get_running_loop()
            self._look_again = loop.call_later(LOOK_AGAIN_SECONDS, self._is_anything_left)
        return True

    def _is_anything_left(self) -> None:
        self._look_again = None
        self.look_anew()

    def look_anew(self) -> None:
        """Look also for what somebody has been told of."""
        self._offered.clear()
        self.look()

    def _find(self, view: NowView) -> tuple[list[str], int]:
        """Find some topics with messages, and how many members can have one at least."""
        namespace, name = self._feed.namespace, self.name
        group = records.group_record(view, namespace, name)
        if group is None:
            return [], 0
        names: list[str] = []
        count = self._come_again(view, group)
        for topic in list(islice(self._behind, TOPICS_PER_LOOK)):
            first, left = self._left(view, group, topic)
            del self._behind[topic]
            if not left:
                self._offered.pop(topic, None)
                continue
            self._behind[topic] = None  # The others come first the next time.
            if len(names) < TOPICS_TOLD_MAX and self._offered.get(topic) != first:
                self._offered[topic] = first
                names.append(topic)
                count += left
        return names, count

    def _come_again(self, view: NowView, group: ConsumerGroupRecord) -> int:
        """Count messages that come again, and that nobody was told of."""
        namespace, created = self._feed.namespace, group.created_revision
        again = view.scan(*records.all_of("again", namespace, self.name, created), limit=1)
        if not again or self._offered.get("") == again[0].mod_revision:
            return 0
        self._offered[""] = again[0].mod_revision
        return len(records.decode_items(again[0].value))

    def _left(self, view: NowView, group: ConsumerGroupRecord, topic: str) -> tuple[int, int]:
        """Give the next message of a topic that nobody has taken, and how many there are."""
        namespace = self._feed.namespace
        record = topics.read_topic(view, namespace, topic)
        if record is None:
            return 0, 0
        kept_from, last = topics.bounds(view, namespace, topic, record)
        first = records.unread_from(view, namespace, self.name, group, topic, kept_from)
        if group.headers:
            return self._selected_left(view, group, topic, max(first, kept_from))
        return first, max(0, last - max(first, kept_from) + 1)

    def _selected_left(
        self, view: NowView, group: ConsumerGroupRecord, topic: str, first: int
    ) -> tuple[int, int]:
        """Do so for a group that selects messages, going on where the last look has ended."""
        look_from = max(first, self._looked_up_to.get(topic, 0))
        messages, following = selected(
            view, self._feed.namespace, topic, look_from, group.headers, COUNTED_MAX
        )
        if messages:
            following = topics.sequence_of(messages[0].key)
        self._looked_up_to[topic] = following
        passed = (following - first) // LOOKED_AT_MAX * LOOKED_AT_MAX
        if not messages and passed:
            return first + passed, 1  # Somebody moves the group on, once for each thousand.
        return following, len(messages)


class ConsumerFeed:
    """What is followed in one namespace.

    Attributes:
        last_noted: With what the keys of those messages begin whose topic all groups have noted,
            and none has looked at since.
    """

    def __init__(self, node: Node, namespace: str) -> None:
        self.node = node
        self.namespace = namespace
        self._groups: dict[str, FollowedGroup] = {}
        self._patterns: Patterns[FollowedGroup] = Patterns()
        self._watchers: dict[str, Watcher] = {}
        self.last_noted = NOTHING
        self._looking: deque[FollowedGroup] = deque()
        self._invited: dict[str, None] = {}
        """Groups that were told of messages, and have not taken any since."""
        self._is_looking = False
        self._going_on: asyncio.TimerHandle | None = None
        kinds = {
            "message": self._published,
            "again": self._taken,
            "cursor": self._taken,
            "group": self._changed,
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
        """Go on after events that cannot be had any more: everything may have changed."""
        self._watch(kind, on_events)
        for group in list(self._groups.values()):
            self._follow_record(group)
            self._survey(group, "")

    def join(self, connection: Connection, id: int, request: ConsumerGroupFollow) -> Follower:
        """Make a follower of a group; `FollowedGroup.join` sets it going."""
        group = self._groups.get(request.name)
        if group is None:
            record = records.group_record(NowView(self.node.keyspace), self.namespace, request.name)
            if record is None:
                if not self._groups:
                    self.close()
                raise _no_group(request.name)
            group = self._groups[request.name] = FollowedGroup(self, request.name, record)
            self._route(group)
            self._survey(group, "")
        credit = request.credit if connection.gives_credit else sys.maxsize
        return Follower(connection, id, credit, group)

    def have_look(self, group: FollowedGroup) -> None:
        """Let a group look soon; of many, some after the others."""
        self._looking.append(group)
        self._look_soon()

    def _look_soon(self) -> None:
        if self._looking and not self._is_looking:
            self._is_looking = True
            asyncio.get_running_loop().call_soon(self._look)

    def _look(self) -> None:
        self._is_looking = False
        for _ in range(min(len(self._looking), GROUPS_AT_ONCE - len(self._invited))):
            group = self._looking.popleft()
            if group.look_now():
                self._invited[group.name] = None
        if len(self._invited) < GROUPS_AT_ONCE:
            self._look_soon()
        elif self._going_on is None:
            loop = asyncio.get_running_loop()
            self._going_on = loop.call_later(TAKE_SECONDS, self._go_on)

    def _go_on(self) -> None:
        """Wait no longer for those that take nothing."""
        self._going_on = None
        self._invited.clear()
        self._look_soon()

    def forget(self, group: FollowedGroup) -> None:
        """Follow a group no more."""
        if self._groups.pop(group.name, None) is None:
            return
        self._patterns.remove(group.pattern, group)
        if not self._groups:
            self.close()

    def close(self) -> None:
        """Watch no more."""
        if self._going_on is not None:
            self._going_on.cancel()
        watchers, self._watchers = self._watchers, {}
        for watcher in watchers.values():
            self.node.hub.cancel(watcher.sink, watcher.stream)
        feeds = _FEEDS[self.node]
        if feeds.get(self.namespace) is self:
            del feeds[self.namespace]

    def _route(self, group: FollowedGroup) -> None:
        self._patterns.add(group.pattern, group)
        self.last_noted = NOTHING

    def _survey(self, group: FollowedGroup, after: str) -> None:
        """Note the topics that a group may have messages of, in turns with other long reads."""
        if group.name not in self._groups:
            return
        view = NowView(self.node.keyspace)
        next_topics, following = topics.next_topics(view, self.namespace, group.pattern, after)
        group.note([topic for topic, record in next_topics if not record.is_deleted])
        if following:
            self.node.turns.soon(partial(self._survey, group, following))

    def _published(self, revision: int, events: list[Event]) -> None:
        for event in events:
            key = event.kv.key
            if event.type != EventType.PUT or key.startswith(self.last_noted):
                continue
            topic = topics.topic_of(key)
            groups = [(group, group.pattern) for group in self._patterns.match(topic)]
            self._note(topic, iter(groups))
            self.last_noted, _ = topics.messages(self.namespace, topic)

    def _note(self, topic: str, groups: Iterator[tuple[FollowedGroup, str]]) -> None:
        """Have groups take note of a topic, those of many in turns with other work."""
        noted = 0
        for group, pattern in islice(groups, GROUPS_PER_TURN):
            noted += 1
            if group.pattern == pattern:  # One that has changed meanwhile looks anew anyway.
                group.note([topic])
        if noted == GROUPS_PER_TURN:
            self.node.turns.soon(partial(self._note, topic, groups))

    def _taken(self, revision: int, events: list[Event]) -> None:
        """Look for what is left, as a member has taken messages or given some back."""
        for name in {_name_of(event) for event in events}:
            if (group := self._groups.get(name)) is not None:
                group.look()
            if self._invited:
                self._invited.pop(name, None)
                self._look_soon()

    def _changed(self, revision: int, events: list[Event]) -> None:
        for name in {_name_of(event) for event in events}:
            if (group := self._groups.get(name)) is not None:
                self._follow_record(group)

    def _follow_record(self, group: FollowedGroup) -> None:
        """Follow a group that has other topics now, was made anew, or is gone."""
        record = records.group_record(NowView(self.node.keyspace), self.namespace, group.name)
        if record is None:
            group.fail(_no_group(group.name))
        elif group.has_changed(record):
            self._patterns.remove(group.pattern, group)
            group.update(record)
            self._route(group)
            group.look_anew()
            self._survey(group, "")


def _name_of(event: Event) -> str:
    return str(systemkey.unpack(event.kv.key)[3])


def _no_group(name: str) -> NotFound:
    return NotFound(f"there is no consumer group {name!r}: make it first", name=name)


_FEEDS: WeakKeyDictionary[Node, dict[str, ConsumerFeed]] = WeakKeyDictionary()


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
