"""Delivers signals to listeners, and counts those that slow listeners lose.

Nothing is buffered: a listener without credit (its client allows no more), or whose connection is
full, loses the signals that arrive meanwhile. Once it can receive again it is sent their number, in
their place. The signals of one turn of the loop are encoded once for all listeners of a pattern.

No clock, no I/O: the scheduling and the connections are passed in.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coordinator.domains.topics.patterns import Patterns
from coordinator_sdk.protocol.signals import SignalBatch, SignalsLost, TopicSignal

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.connection import Connection

BATCH_SIGNALS_MAX = 500
"""Most signals in one item."""
BATCH_BYTES_MAX = 256 << 10
"""Most bytes of payloads and headers in one item, unless it is a single signal."""
ROUTES_MAX = 10_000
"""Most topics whose listeners are cached."""


@dataclass(slots=True, eq=False)
class _ListenerAudience:
    """The listeners of one pattern, and the signals that they are still to be sent."""

    members: dict[SignalListener, None] = field(default_factory=dict)
    pending: list[TopicSignal] = field(default_factory=list)


class SignalListener:
    """The stream of one listener; the connection controls it with `credit` and `cancel`.

    Attributes:
        pattern: The pattern of the topics that it listens to.
        lost: Lost signals that have not been reported to it yet.
    """

    __slots__ = ("_budget", "_is_deferred", "_listeners", "id", "lost", "outlet", "pattern")

    def __init__(
        self, listeners: Listeners, outlet: Connection, id: int, pattern: str, credit: int
    ) -> None:
        self.outlet = outlet
        self.id = id
        self.pattern = pattern
        self.lost = 0
        self._budget = credit or None
        self._is_deferred = False
        self._listeners = listeners

    def credit(self, amount: int) -> None:
        """Allow ``amount`` more signals."""
        if self._budget is not None:
            self._budget += amount
        self._report_lost()

    def cancel(self) -> None:
        """Stop listening."""
        self._listeners.remove(self)

    def take(self, wanted: int) -> int:
        """Return how many of ``wanted`` signals it can be sent, and count the others as lost."""
        room = wanted if self._budget is None else min(self._budget, wanted)
        if self.outlet.is_full:
            room = 0
        if room:
            self._report_lost()
            if self._budget is not None:
                self._budget -= room
        if room < wanted:
            self._lose(wanted - room)
        return room

    def put_back(self, count: int) -> None:
        """Count signals that it has taken as lost, because its connection has no room for them."""
        if self._budget is not None:
            self._budget += count
        self._lose(count)
        if not self._is_deferred:
            self._report_lost()

    def _lose(self, count: int) -> None:
        self.lost += count
        if self._budget != 0 and not self._is_deferred:
            self._is_deferred = self.outlet.defer(self._on_drained)

    def _on_drained(self) -> None:
        self._is_deferred = False
        self._report_lost()

    def _report_lost(self) -> None:
        if self.lost and not self.outlet.is_full and self._budget != 0:
            lost, self.lost = self.lost, 0
            self.outlet.send([self.id], SignalsLost(lost))


class Listeners:
    """The listeners of one namespace.

    Args:
        call_soon: Calls a function in the loop's next turn.
        on_idle: Called when the last listener is removed.

    Attributes:
        members: All listeners, oldest first.
        lost: How many signals they have lost by being too slow.
    """

    def __init__(
        self, call_soon: Callable[[Callable[[], None]], object], on_idle: Callable[[], None]
    ) -> None:
        self.members: dict[SignalListener, None] = {}
        self.lost = 0
        self._call_soon = call_soon
        self._on_idle = on_idle
        self._audiences: dict[str, _ListenerAudience] = {}
        self._patterns: Patterns[_ListenerAudience] = Patterns()
        self._routes: dict[str, list[_ListenerAudience]] = {}
        self._pending: list[_ListenerAudience] = []

    def add(self, outlet: Connection, id: int, pattern: str, credit: int = 0) -> SignalListener:
        """Add a stream of a connection as a listener."""
        audience = self._audiences.get(pattern)
        if audience is None:
            audience = self._audiences[pattern] = _ListenerAudience()
            self._patterns.add(pattern, audience)
            self._routes.clear()
        else:
            self._flush_audience(audience)  # Earlier signals are not for the new listener.
        listener = SignalListener(self, outlet, id, pattern, credit)
        self.members[listener] = audience.members[listener] = None
        return listener

    def remove(self, listener: SignalListener) -> None:
        """Remove a listener."""
        if listener not in self.members:
            return
        del self.members[listener]
        audience = self._audiences[listener.pattern]
        del audience.members[listener]
        if not audience.members:
            audience.pending.clear()
            del self._audiences[listener.pattern]
            self._patterns.remove(listener.pattern, audience)
            self._routes.clear()
        if not self.members:
            self._on_idle()

    def deliver(self, signal: TopicSignal) -> None:
        """Queue a signal for its listeners, to be sent at the end of this turn."""
        audiences = self._routes.get(signal.topic)
        if audiences is None:
            if len(self._routes) >= ROUTES_MAX:
                self._routes.clear()
            audiences = self._routes[signal.topic] = self._patterns.match(signal.topic)
        for audience in audiences:
            if not audience.pending:
                if not self._pending:
                    self._call_soon(self.flush)
                self._pending.append(audience)
            audience.pending.append(signal)

    def flush(self) -> None:
        """Send the queued signals."""
        audiences, self._pending = self._pending, []
        for audience in audiences:
            self._flush_audience(audience)

    def _flush_audience(self, audience: _ListenerAudience) -> None:
        pending, audience.pending = audience.pending, []
        for batch in batches_of(pending):
            self._send(audience, batch)

    def _send(self, audience: _ListenerAudience, batch: list[TopicSignal]) -> None:
        groups: dict[tuple[Connection, int], list[SignalListener]] = {}
        for listener in list(audience.members):
            room = listener.take(len(batch))
            self.lost += len(batch) - room
            if room:
                groups.setdefault((listener.outlet, room), []).append(listener)
        encoded: dict[tuple[str, int], bytes] = {}
        for (outlet, room), listeners in groups.items():
            codec = outlet.codec
            item = encoded.get((codec.name, room))
            if item is None:
                item = codec.encode_value(SignalBatch(batch[:room]))
                encoded[codec.name, room] = item
            served = outlet.room_for(len(item), len(listeners))
            if served:
                outlet.deliver([listener.id for listener in listeners[:served]], 0, item)
            for listener in listeners[served:]:
                listener.put_back(room)
                self.lost += room


def batches_of(signals: list[TopicSignal]) -> list[list[TopicSignal]]:
    """Split signals into batches of a bounded size."""
    batches: list[list[TopicSignal]] = []
    size = 0
    for signal in signals:
        own_size = len(signal.payload)
        if signal.headers:
            own_size += sum(len(name) + len(value) for name, value in signal.headers.items())
        size += own_size
        if not batches or size > BATCH_BYTES_MAX or len(batches[-1]) >= BATCH_SIGNALS_MAX:
            batches.append([])
            size = own_size
        batches[-1].append(signal)
    return batches
