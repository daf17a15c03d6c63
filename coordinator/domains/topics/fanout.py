"""Subscriptions: from replay to live and, for those that cannot keep up, back again.

One `Fanout` carries the messages of a namespace. It sees every message once, as it is
published, makes it ready once for all subscriptions that want the same, encodes each
batch once per codec, and sends each connection one item with the ids of all its
subscriptions that get it. A batch is what one turn of the loop published.

A subscription is *live*, and gets these batches, or it *replays* at its own pace:

1. It begins with `TopicReady`, and replays until nothing is left to read (`Replay`).
2. In that very moment it joins its group. Batches may still hold messages that it has read
   already: those are not above its revision, and are left out.
3. Without credit, or with a connection that is full, it leaves the group before the batch
   that it cannot take, and replays from its positions once it can go on. Nothing is
   buffered for it.

No clock, no I/O: the state, the loop's next turn and the connections are handed in.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from coordinator.domains.topics import model
from coordinator.domains.topics.outstanding import Outstanding
from coordinator.domains.topics.patterns import Patterns
from coordinator.domains.topics.replay import PublishedRecords, Replay
from coordinator.domains.topics.selection import LOOKED_AT_MAX
from coordinator.wire import systemkey
from coordinator_sdk.protocol.kv import Event, EventType
from coordinator_sdk.protocol.topics import (
    SEQUENCE,
    TIME,
    SubscriptionInfo,
    TopicGap,
    TopicMessage,
    TopicMessages,
    TopicReady,
    TopicSubscribe,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from msgspec import Struct

BATCH_MESSAGES_MAX = 500
"""Messages of one item."""
BATCH_BYTES_MAX = 256 << 10
"""Payload bytes of one item, unless it is a single message."""
ROUTES_MAX = 10_000
"""Topics whose groups are remembered."""
POSITIONS_SHOWN_MAX = 1000
"""Positions of one subscription that are shown."""
SUBSCRIPTIONS_SHOWN_MAX = 1000
_NAME_END = -10
"""Where the topic's name ends in the key of a message: a zero byte and the sequence follow."""
GROUP_MEMBERS_MAX = 500
"""Subscriptions that are sent something in one turn; if there are more, others follow later."""


class Encoder(Protocol):
    """What a connection's items are encoded with."""

    name: str

    def encode_value(self, value: Struct) -> bytes:
        """Encode what a stream carries."""


class Outlet(Protocol):
    """A connection, as a subscription sees it."""

    is_full: bool

    @property
    def codec(self) -> Encoder:
        """What its items are encoded with."""

    def send(self, ids: Sequence[int], item: Struct) -> None:
        """Send an item to the streams ``ids``."""

    def deliver(self, ids: Sequence[int], revision: int, batch: bytes) -> None:
        """Send an encoded item to the streams ``ids``."""

    def defer(self, work: Any) -> bool:
        """Call ``work`` once the client has read what was sent.

        Returns:
            False if it has read all of it; then ``work`` is never called.
        """


_Place = tuple[int, str, tuple[tuple[str, str], ...]]
"""Identifies a group: number, pattern and sorted header filter. The first `GROUP_MEMBERS_MAX`
subscriptions with a pattern and filter are group number 0, the next ones group 1."""


@dataclass(slots=True, eq=False)
class _PatternGroup:
    """Live subscriptions with the same pattern and header filter, which get the same batches.

    Attributes:
        revision: Everything up to this revision was sent to the members.
        positions: The last sequence of each topic that was sent while the group has existed.
        left_out: Messages filtered out since the members were last sent their progress.
        turns_waited: Turns in which it had something to send, but other groups went first.
    """

    headers: Mapping[str, str]
    place: _Place
    revision: int
    members: dict[LiveSubscription, None] = field(default_factory=dict)
    pending: list[TopicMessage] = field(default_factory=list)
    positions: dict[str, int] = field(default_factory=dict)
    left_out: int = 0
    turns_waited: int = 0


