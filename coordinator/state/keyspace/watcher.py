"""A watcher, its filter and its state, and the audiences of watchers that share deliveries.

Pure. Watchers of one sink with the same span (key range) and filter (``variant``) form a
`SinkAudience` within the span's `SpanAudience`: they get one delivery with all their ids. Credit is
how many more events a client has allowed. The audience counts the events delivered, and each
watcher knows the count at which its credit ends.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple, Protocol

from coordinator.wire.culprit import mark_culprit
from coordinator_sdk.protocol.kv import (
    Event,
    EventType,
    WatchCancelled,
    WatchEvents,
    WatchItem,
)

from .matching import Span
from .records import DERIVED

Accept = Callable[[bytes], bool]
"""Whether a watcher may see a key."""

NEVER: Final = 1 << 63
"""Above every count of events."""

_PUT: Final = int(EventType.PUT)


class EncodedBatch:
    """An item of a watch, encoded at most once for each codec, however many sinks send it."""

    __slots__ = ("_encoded", "item")

    def __init__(self, item: WatchItem) -> None:
        self.item = item
        self._encoded: dict[Hashable, bytes] = {}

    def encoded(self, form: Hashable, encode: Callable[[WatchItem], bytes]) -> bytes:
        """The encoded item.

        Args:
            form: A name for ``encode``; two functions with one name must encode alike.
            encode: Encodes the item, called once for each name.

        Returns:
            The bytes from ``encode``.
        """
        done = self._encoded.get(form)
        if done is None:
            done = self._encoded[form] = encode(self.item)
        return done


class EventSink(Protocol):
    """The receiver of watch items, such as a connection. Compared by identity."""

    @property
    def is_full(self) -> bool:
        """Whether nothing more should be delivered for now; checked before every delivery."""

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Take an item for the streams ``ids``.

        Must not fail, and must not change ``ids``.

        Args:
            ids: The streams of this sink that the item is for.
            revision: The last revision that the item covers.
            batch: The item: events, a progress notice, or the end of the stream.
        """


class WatcherState(IntEnum):
    """Whether a watcher is up to date, lags, or waits."""

    SYNCED = 0
    """It has everything that is published."""
    WAITING = 1
    """It starts at a future revision."""
    READY = 2
    """It lags, and can be fed."""
    BLOCKED = 3
    """It lags, and has no credit."""
    STALLED = 4
    """It lags, and its sink is full."""
    GONE = 5
    """It has ended."""


class WatchFilter(NamedTuple):
    """The filter of a watcher: which events of its span it gets, and in which form."""

    no_put: bool = False
    no_delete: bool = False
    prev_kv: bool = False
    accept: Accept | None = None

    def view(self, events: list[Event]) -> list[Event]:
        """The events that are wanted, in the form that is wanted."""
        if self.no_put:
            events = [event for event in events if event.type != _PUT]
        if self.no_delete:
            events = [event for event in events if event.type == _PUT]
        accept = self.accept
        if accept is not None:
            events = [event for event in events if accept(event.kv.key)]
        if self.prev_kv:
            return events
        return [Event(event.type, event.kv) if event.prev_kv else event for event in events]


@dataclass(slots=True, eq=False)
class Watcher:
    """One watch. Only the hub changes its attributes."""

    sink: EventSink
    stream: int
    """Its id among the streams of the sink."""
    span: Span
    variant: WatchFilter
    credit: int | None
    """How many more events it may get; None for no limit. Maintained only while it is not synced.
    A revision is never split, so this can fall below zero."""
    wants_progress: bool
    next_revision: int
    """The first revision that it has not received. Maintained only while it is not synced."""
    progress_revision: int
    """The revision at which it was opened, or last considered for a progress notice."""
    state: WatcherState = WatcherState.WAITING
    sink_audience: SinkAudience | None = None
    """Its audience while it is synced."""
    limit_at: int = NEVER
    """While it is synced: the audience's ``spent`` at which its credit is used up."""

    @property
    def has_credit(self) -> bool:
        """Whether it may get more; meaningful while it is not synced."""
        return self.credit is None or self.credit > 0

    @property
    def needs_prev_kv(self) -> bool:
        """Whether its events need the previous record."""
        return self.variant.prev_kv or self.span.space == DERIVED


@dataclass(slots=True, eq=False)
class SinkAudience:
    """The synced watchers of one sink that see the same events."""

    span_audience: SpanAudience
    sink: EventSink
    variant: WatchFilter
    watchers: dict[int, Watcher] = field(default_factory=dict)
    spent: int = 0
    """How many events were delivered to it."""
    ends_at: int = NEVER
    """At most the smallest ``limit_at`` of its watchers."""
    delivered: int = 0
    """The last revision delivered to it."""
    _ids: list[int] | None = None

    def ids(self) -> list[int]:
        """The streams of its watchers; the list is never changed once it was handed out."""
        if self._ids is None:
            self._ids = list(self.watchers)
        return self._ids

    def add(self, watcher: Watcher) -> None:
        """Add a watcher, with its credit."""
        self.watchers[watcher.stream] = watcher
        self._ids = None
        watcher.sink_audience = self
        if watcher.credit is not None:
            watcher.limit_at = self.spent + watcher.credit
            self.ends_at = min(self.ends_at, watcher.limit_at)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher, which keeps its remaining credit."""
        del self.watchers[watcher.stream]
        self._ids = None
        watcher.sink_audience = None
        if watcher.credit is not None:
            watcher.credit = watcher.limit_at - self.spent

    def exhausted(self) -> list[Watcher]:
        """The watchers whose credit is used up."""
        watchers = []
        self.ends_at = NEVER
        for watcher in self.watchers.values():
            if watcher.limit_at <= self.spent:
                watchers.append(watcher)
            elif watcher.limit_at < self.ends_at:
                self.ends_at = watcher.limit_at
        return watchers


@dataclass(slots=True, eq=False)
class SpanAudience:
    """The synced watchers of one span."""

    span: Span
    sink_audiences: dict[tuple[EventSink, WatchFilter], SinkAudience] = field(default_factory=dict)


class Fetch(NamedTuple):
    """Revisions to read from the state database, for `WatchHub.feed`."""

    first: int
    last: int
    prev_kv: bool
    """Whether the records before the changes are wanted."""


class Lag(NamedTuple):
    """How far one watcher is behind."""

    state: WatcherState
    behind: int
    """How many published revisions it has not received."""


@dataclass(slots=True, eq=False)
class LocalSink:
    """Hands the events of one watcher to a function inside the server. Never full.

    If that function raises, it has missed events: ``on_error`` ends the watch, and ``on_lost`` lets
    its owner recover as it does after a compaction.
    """

    on_events: Callable[[int, list[Event]], None]
    on_lost: Callable[[int], None] | None
    on_error: Callable[[LocalSink, Exception], None]
    is_full = False

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Pass an item on."""
        item = batch.item
        if isinstance(item, WatchEvents):
            try:
                self.on_events(item.revision, item.events)
            except Exception as error:
                mark_culprit(error, item.events[0].kv.key)
                self.on_error(self, error)
                self._lose(item.revision)
        elif isinstance(item, WatchCancelled):
            self._lose(item.compact_revision)

    def _lose(self, revision: int) -> None:
        try:
            if self.on_lost is not None:
                self.on_lost(revision)
        except Exception as error:
            self.on_error(self, error)
