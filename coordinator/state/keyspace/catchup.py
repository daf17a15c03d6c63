"""Catches up many lagging watchers at a time with events from the history.

Pure. One pass over a stretch of history serves many watchers. They are grouped into cohorts with
the same key range, filter, position and credit, and every event is matched once. A watcher's
*credit* is how many more events its client has allowed; they go to its *sink*, often a connection.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.kv import WatchEvents

from .history import EVENT_OVERHEAD_BYTES
from .matching import Matcher
from .watcher import EncodedBatch, WatcherState

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event

    from .matching import Span
    from .records import Events
    from .watcher import EventSink, Watcher, WatchFilter

PASS_WATCHERS_MAX: Final = 256
"""Limit on the watchers served by one pass."""
NEAR_REVISIONS: Final = 1000
"""Watchers that are less far behind share their passes; see `LaggingWatchers.take`."""
BATCH_BYTES_MAX: Final = 1 << 20
"""No further revision is added to a watch item that has reached this size."""

Source = Callable[[int], "Events | None"]
"""The events of a revision; None only if it was skipped, or is below the compact revision."""

_CohortKey = tuple["Span", "WatchFilter", int, int | None]


class Cohort:
    """Lagging watchers that get the same events during one pass."""

    __slots__ = ("_bytes", "_credit", "closed", "events", "last", "next", "watchers")

    def __init__(self, watcher: Watcher) -> None:
        self.watchers: list[Watcher] = []
        self.next = watcher.next_revision
        """The first revision that they have not received."""
        self.last = 0
        """The last revision of ``events``."""
        self.events: list[Event] = []
        self.closed = False
        """Whether their credit or the size limit is used up."""
        self._credit = watcher.credit
        self._bytes = 0

    def add(self, revision: int, events: list[Event]) -> None:
        """Add their events of one revision."""
        self.events += events
        self.last = revision
        for event in events:
            self._bytes += len(event.kv.key) + len(event.kv.value) + EVENT_OVERHEAD_BYTES
        is_out_of_credit = self._credit is not None and len(self.events) >= self._credit
        self.closed = is_out_of_credit or self._bytes >= BATCH_BYTES_MAX


class LaggingWatchers:
    """Lagging watchers with credit: ready for a pass, stalled by a full sink, or `deep` behind."""

    __slots__ = ("_ready", "_stalled", "deep")

    def __init__(self) -> None:
        self._ready: dict[Watcher, None] = {}
        self.deep: dict[Watcher, None] = {}
        """Watchers whose next revision is no longer in memory, and has to be read from disk."""
        self._stalled: dict[EventSink, dict[Watcher, None]] = {}

    @property
    def has_ready(self) -> bool:
        """Whether any watcher is waiting for a pass over the in-memory tail."""
        return bool(self._ready)

    @property
    def has_room_again(self) -> bool:
        """Whether a sink that was full has room again."""
        return any(not sink.is_full for sink in self._stalled)

    def add(self, watcher: Watcher) -> None:
        """Queue a watcher for the next pass."""
        watcher.state = WatcherState.READY
        self._ready[watcher] = None

    def stall(self, watcher: Watcher) -> None:
        """Park a watcher until its full sink has room again."""
        watcher.state = WatcherState.STALLED
        self._stalled.setdefault(watcher.sink, {})[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        """Forget a watcher, wherever it is."""
        self._ready.pop(watcher, None)
        self.deep.pop(watcher, None)
        stalled = self._stalled.get(watcher.sink)
        if stalled is not None:
            stalled.pop(watcher, None)
            if not stalled:
                del self._stalled[watcher.sink]

    def wake_sinks(self) -> None:
        """Queue the parked watchers whose sink has room again."""
        for sink, watchers in tuple(self._stalled.items()):
            if not sink.is_full:
                del self._stalled[sink]
                for watcher in watchers:
                    self.add(watcher)

    def take(self, first: int, last: int) -> list[Watcher]:
        """Dequeue watchers for a pass over the tail, from ``first`` to ``last``.

        Those before the tail go to `deep`. A pass starts at its oldest watcher, so it takes only
        watchers that are about equally far behind. The others are first in the next pass.
        """
        taken: list[Watcher] = []
        for watcher in tuple(islice(self._ready, PASS_WATCHERS_MAX)):
            if watcher.next_revision < first:
                self.deep[watcher] = None
            elif not taken or _magnitude(watcher, last) == _magnitude(taken[0], last):
                taken.append(watcher)
            else:
                continue
            del self._ready[watcher]
        return taken

    def take_for_fetch(self, first: int, last: int, prev_kv: bool) -> list[Watcher]:
        """Dequeue, for one pass, watchers that wait for the fetched revisions."""
        waiting = (watcher for watcher in self.deep if first <= watcher.next_revision <= last)
        served = (watcher for watcher in waiting if prev_kv or not watcher.needs_prev_kv)
        taken = list(islice(served, PASS_WATCHERS_MAX))
        for watcher in taken:
            del self.deep[watcher]
        return taken

    def feed(
        self,
        watchers: list[Watcher],
        source: Source,
        following: Callable[[int], int],
        last: int,
        budget: int | None,
    ) -> int:
        """Deliver missed events to watchers, up to a revision, and advance their positions.

        Args:
            watchers: Dequeued watchers; the caller must then requeue them, or mark them synced.
            source: Returns the events of a revision.
            following: Returns the next revision that was not skipped.
            last: The last revision to deliver.
            budget: Approximate limit on the events examined; None for no limit.

        Returns:
            How many events were examined; at least 1.
        """
        cohorts: dict[_CohortKey, Cohort] = {}
        matcher: Matcher[list[tuple[WatchFilter, Cohort]]] = Matcher()
        by_span: dict[Span, list[tuple[WatchFilter, Cohort]]] = {}
        for watcher in watchers:
            cohort_key = (watcher.span, watcher.variant, watcher.next_revision, watcher.credit)
            cohort = cohorts.get(cohort_key)
            if cohort is None:
                cohort = cohorts[cohort_key] = Cohort(watcher)
                if watcher.span not in by_span:
                    by_span[watcher.span] = []
                    matcher.add(watcher.span, by_span[watcher.span])
                by_span[watcher.span].append((watcher.variant, cohort))
            cohort.watchers.append(watcher)
        examined = 1
        unclosed = len(cohorts)
        revision = min((cohort.next for cohort in cohorts.values()), default=last + 1)
        while revision <= last and unclosed and (budget is None or examined <= budget):
            events = source(revision)
            if events is not None:
                examined += len(events)
                unclosed -= _match_revision(revision, events, matcher)
            revision = following(revision) if events is None else revision + 1
        for cohort in cohorts.values():
            _deliver(cohort, revision)
        return examined


def _magnitude(watcher: Watcher, last: int) -> int:
    """Return a number that rises by one whenever a watcher's backlog doubles."""
    return (max(0, last - watcher.next_revision) // NEAR_REVISIONS).bit_length()


def _match_revision(
    revision: int, events: Events, matcher: Matcher[list[tuple[WatchFilter, Cohort]]]
) -> int:
    """Add a revision's events to the matching cohorts; return how many cohorts that closes."""
    hits: dict[Cohort, tuple[WatchFilter, list[Event]]] = {}
    for space, event in events:
        for candidates in matcher.match(space, event.kv.key):
            for watch_filter, cohort in candidates:
                if cohort.closed or cohort.next > revision:
                    continue
                if cohort in hits:
                    hits[cohort][1].append(event)
                else:
                    hits[cohort] = (watch_filter, [event])
    closed = 0
    for cohort, (watch_filter, matched) in hits.items():
        seen = watch_filter.view(matched)
        if seen:
            cohort.add(revision, seen)
            closed += cohort.closed
    return closed


def _deliver(cohort: Cohort, revision: int) -> None:
    """Deliver a cohort's events; advance it to ``revision``, or to where it was closed."""
    reached = cohort.last + 1 if cohort.closed else max(revision, cohort.next)
    count = len(cohort.events)
    by_sink: dict[EventSink, list[Watcher]] = {}
    for watcher in cohort.watchers:
        by_sink.setdefault(watcher.sink, []).append(watcher)
    batch = EncodedBatch(WatchEvents(cohort.last, cohort.events)) if count else None
    for sink, watchers in by_sink.items():
        if batch is not None and sink.is_full:
            continue
        # A delivery before this one may have ended some of them.
        watchers = [watcher for watcher in watchers if watcher.state is WatcherState.READY]
        if not watchers:
            continue
        for watcher in watchers:
            watcher.next_revision = reached
            if watcher.credit is not None:
                watcher.credit -= count
        if batch is not None:
            sink.deliver([watcher.stream for watcher in watchers], cohort.last, batch)