class LiveSubscription:
    """One subscription; the connection steers it with `credit` and `cancel`."""

    def __init__(
        self, fanout: Fanout, outlet: Outlet, id: int, request: TopicSubscribe, peer: str
    ) -> None:
        self.outlet = outlet
        self.id = id
        self.request = request
        self.peer = peer
        self.replay = Replay(request, fanout.records().revision)
        self.is_closed = False
        self.budget: int | None = request.credit or None
        """Messages that may be sent; None for any number."""
        self.first_sequence = request.position if request.start == SEQUENCE else 0
        """Messages of topics that were not seen before come from this sequence on."""
        self.group: _PatternGroup | None = None
        """Set while it is live."""
        self._fanout = fanout
        self._is_scheduled = False

    def start(self) -> None:
        """Send the first item, and begin to replay."""
        clock_ms = self._fanout.clock_ms() if self.request.start == TIME else 0
        self.outlet.send([self.id], TopicReady(self.replay.ready_revision, clock_ms))
        self.schedule()

    def credit(self, amount: int) -> None:
        """Take that many messages more."""
        if self.budget is not None:
            self.budget += amount
            if self.group is None:
                self.schedule()

    def cancel(self) -> None:
        """End it."""
        if not self.is_closed:
            self.is_closed = True
            self._fanout.leave(self)

    def schedule(self) -> None:
        """Replay some of it, in turns with everything else that reads much."""
        if not self._is_scheduled and not self.is_closed:
            self._is_scheduled = True
            self._fanout.in_turn(self._step)

    def _step(self) -> None:
        self._is_scheduled = False
        if self.is_closed or self.group is not None or self.budget == 0:
            return
        if self.outlet.defer(self.schedule):
            return
        records = self._fanout.records()
        if not self.replay.is_current(records):
            read = self.replay.read(records, BATCH_MESSAGES_MAX, BATCH_BYTES_MAX, self.budget)
            for item in read:
                self._send(item)
        if self.replay.is_current(records):
            self._fanout.join(self)
        else:
            self.schedule()

    def _send(self, item: TopicMessages | TopicGap) -> None:
        if isinstance(item, TopicMessages) and self.budget is not None:
            self.budget -= len(item.messages)
        self.outlet.send([self.id], item)

    def fall_behind(self) -> None:
        """Leave the live messages, before those that are still to be sent."""
        assert self.group is not None
        self.replay.resume(self.group.revision, self.group.positions)
        self.group = None
        self._fanout.note_behind(self)
        self.schedule()

    def wanted(self, batch: list[TopicMessage], skip: int) -> list[TopicMessage] | None:
        """Give the part of a batch that is wanted; None if it is all behind ``skip``."""
        first, after = self.first_sequence, self.request.after
        wanted = [m for m in batch[skip:] if m.sequence >= first or m.topic in after]
        return None if len(wanted) == len(batch) - skip else wanted

    def positions(self, limit: int) -> dict[str, int]:
        """Give the last sequence of each topic that was sent or told as gone, of some topics."""
        later = self.group.positions if self.group is not None else {}
        return self.replay.positions_with(later, limit)

    def lag(self, outstanding: Outstanding) -> int:
        """Count the messages that are still to be sent; a live one has none but for this turn's."""
        replay = self.replay
        if self.group is None:
            return outstanding.count(self.request.pattern, replay.revision, replay.positions)
        pending = [m for m in self.group.pending if m.revision > replay.revision]
        wanted = self.wanted(pending, 0) if self.first_sequence else None
        return len(pending if wanted is None else wanted)

    def info(self, outstanding: Outstanding) -> SubscriptionInfo:
        """Show it; ``outstanding`` has looked at its topics, unless it is live."""
        request = self.request
        shown = self.positions(POSITIONS_SHOWN_MAX)
        lag = self.lag(outstanding)
        return SubscriptionInfo(
            request.namespace,
            request.pattern,
            request.name,
            request.session,
            self.peer,
            shown,
            lag,
            request.headers,
        )


