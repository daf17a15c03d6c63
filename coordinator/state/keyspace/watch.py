"""The watch hub: delivers published revisions to all watchers of a member.

Pure. Contract with its owner:

1. Call `publish` once for every revision, in order, right after it was committed.
2. Call `catch_up` while `is_lagging`, between other work. It feeds lagging watchers from the tail
   of history, and returns what must be read from the state database.
3. Answer each `Fetch` with `feed`, or `abandon` it if reading failed.
4. Call `compacted` after a compaction, and `reset` after a snapshot replaced the keyspace or
   revisions were skipped.
5. Call `begin_turn` after yielding to other work. Deliveries per turn are limited: of very many
   watchers of one span, only some get an event at once, and the rest get it from `catch_up`.

Invariants: a synced watcher has been offered everything up to `revision`; any other one has been
offered everything below its ``next_revision``, and nothing from there on. A watcher that cannot
take an item, because its sink is full or its credit is used up, lags from that revision on; it is
fed in order and joins the synced ones exactly at the published revision. So nothing is skipped,
and nothing is delivered twice.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import (
    FROM_KEY,
    Event,
    Watch,
    WatchCancelled,
    WatchEvents,
    WatchProgress,
)

from . import refusals
from .catchup import LaggingWatchers
from .listeners import KeyListeners
from .matching import Matcher, Span
from .ranges import CHUNK_KEYS, Steps, drain
from .records import DERIVED, FIRST_REVISION, USER
from .watcher import (
    EncodedBatch,
    Fetch,
    Lag,
    LocalSink,
    SinkAudience,
    SpanAudience,
    Watcher,
    WatcherState,
    WatchFilter,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from .history import RevisionLog
    from .records import Events
    from .watcher import Accept, EventSink

FETCH_REVISIONS_MAX: Final = 1000
"""How many revisions are read from the state database at a time."""

DELIVERIES_MAX: Final = 250
"""Limit on deliveries to clients per turn; the remaining watchers catch up between other work."""
FEW_AUDIENCES_MAX: Final = 5
"""A span with at most this many sink audiences has the higher limit `DELIVERIES_TO_FEW_MAX`, so
that a crowd on another span does not delay it."""
DELIVERIES_TO_FEW_MAX: Final = 1000
"""Limit on deliveries per turn for such spans."""
DELIVERY_EVENTS: Final = 20
"""Cost of one delivery in the budget of `WatchHub.catch_up`, in events."""

LOCAL_STREAM: Final = 0
"""The id of the only stream of a `LocalSink`."""

_Batches = dict[tuple[WatchFilter, tuple[int, ...]], EncodedBatch | None]


class WatchHub:
    """Delivers events to every watcher of a member, each in order and without gaps.

    Attributes:
        revision: The last revision that was published here.
        latest: Like `revision`, or the next revision while that is being published. New watches
            start after it.
        compact_revision: Watches cannot start below it.
        derive: Returns, for the events of a revision, the events of derived keys, which are not
            stored. For watches of the space `DERIVED`.
        listeners: Those who only need to know that a system key has changed. They are served like
            watchers: when a revision is published, or else by `catch_up`.
        on_listener_error: Receives the exceptions of local watches; they are raised if it is None.
    """

    def __init__(self, log: RevisionLog, compact_revision: int = 0) -> None:
        self.revision = log.last
        self.compact_revision = compact_revision
        self._log = log
        self.latest = log.last
        self.listeners = KeyListeners()
        self._is_publishing = False
        self._matcher: Matcher[SpanAudience] = Matcher()
        self._audiences: dict[Span, SpanAudience] = {}
        self._sinks: dict[EventSink, dict[int, Watcher]] = {}
        self._waiting: dict[int, dict[Watcher, None]] = {}
        """Watchers that start at a future revision, by that revision."""
        self._lagging = LaggingWatchers()
        self._fetch: Fetch | None = None
        self._fetches_oldest = False
        """Whether the latest fetch was for the watcher that is furthest behind."""
        self._deliveries = 0
        """Number of deliveries in this turn."""
        self.derive: Callable[[Events], list[Event]] = lambda events: []
        self.on_listener_error: Callable[[Exception], None] | None = None
        self._deriving = 0
        """Number of watches of the space `DERIVED`."""

    # -- publishing ------------------------------------------------------------------------

    def begin_turn(self) -> None:
        """Reset the count of deliveries, after other work has had its turn."""
        self._deliveries = 0

    @property
    def is_turn_used_up(self) -> bool:
        """Whether this turn's deliveries are used up, so that other work should run first."""
        return self._deliveries >= DELIVERIES_MAX

    def publish(self, revision: int, events: Events) -> None:
        """Deliver a revision to the synced watchers; see `publish_steps`."""
        if self._deriving:
            drain(self.publish_steps(revision, events))
            return
        assert revision == self.revision + 1, "every revision is published once, in order"
        self.revision = self.latest = revision
        if self._audiences:
            self._deliver_all(events)
        if self.listeners.by_key:
            self.listeners.mark(events)
            self._call_listeners()
        if self._waiting:
            self._wake(self._waiting.pop(revision + 1, ()))

    def publish_batch(self, first: int, changes: Sequence[Events]) -> None:
        """Deliver consecutive revisions; each watcher gets one item for all of them.

        Args:
            first: The next revision.
            changes: The events of each revision.
        """
        assert first == self.revision + 1, "every revision is published once, in order"
        if self._waiting or self._deriving:  # A watch may start mid-batch, or need derived keys.
            for revision, events in enumerate(changes, first):
                self.publish(revision, events)
            return
        self.revision = self.latest = first + len(changes) - 1
        if self._audiences:
            self._deliver_all([event for events in changes for event in events])
        if self.listeners.by_key:
            for events in changes:
                self.listeners.mark(events)
            self._call_listeners()

    def _call_listeners(self) -> None:
        """Call as many of the due listeners as this turn allows.

        A backlog that needs several turns is left to `catch_up`, so that writes don't wait for it.
        """
        if 0 < len(self.listeners.due) <= DELIVERIES_TO_FEW_MAX:
            self._deliveries += self.listeners.call_due(DELIVERIES_TO_FEW_MAX - self._deliveries)

    def _deliver_all(self, events: Events) -> None:
        """Deliver events to the synced watchers that match them."""
        hits: dict[SpanAudience, list[int]] = {}
        match = self._matcher.match
        for number, (space, event) in enumerate(events):
            for audience in match(space, event.kv.key):
                hits.setdefault(audience, []).append(number)
        if hits:
            self._deliver(hits, events)

    def publish_steps(self, revision: int, events: Events) -> Steps[None]:
        """Deliver a revision to the synced watchers, all events a watcher sees in one item.

        Watches that are opened or cancelled between slices behave as if the revision were published
        already.

        Args:
            revision: The next revision.
            events: All its events.

        Yields:
            Nothing, between chunks of events.
        """
        assert revision == self.revision + 1, "every revision is published once, in order"
        events = self._with_derived(events)
        self.latest = revision
        self._is_publishing = True
        hits: dict[SpanAudience, list[int]] = {}
        match = self._matcher.match
        watched = self._matcher.spaces  # Nobody joins meanwhile.
        for start in range(0, len(events), CHUNK_KEYS):
            if start:
                yield
            chunk = events[start : start + CHUNK_KEYS]
            if self.listeners.by_key:
                self.listeners.mark(chunk)
            for number, (space, event) in enumerate(chunk, start):
                if space in watched:
                    for audience in match(space, event.kv.key):
                        hits.setdefault(audience, []).append(number)
        self.revision = revision
        self._deliver(hits, events)
        self._call_listeners()
        self._wake(self._waiting.pop(revision + 1, ()))

    def _with_derived(self, events: Events) -> Events:
        """Append a revision's events for the space `DERIVED`, if anybody watches it."""
        if not self._deriving:
            return events
        seen = [event for space, event in events if space == USER] + self.derive(events)
        return [*events, *((DERIVED, event) for event in seen)]

    def _tail_events(self, revision: int) -> Events | None:
        """Return the events of a revision, derived ones included; None if it is not in memory."""
        events = self._log.events(revision)
        return None if events is None else self._with_derived(events)

    def _deliver(self, hits: dict[SpanAudience, list[int]], events: Events) -> None:
        """Deliver to each audience the events at the positions that lie in its span."""
        # A delivery may end watches and open others: nobody joins before all are done.
        self._is_publishing = True
        batches: _Batches = {}
        try:
            for audience, numbers in hits.items():
                self._deliver_audience(audience, tuple(numbers), events, batches)
        finally:
            self._is_publishing = False

    def _deliver_audience(
        self, audience: SpanAudience, numbers: tuple[int, ...], events: Events, batches: _Batches
    ) -> None:
        revision = self.revision
        deliveries_max = (
            DELIVERIES_MAX
            if len(audience.sink_audiences) > FEW_AUDIENCES_MAX
            else DELIVERIES_TO_FEW_MAX
        )
        for sink_audience in tuple(audience.sink_audiences.values()):
            # Audiences that hit the same events share what is encoded.
            place = (sink_audience.variant, numbers)
            if place in batches:
                batch = batches[place]
            else:
                seen = sink_audience.variant.view([events[number][1] for number in numbers])
                last = seen[-1].kv.mod_revision if seen else 0
                batch = EncodedBatch(WatchEvents(last, seen)) if seen else None
                batches[place] = batch
            if batch is None or not sink_audience.watchers:
                continue
            item = batch.item
            assert isinstance(item, WatchEvents)
            first = item.events[0].kv.mod_revision
            # Several revisions must fit the credit; a single one is sent whole, even beyond it.
            exceeds_credit = (
                first < revision and sink_audience.spent + len(item.events) > sink_audience.ends_at
            )
            # The server's own watches are exempt from the limit per turn: there are few of them.
            must_wait = (
                self._deliveries >= deliveries_max and type(sink_audience.sink) is not LocalSink
            )
            if exceeds_credit or sink_audience.sink.is_full or must_wait:
                for watcher in tuple(sink_audience.watchers.values()):
                    self._fall_behind(watcher, first)
                continue
            sink_audience.spent += len(item.events)
            sink_audience.delivered = revision
            self._deliveries += 1
            sink_audience.sink.deliver(sink_audience.ids(), item.revision, batch)
            if sink_audience.spent >= sink_audience.ends_at:
                for watcher in sink_audience.exhausted():
                    self._fall_behind(watcher, revision + 1)

    def _wake(self, watchers: Iterable[Watcher]) -> None:
        for watcher in tuple(watchers):
            self._settle(watcher)

    # -- watchers --------------------------------------------------------------------------

    def watch(
        self, sink: EventSink, stream: int, op: Watch, accept: Accept | None = None
    ) -> Watcher:
        """Open a watch.

        If its start revision is compacted, or follows revisions that a failover lost, it gets the
        error at once, and the returned watcher has already ended.

        Args:
            sink: Where it delivers to.
            stream: Its id, unique among the sink's.
            op: What to watch; it must have passed `check.check_watch`.
            accept: Whether it may see a key; None for every key.

        Returns:
            The watcher.

        Raises:
            InvalidRequest: The stream exists.
        """
        streams = self._sinks.setdefault(sink, {})
        if stream in streams:
            raise InvalidRequest(f"stream ID {stream} is already in use", field="stream")
        span = Span(op.space, op.key or FROM_KEY, op.range_end)
        variant = WatchFilter(op.no_put, op.no_delete, op.prev_kv, accept)
        start = op.start_revision if op.start_revision > 0 else self.latest + 1
        credit = op.credit or None
        watcher = Watcher(
            sink=sink,
            stream=stream,
            span=span,
            variant=variant,
            credit=credit,
            wants_progress=op.progress,
            next_revision=start,
            progress_revision=self.latest,
        )
        streams[stream] = watcher
        self._deriving += op.space == DERIVED
        if start < self.compact_revision or self._log.lost_until(start):
            self._end_compacted(watcher)
        else:
            self._settle(watcher)
        return watcher

    def watch_local(
        self,
        op: Watch,
        on_events: Callable[[int, list[Event]], None],
        on_lost: Callable[[int], None] | None = None,
    ) -> Watcher:
        """Open a watch that delivers to a callback inside the server; see `watch`.

        Args:
            op: What to watch.
            on_events: Called with the last revision and the events of one or more whole revisions.
            on_lost: Called with the compact revision, if undelivered history was compacted;
                also after ``on_events`` has raised. The watch has ended by then.

        Returns:
            The watcher; end it with ``cancel(watcher.sink, watcher.stream)``.
        """
        return self.watch(LocalSink(on_events, on_lost, self._listener_failed), LOCAL_STREAM, op)

    def _listener_failed(self, sink: LocalSink, error: Exception) -> None:
        if self.on_listener_error is None:
            raise error
        self.remove(sink)
        self.on_listener_error(error)

    def cancel(self, sink: EventSink, stream: int) -> bool:
        """End a watch without notifying it; return whether it existed."""
        watcher = self._find(sink, stream)
        if watcher is None:
            return False
        self._forget(watcher)
        return True

    def remove(self, sink: EventSink) -> None:
        """End all watches of a sink."""
        for watcher in tuple(self._sinks.get(sink, {}).values()):
            self._forget(watcher)

    def credit(self, sink: EventSink, stream: int, amount: int) -> None:
        """Add to a watch's credit, if the watch exists and has a limit."""
        watcher = self._find(sink, stream)
        if watcher is None or watcher.credit is None:
            return
        if watcher.state is WatcherState.SYNCED:
            watcher.limit_at += amount
            return
        watcher.credit += amount
        if watcher.state is WatcherState.BLOCKED and watcher.has_credit:
            self._settle(watcher)

    def _find(self, sink: EventSink, stream: int) -> Watcher | None:
        return self._sinks.get(sink, {}).get(stream)

    def _settle(self, watcher: Watcher) -> None:
        """Decide a watcher's state, and add it to the matching collection."""
        if watcher.next_revision > self.latest + 1:
            watcher.state = WatcherState.WAITING
            self._waiting.setdefault(watcher.next_revision, {})[watcher] = None
        elif not watcher.has_credit:
            watcher.state = WatcherState.BLOCKED
        elif watcher.next_revision <= self.revision or self._is_publishing:
            # Nobody joins while a revision is being published: the audience may have had it
            # already.
            self._lagging.add(watcher)
        else:
            self._join(watcher)

    def _join(self, watcher: Watcher) -> None:
        audience = self._audiences.get(watcher.span)
        if audience is None:
            audience = self._audiences[watcher.span] = SpanAudience(watcher.span)
            self._matcher.add(watcher.span, audience)
        place = (watcher.sink, watcher.variant)
        sink_audience = audience.sink_audiences.get(place)
        if sink_audience is None:
            sink_audience = audience.sink_audiences[place] = SinkAudience(
                audience, watcher.sink, watcher.variant
            )
        sink_audience.add(watcher)
        watcher.state = WatcherState.SYNCED

    def _leave(self, watcher: Watcher) -> None:
        sink_audience = watcher.sink_audience
        assert sink_audience is not None, "only a synced watcher has an audience to leave"
        sink_audience.remove(watcher)
        if sink_audience.watchers:
            return
        audience = sink_audience.span_audience
        del audience.sink_audiences[sink_audience.sink, sink_audience.variant]
        if not audience.sink_audiences:
            del self._audiences[audience.span]
            self._matcher.remove(audience.span)

    def _fall_behind(self, watcher: Watcher, next_revision: int) -> None:
        """Move a synced watcher to the lagging ones, because it cannot take an item now."""
        self._leave(watcher)
        watcher.next_revision = next_revision
        if not watcher.has_credit:
            watcher.state = WatcherState.BLOCKED
        elif watcher.sink.is_full:
            self._lagging.stall(watcher)
        else:
            self._lagging.add(watcher)

    def _forget(self, watcher: Watcher) -> None:
        if watcher.state is WatcherState.SYNCED:
            self._leave(watcher)
        else:
            self._lagging.remove(watcher)
            waiting = self._waiting.get(watcher.next_revision)
            if waiting is not None:
                waiting.pop(watcher, None)
                if not waiting:
                    del self._waiting[watcher.next_revision]
        watcher.state = WatcherState.GONE
        self._deriving -= watcher.span.space == DERIVED
        streams = self._sinks[watcher.sink]
        del streams[watcher.stream]
        if not streams:
            del self._sinks[watcher.sink]

    def _end_compacted(self, watcher: Watcher) -> None:
        """End a watch whose next revision is compacted or lost, and send it the error."""
        self._forget(watcher)
        first = max(self.compact_revision, self._log.lost_until(watcher.next_revision))
        error = refusals.compacted(first)
        item = WatchCancelled(error.code, error.message, first)
        watcher.sink.deliver([watcher.stream], self.revision, EncodedBatch(item))

    # -- catching up -----------------------------------------------------------------------

    @property
    def is_lagging(self) -> bool:
        """Whether `catch_up` has something to do."""
        return self.has_unstalled_lagging or (
            not self._is_publishing and self._lagging.has_room_again
        )

    @property
    def has_unstalled_lagging(self) -> bool:
        """Like `is_lagging`, but cheaper: it ignores watchers whose sink was full."""
        lagging = self._lagging
        if self._is_publishing:
            return False
        can_fetch = lagging.deep and self._fetch is None
        return bool(can_fetch or self.listeners.due) or lagging.has_ready

    def catch_up(self, budget: int) -> list[Fetch]:
        """Feed lagging watchers from the tail of history.

        Args:
            budget: Approximate limit on the events examined; a delivery counts as several.

        Returns:
            What must be read from the state database before others can be fed.
        """
        if self._is_publishing:
            return []
        lagging, following = self._lagging, self._log.following
        lagging.wake_sinks()
        # The listeners get at most half of the budget, so that they cannot starve the watchers.
        called = self.listeners.call_due(max(1, budget // (2 * DELIVERY_EVENTS)))
        self._deliveries += called
        budget -= DELIVERY_EVENTS * called
        while budget > 0 and (watchers := lagging.take(self._log.first, self.revision)):
            budget -= lagging.feed(watchers, self._tail_events, following, self.revision, budget)
            budget -= DELIVERY_EVENTS * len(watchers)
            self._deliveries += len(watchers)
            self._settle_fed(watchers)
        self._end_all_compacted()
        if self._fetch is not None or not lagging.deep:
            return []
        # Fetches for the oldest position collect all other watchers on their way. Every second one
        # is for the newest position, so that a short backlog does not wait for a long one.
        self._fetches_oldest = not self._fetches_oldest
        choose = min if self._fetches_oldest else max
        first = choose(watcher.next_revision for watcher in lagging.deep)
        last = min(following(first - 1) + FETCH_REVISIONS_MAX, self._log.first) - 1
        served = (watcher for watcher in lagging.deep if first <= watcher.next_revision <= last)
        prev_kv = any(watcher.needs_prev_kv for watcher in served)
        self._fetch = Fetch(first, last, prev_kv)
        return [self._fetch]

    def feed(
        self, fetch: Fetch, revisions: Sequence[tuple[int, Events]], last: int | None = None
    ) -> None:
        """Answer a fetch.

        Args:
            fetch: What `catch_up` returned; one that is out of date is ignored.
            revisions: Every revision from ``fetch.first`` to ``last``, in order; those up to the
                compact revision may be absent.
            last: The last revision included, if that is before ``fetch.last``; the rest is fetched
                again.

        Raises:
            Internal: A revision is absent: nothing was fed.
        """
        if fetch is not self._fetch:
            return
        self._fetch = None
        last = fetch.last if last is None else last
        events_by_revision = {
            revision: self._with_derived(events) for revision, events in revisions
        }
        # Nothing happened at the revision that a keyspace starts with, be it new or restored;
        # a restored one counts everything before it as compacted.
        first = max(fetch.first, self.compact_revision + 1, FIRST_REVISION + 1)
        revision, following = first - 1, self._log.following
        while (revision := following(revision)) <= last:
            if revision not in events_by_revision:
                raise refusals.damaged(f"revision {revision} of the history is missing")
        self._end_all_compacted()
        watchers = self._lagging.take_for_fetch(fetch.first, last, fetch.prev_kv)
        self._lagging.feed(watchers, events_by_revision.get, following, last, None)
        self._settle_fed(watchers)

    def end_damaged(self, fetch: Fetch, revision: int) -> None:
        """Give up a fetch that met a damaged version, and end the watches that have to pass it.

        They end as if the history up to ``revision`` were compacted, which every client handles.
        """
        self.abandon(fetch)
        error = refusals.damaged_history(revision)
        item = EncodedBatch(WatchCancelled(error.code, error.message, revision + 1))
        for watcher in tuple(self._lagging.deep):
            if fetch.first <= watcher.next_revision <= revision and watcher in self._lagging.deep:
                self._forget(watcher)
                watcher.sink.deliver([watcher.stream], self.revision, item)

    def abandon(self, fetch: Fetch) -> None:
        """Give up a fetch; `catch_up` will request it again."""
        if fetch is self._fetch:
            self._fetch = None

    def _settle_fed(self, watchers: list[Watcher]) -> None:
        for watcher in watchers:
            if watcher.state is not WatcherState.READY:
                continue
            lags = watcher.next_revision <= self.revision and watcher.has_credit
            if lags and watcher.sink.is_full:
                self._lagging.stall(watcher)
            else:
                self._settle(watcher)

    def compacted(self, revision: int) -> None:
        """Record a compaction. Watches that need compacted revisions end when they catch up."""
        self.compact_revision = revision

    def _end_all_compacted(self) -> None:
        # Revisions still in the tail are delivered even if compacted, so only watchers that need
        # the state database can have lost events.
        for watcher in tuple(self._lagging.deep):
            # A delivery may end or open other watches.
            if watcher.next_revision < self.compact_revision and watcher in self._lagging.deep:
                self._end_compacted(watcher)

    def reset(self, log: RevisionLog, compact_revision: int) -> None:
        """Switch to a keyspace that replaced this one, at the same or a later revision.

        Every watcher keeps its position, and catches up from there. One that waited for a revision
        inside a gap ends, because it may have resumed lost history before the gap was known.

        Args:
            log: The tail of the new keyspace.
            compact_revision: Its compact revision.
        """
        assert log.last >= self.revision, "a snapshot is never older than what it replaces"
        assert not self._is_publishing, "a revision is published whole"
        for watcher in self._all():
            if watcher.state is WatcherState.SYNCED:
                self._fall_behind(watcher, self.revision + 1)
        self.listeners.mark_all()
        self._log = log
        self._fetch = None
        self.revision = self.latest = log.last
        self.compacted(compact_revision)
        for start in sorted(self._waiting):
            if log.lost_until(start):
                while waiting := self._waiting.get(start):  # A delivery may end other watches.
                    self._end_compacted(next(iter(waiting)))
            elif start <= log.last + 1:
                self._wake(self._waiting.pop(start, ()))

    # -- progress and lag ------------------------------------------------------------------

    def request_progress(self, sink: EventSink, stream: int) -> int:
        """Send a watch the revision up to which it is complete; return that revision."""
        watcher = self._find(sink, stream)
        if watcher is None:
            return 0
        revision = self.revision
        if watcher.state is not WatcherState.SYNCED:
            revision = min(watcher.next_revision - 1, revision)
        sink.deliver([stream], revision, _progress(revision))
        return revision

    def progress_steps(self) -> Steps[None]:
        """Notify the synced watchers that want progress and got no event since the last call.

        Yields:
            Nothing, between chunks of watchers; watches may be opened and cancelled meanwhile.
        """
        revision, batch, examined = self.revision, _progress(self.revision), 0
        for sink in tuple(self._sinks):
            if revision != self.revision:
                revision, batch = self.revision, _progress(self.revision)
            due = []
            for watcher in self._sinks.get(sink, {}).values():
                examined += 1
                sink_audience = watcher.sink_audience
                if not watcher.wants_progress or sink_audience is None:
                    continue
                if sink_audience.delivered <= watcher.progress_revision:
                    due.append(watcher.stream)
                watcher.progress_revision = revision
            if due:
                sink.deliver(due, revision, batch)
            if examined >= CHUNK_KEYS:
                examined = 0
                yield

    def lag_of(self, sink: EventSink, stream: int) -> Lag | None:
        """A watcher's lag; None if it is synced, or does not exist."""
        watcher = self._find(sink, stream)
        if watcher is None or watcher.state is WatcherState.SYNCED:
            return None
        behind = max(self._log.count_after(watcher.next_revision - 1), 0)
        return Lag(watcher.state, behind)

    @property
    def is_watched(self) -> bool:
        """Whether there is any watcher or listener; unlike `len`, this takes constant time."""
        return bool(self._sinks or self.listeners.by_key)

    def __len__(self) -> int:
        return sum(map(len, self._sinks.values())) + len(self.listeners)

    def _all(self) -> list[Watcher]:
        return [watcher for streams in self._sinks.values() for watcher in streams.values()]


def _progress(revision: int) -> EncodedBatch:
    return EncodedBatch(WatchProgress(revision))
