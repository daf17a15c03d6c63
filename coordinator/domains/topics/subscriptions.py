"""Serves the subscriptions of a member: one fan-out per namespace, fed by the watch hub.

A fan-out watches the messages of its namespace while somebody subscribes to them.

A stream item carries up to 500 messages and about 256 KiB, unless a single revision has more.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from functools import partial
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from coordinator.api.admission.untrusted import untrusted_account
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import NowView
from coordinator.api.session_end import SessionEndWatch
from coordinator.domains.topics import model
from coordinator.domains.topics.fanout import Fanout, LiveSubscription
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.domains.topics.replay_memory import ReplayMemory, ReplayShare
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.keyspace.refusals import lost_in_failover
from coordinator.state.sessions import records
from coordinator_sdk.errors import CoordinatorError, FutureRevision
from coordinator_sdk.protocol.kv import Watch
from coordinator_sdk.protocol.topics import (
    EARLIEST,
    LATEST,
    REVISION,
    SEQUENCE,
    SubscriptionInfo,
    TopicSubscribe,
    TopicSubscribers,
    TopicSubscribersResult,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.api.admission.settings import Limits
    from coordinator.api.connection import Connection
    from coordinator.node.node import Node
    from coordinator.state.keyspace.watcher import Watcher
    from coordinator.state.permissions.rules import Requester

SLICE_SECONDS = 0.005
"""Time spent on a list of subscriptions before other work gets a turn."""
REPLAY_SECONDS = 0.002
"""Time for the steps of replays in one turn of an otherwise idle member."""
REPLAY_SECONDS_MAX = 0.02
"""The same on a busy member."""


class ReplaySteps:
    """Runs short steps of replays together, so that many subscriptions need few turns.

    A turn lasts as long as the wait for it, within bounds. Writes and deletions in that time add
    to what a replay must read, so a fixed amount of work per turn might never catch up.

    Args:
        in_turn: Calls a function once other long reads have had their turn.
        clock: Returns a time in seconds.
    """

    def __init__(
        self, in_turn: Callable[[Callable[[], None]], object], clock: Callable[[], float]
    ) -> None:
        self._in_turn = in_turn
        self._clock = clock
        self._steps: deque[Callable[[], None]] = deque()
        self._is_scheduled = False

    def add(self, step: Callable[[], None]) -> None:
        """Queue a step for a later turn."""
        self._steps.append(step)
        self._schedule()

    def _schedule(self) -> None:
        if self._steps and not self._is_scheduled:
            self._is_scheduled = True
            self._in_turn(partial(self._run, self._clock()))

    def _run(self, scheduled_at: float) -> None:
        now = self._clock()
        deadline = now + min(max(now - scheduled_at, REPLAY_SECONDS), REPLAY_SECONDS_MAX)
        try:
            while self._steps:
                self._steps.popleft()()
                if self._clock() > deadline:
                    break
        finally:
            self._is_scheduled = False
            self._schedule()


class Feed:
    """A namespace's fan-out, and the watches that feed it."""

    def __init__(self, node: Node, namespace: str) -> None:
        loop = asyncio.get_running_loop()
        self._node = node
        self._watcher: Watcher | None = None
        self._topic_watcher: Watcher | None = None
        self.fanout = Fanout(
            namespace,
            lambda: NowView(node.keyspace),
            loop.call_soon,
            loop.call_later,
            ReplaySteps(node.turns.soon, time.monotonic).add,
            clock_ms=lambda: node.replica.wall_ms,
            history=lambda revision: node.keyspace.log.events(revision),
        )

    def open(self) -> None:
        """Start the watches that are not running."""
        fanout, watch_local = self.fanout, self._node.hub.watch_local
        from_now = partial(Watch, start_revision=self._node.keyspace.revision + 1, space=SYSTEM)
        if self._watcher is None:
            watch = from_now(*model.every_message(fanout.namespace), no_delete=True)
            self._watcher = watch_local(watch, fanout.on_events, self._lost)
        if self._topic_watcher is None:
            watch = from_now(*model.topics(fanout.namespace), prev_kv=True, no_put=True)
            self._topic_watcher = watch_local(watch, fanout.on_topics_gone, self._lost_topics)

    def _lost_topics(self, compact_revision: int) -> None:
        self._topic_watcher = None
        self.open()

    def _lost(self, compact_revision: int) -> None:
        self._watcher = None
        self.open()
        self.fanout.lose_track()

    def close_if_idle(self) -> None:
        """Stop watching and drop the feed, if it has no subscriptions."""
        if self.fanout.subscriptions:
            return
        for watcher in (self._watcher, self._topic_watcher):
            if watcher is not None:
                self._node.hub.cancel(watcher.sink, watcher.stream)
        self._watcher = self._topic_watcher = None
        if feeds(self._node).get(self.fanout.namespace) is self:
            del feeds(self._node)[self.fanout.namespace]


_FEEDS: WeakKeyDictionary[Node, dict[str, Feed]] = WeakKeyDictionary()
_MEMORIES: WeakKeyDictionary[Node, ReplayMemory] = WeakKeyDictionary()


def feeds(node: Node) -> dict[str, Feed]:
    """Return the feeds of a member by namespace."""
    return _FEEDS.setdefault(node, {})


def replay_memory(node: Node, limits: Limits) -> ReplayMemory:
    """Return the memory that the replays of a member's visitors share."""
    if node not in _MEMORIES:
        _MEMORIES[node] = ReplayMemory(limits)
    return _MEMORIES[node]