class Fanout:
    """The live messages of one namespace, and everybody who subscribes to them.

    Attributes:
        records: Gives the published state.
        call_soon: Calls a function in the loop's next turn.
        in_turn: Does so when other long reads have had their turn.
        subscriptions: All of them, in the order in which they came.
        behind: Those that are not live, with the time since when, in Unix milliseconds; the first
            one has been so for longest.
        clock_ms: Gives the time.
    """

    def __init__(
        self,
        namespace: str,
        records: Callable[[], PublishedRecords],
        call_soon: Callable[[Callable[[], None]], object],
        in_turn: Callable[[Callable[[], None]], object] | None = None,
        clock_ms: Callable[[], int] = lambda: 0,
    ) -> None:
        self.namespace = namespace
        self.records = records
        self.call_soon = call_soon
        self.in_turn = in_turn or call_soon
        self.subscriptions: dict[LiveSubscription, None] = {}
        self.behind: dict[LiveSubscription, int] = {}
        self.clock_ms = clock_ms
        self._name_at = len(systemkey.pack(namespace, model.DOMAIN, "message")) + 1
        self._groups: dict[_Place, _PatternGroup] = {}
        self._patterns: Patterns[_PatternGroup] = Patterns()
        self._routes: dict[bytes, tuple[str, list[_PatternGroup]]] = {}
        """By the bytes of a topic's name in keys: the name, and the groups it belongs to."""
        self._pending: list[_PatternGroup] = []
        """The groups that have messages to send."""
        self._revision = 0

    def subscribe(
        self, request: TopicSubscribe, outlet: Outlet, id: int, peer: str = ""
    ) -> LiveSubscription:
        """Make a subscription; `LiveSubscription.start` sets it going."""
        subscription = LiveSubscription(self, outlet, id, request, peer)
        self.subscriptions[subscription] = None
        self.note_behind(subscription)
        return subscription

    def note_behind(self, subscription: LiveSubscription) -> None:
        """Note that a subscription is not live from now on."""
        self.behind[subscription] = self.clock_ms()

    def infos(self, topic: str = "") -> Iterator[SubscriptionInfo | None]:
        """Show the first subscriptions, or those that match a topic, one after the other.

        None comes in between, now and then: the caller may let others go on, and changes happen.
        """
        outstanding = Outstanding(self.namespace)
        shown = 0
        for subscription in list(self.subscriptions):
            pattern = subscription.request.pattern
            if subscription.is_closed or (topic and not model.matches(pattern, topic)):
                yield None
                continue
            if subscription.group is None:
                for _ in outstanding.look_at(self.records(), pattern):
                    yield None
            yield subscription.info(outstanding)
            shown += 1
            if shown == SUBSCRIPTIONS_SHOWN_MAX:
                return

    def join(self, subscription: LiveSubscription) -> None:
        """Take in a subscription that has read everything that there is."""
        request = subscription.request
        place = _place_with_room(self._groups, request)
        group = self._groups.get(place)
        if group is None:
            group = _PatternGroup(request.headers, place, subscription.replay.revision)
            self._groups[place] = group
            self._patterns.add(request.pattern, group)
            self._routes.clear()
        group.members[subscription] = None
        subscription.group = group
        self.behind.pop(subscription, None)

    def leave(self, subscription: LiveSubscription) -> None:
        """Forget a subscription."""
        self.subscriptions.pop(subscription, None)
        self.behind.pop(subscription, None)
        if subscription.group is not None:
            self._remove(subscription, subscription.group)

    def _remove(self, subscription: LiveSubscription, group: _PatternGroup) -> None:
        del group.members[subscription]
        if not group.members:
            del self._groups[group.place]
            self._patterns.remove(subscription.request.pattern, group)
            self._routes.clear()

    def lose_track(self) -> None:
        """Have everybody read on from where it is, as events may have been missed."""
        self._pending = []
        for group in list(self._groups.values()):
            group.pending = []
            for member in list(group.members):
                self._remove(member, group)
                member.fall_behind()

    def on_events(self, revision: int, events: Sequence[Event]) -> None:
        """Take in what one revision did to the namespace's messages."""
        self._revision = revision
        for event in events:
            if event.type != EventType.PUT:
                continue
            name = event.kv.key[self._name_at : _NAME_END]
            route = self._routes.get(name)
            if route is None:
                route = self._route(name, event.kv.key)
            topic, groups = route
            if groups:
                message = model.message_view(topic, event.kv)
                for group in groups:
                    if group.headers and not group.headers.items() <= message.headers.items():
                        group.left_out += 1
                        if group.left_out == LOOKED_AT_MAX:
                            self._flush_soon(group)
                        continue
                    if not group.pending:
                        self._flush_soon(group)
                    group.pending.append(message)

    def _flush_soon(self, group: _PatternGroup) -> None:
        if not self._pending:
            self.call_soon(self.flush)
        self._pending.append(group)

    def _route(self, name: bytes, key: bytes) -> tuple[str, list[_PatternGroup]]:
        if len(self._routes) >= ROUTES_MAX:
            self._routes.clear()
        topic = model.topic_of(key)
        groups = self._patterns.match(topic)
        self._routes[name] = topic, groups
        return topic, groups

    def flush(self) -> None:
        """Send what this turn published; if very many want it, to the others in the next ones."""
        groups, self._pending = self._pending, []
        later: list[_PatternGroup] = []
        sent_to = 0
        longest_wait = max([group.turns_waited for group in groups], default=0)
        for group in sorted(groups, key=_size_of):
            is_next = longest_wait and group.turns_waited == longest_wait
            # What has to wait grows, unless it is sent in larger batches.
            if (
                sent_to >= GROUP_MEMBERS_MAX
                and len(group.pending) < BATCH_MESSAGES_MAX
                and not is_next
            ):
                group.turns_waited += 1
                later.append(group)
                continue
            if is_next:
                longest_wait = 0  # One in each turn, whatever else there is.
            group.turns_waited = 0
            sent_to += len(group.members)
            pending, group.pending = group.pending, []
            for batch in _batches(pending) if pending else ():
                self._send(group, batch)
                for message in batch:
                    group.positions[message.topic] = message.sequence
                group.revision = batch[-1].revision
            if group.left_out >= LOOKED_AT_MAX:
                self._tell_place(group)
        if later:
            self._pending += later
            self.call_soon(self.flush)

    def _tell_place(self, group: _PatternGroup) -> None:
        """Tell the members how far they have come, as there was much that they don't want."""
        group.left_out, group.revision = 0, self._revision
        for member in group.members:
            if not member.outlet.is_full:
                member.outlet.send([member.id], TopicMessages([], self._revision))

    def _send(self, group: _PatternGroup, batch: list[TopicMessage]) -> None:
        """Send a batch to those who can take it; the others fall behind."""
        ids: dict[tuple[Outlet, int], list[int]] = {}
        first, last, count = batch[0].revision, batch[-1].revision, len(batch)
        group.revision = max(group.revision, first - 1)
        for member in list(group.members):
            replayed_to = member.replay.revision
            skip = 0
            if replayed_to >= first:
                skip = sum([message.revision <= replayed_to for message in batch])
            wanted = member.wanted(batch, skip) if member.first_sequence else None
            cost = count - skip if wanted is None else len(wanted)
            if not cost:
                continue
            if member.outlet.is_full or (member.budget is not None and member.budget < cost):
                self._remove(member, group)
                member.fall_behind()
                continue
            if member.budget is not None:
                member.budget -= cost
            if wanted is None:
                ids.setdefault((member.outlet, skip), []).append(member.id)
            else:
                member.outlet.send([member.id], TopicMessages(wanted, last))
        encoded: dict[tuple[str, int], bytes] = {}
        for (outlet, skip), members in ids.items():
            codec = outlet.codec
            value = encoded.get((codec.name, skip))
            if value is None:
                value = codec.encode_value(TopicMessages(batch[skip:] if skip else batch, last))
                encoded[codec.name, skip] = value
            outlet.deliver(members, last, value)


