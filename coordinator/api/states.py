"""Streams of a state that is derived from a few records, and sent again when they change."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from coordinator.api.reading import NowView
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.kv import Watch, WatchCancelled

if TYPE_CHECKING:
    from collections.abc import Callable

    from msgspec import Struct

    from coordinator.api.connection import Connection
    from coordinator.api.reading import View
    from coordinator.state.keyspace.watcher import EncodedBatch


@dataclass(eq=False)
class StateFollower:
    """A stream of the states of one object.

    Each item is the state at that moment, so a client that reads slowly gets the newest one.

    Attributes:
        connection: The client's connection.
        id: The request that opened the stream.
        keys: The records that change when the state does.
        read: Reads the state; None if there is nothing to send. An error ends the stream.
        throttle: Given the state just sent, returns for how many seconds the first record is not
            watched; the next state then covers all its changes. For objects with many followers.
    """

    connection: Connection
    id: int
    keys: tuple[bytes, ...]
    read: Callable[[View], Struct | None]
    throttle: Callable[[Any], float]
    _last: Struct | None = None
    _is_throttled: bool = False
    _is_deferred: bool = False
    _is_closed: bool = False
    is_full = False

    def open(self) -> None:
        """Watch the records from the next revision on."""
        for stream in range(len(self.keys)):
            self._watch(stream)

    def _watch(self, stream: int) -> None:
        node = self.connection.node
        node.hub.cancel(self, stream)
        watch = Watch(self.keys[stream], start_revision=node.keyspace.revision + 1, space=SYSTEM)
        node.hub.watch(self, stream, watch)

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Receive a change of a record from the watch hub."""
        try:
            if isinstance(batch.item, WatchCancelled):
                # A snapshot replaced the state, without the history in between.
                self.open()
            self.send_state()
        except Exception as error:
            self.connection.fail_streams([self.id], error)

    def send_state(self) -> None:
        """Send the state if it has changed, once the client has read the last one."""
        connection = self.connection
        if self._is_closed or self._is_deferred or connection.is_closed:
            return
        if connection.defer(self._resume):
            self._is_deferred = True
            return
        try:
            state = self.read(NowView(connection.node.keyspace))
        except CoordinatorError as error:
            self._is_closed = True
            connection.fail(self.id, error)
            return
        if state is not None and state != self._last:
            self._last = state
            connection.send([self.id], state)
            seconds = self.throttle(state)
            if seconds and not self._is_throttled:
                self._is_throttled = True
                connection.node.hub.cancel(self, 0)
                asyncio.get_running_loop().call_later(seconds, self._end_throttle)

    def _end_throttle(self) -> None:
        self._is_throttled = False
        if not self._is_closed:
            self._watch(0)
            self.send_state()

    def _resume(self) -> None:
        self._is_deferred = False
        self.send_state()

    def cancel(self) -> None:
        """End the stream, also if it is deferred or throttled."""
        self._is_closed = True
        self.connection.node.hub.remove(self)

    def credit(self, amount: int) -> None:
        """Ignore credit: only the current state is sent."""


def follow_state(
    connection: Connection,
    id: int,
    request: Any,
    keys: tuple[bytes, ...],
    read: Callable[[View], Struct | None],
    throttle: Callable[[Any], float] = lambda state: 0.0,
) -> None:
    """Open a stream that follows a state; see `StateFollower`."""
    follower = StateFollower(connection, id, keys, read, throttle)
    connection.open_stream(id, follower, request)
    connection.answer(id, connection.node.keyspace.revision, None)
    follower.open()
    follower.send_state()