class SubscriptionStream:
    """The stream of a subscription; it ends with the session that it names, if any."""

    def __init__(self, connection: Connection, id: int, feed: Feed) -> None:
        self._connection = connection
        self._id = id
        self._feed = feed
        self._subscription: LiveSubscription | None = None
        self._session: SessionEndWatch | None = None

    def begin(self, request: TopicSubscribe, kept_revision: int) -> None:
        """Subscribe, and send the first item; see `Replay.rewind` for a nonzero revision."""
        connection = self._connection
        self._feed.open()
        if request.session:
            self._session = SessionEndWatch(connection.node, request.session, self._end)
        self._subscription = self._feed.fanout.subscribe(
            request, connection, self._id, connection.caller.origin
        )
        if kept_revision:
            self._subscription.replay.rewind(kept_revision)
        if connection.quota_use is not None and connection.quota_use.is_visitor:
            if model.is_wildcard(request.pattern):
                memory = replay_memory(connection.node, connection.limits)
                user = connection.caller.actor
                self._subscription.memory = ReplayShare(memory, user, self._subscription)
            # With one account, the visitor's requests would wait behind all of its replays.
            account = f"replays of {untrusted_account(connection.node, connection.caller)}"
            self._subscription.in_turn = partial(self._in_visitors_turn, account)
        self._subscription.start()

    def _in_visitors_turn(self, account: str, step: Callable[[], None]) -> None:
        turns = self._connection.node.untrusted_turns
        asyncio.get_running_loop().call_soon(turns.run, account, step)

    def _end(self, error: CoordinatorError) -> None:
        self.cancel()
        self._connection.fail(self._id, error)

    def credit(self, amount: int) -> None:
        """Allow ``amount`` more messages."""
        if self._subscription is not None:
            self._subscription.credit(amount)

    def cancel(self) -> None:
        """End the subscription: the client has cancelled it, or is gone."""
        if self._session is not None:
            self._session.cancel()
            self._session = None
        if self._subscription is not None:
            self._subscription.cancel()
        self._feed.close_if_idle()


def serve_subscribe(connection: Connection, id: int, request: TopicSubscribe) -> None:
    """Open a subscription."""
    node = connection.node
    revision = node.keyspace.revision
    if request.start in (LATEST, EARLIEST) and request.position:
        request = replace(request, start=SEQUENCE)
    if request.start == REVISION and request.position > revision:
        raise FutureRevision(
            f"position: revision {request.position} is in the future", field="position"
        )
    # A subscription keeps its first `position` for good, so that counts only until it has others.
    is_at_position = request.start == REVISION and not request.after
    seen = request.seen_revision or (request.position if is_at_position else 0)
    kept_revision = node.keyspace.log.kept_before(request.message_revision)
    if seen and seen == kept_revision:  # It stops just short of the last message, which is lost.
        seen = request.message_revision
    if seen and (gap_end := node.keyspace.log.lost_until(seen + 1)):
        raise lost_in_failover(gap_end)
    if request.session and node.keyspace.get(SYSTEM, records.key(request.session)) is None:
        raise records.not_found(request.session)
    feed = feeds(node).get(request.namespace) or Feed(node, request.namespace)
    stream = SubscriptionStream(connection, id, feed)
    connection.open_stream(id, stream, request)
    feeds(node)[request.namespace] = feed
    connection.answer(id, revision, None)
    stream.begin(request, kept_revision)


def serve_subscribers(connection: Connection, id: int, request: TopicSubscribers) -> None:
    """List the subscriptions that this member serves."""
    connection.node.read(partial(_list_subscribers, connection, id, request), serializable=True)


def _list_subscribers(
    connection: Connection, id: int, request: TopicSubscribers, error: CoordinatorError | None
) -> None:
    if error is not None:
        connection.fail(id, error)
        return
    feed = feeds(connection.node).get(request.namespace)
    shown: list[SubscriptionInfo] = []
    try:
        requester = authorize(connection.node, connection.caller, request)
        may_see = partial(_may_operate, requester, request.namespace)
        infos = feed.fanout.infos(request.topic, may_see) if feed is not None else iter(())
        if _collect_slice(infos, shown):
            _answer_subscribers(connection, id, shown)
        else:
            connection.spawn(id, _collect_rest(connection, id, infos, shown))
    except Exception as failure:
        connection.fail(id, failure)


def _may_operate(requester: Requester | None, namespace: str, pattern: str) -> bool:
    """Return whether a requester may operate all topics of a pattern; else it sees only its own."""
    prefix = pattern_prefix(pattern)
    return (
        requester is None
        or prefix is None
        or requester.rights.may_all("topic:operate", namespace, prefix)
    )


def _collect_slice(infos: Iterator[SubscriptionInfo | None], shown: list[SubscriptionInfo]) -> bool:
    """Extend a list for one slice of time; True once it is complete."""
    deadline = time.monotonic() + SLICE_SECONDS
    for info in infos:
        if info is not None:
            shown.append(info)
        if time.monotonic() > deadline:
            return False
    return True


async def _collect_rest(
    connection: Connection,
    id: int,
    infos: Iterator[SubscriptionInfo | None],
    shown: list[SubscriptionInfo],
) -> None:
    is_complete, turns = False, connection.node.turns
    async with turns:
        while not is_complete:
            await turns.next()
            is_complete = _collect_slice(infos, shown)
    _answer_subscribers(connection, id, shown)


def _answer_subscribers(connection: Connection, id: int, shown: list[SubscriptionInfo]) -> None:
    revision = connection.node.keyspace.revision
    connection.answer(id, revision, TopicSubscribersResult(shown))