def _place_with_room(groups: Mapping[_Place, _PatternGroup], request: TopicSubscribe) -> _Place:
    selection = request.pattern, tuple(sorted(request.headers.items()))
    number = 0
    while (group := groups.get((number, *selection))) and len(group.members) >= GROUP_MEMBERS_MAX:
        number += 1
    return number, *selection


def _size_of(group: _PatternGroup) -> tuple[int, int]:
    """Order groups so that nobody waits for those who have very many beside them."""
    return group.place[0], len(group.members)


def _batches(messages: list[TopicMessage]) -> list[list[TopicMessage]]:
    """Split messages into batches of a bounded size, but none of the revisions."""
    if len(messages) <= BATCH_MESSAGES_MAX:
        size = sum([len(message.payload) for message in messages])
        if size <= BATCH_BYTES_MAX:
            return [messages]
    batches: list[list[TopicMessage]] = [[]]
    size = revision = 0
    for message in messages:
        size += len(message.payload)
        is_full = size > BATCH_BYTES_MAX or len(batches[-1]) >= BATCH_MESSAGES_MAX
        # Whoever falls behind after a batch goes on with the next revision.
        if is_full and message.revision != revision and batches[-1]:
            batches.append([])
            size = len(message.payload)
        batches[-1].append(message)
        revision = message.revision
    return batches
