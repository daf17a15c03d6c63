"""Ends what waits on behalf of a session when that session ends."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.sessions import records
from coordinator_sdk.errors import SessionNotFound
from coordinator_sdk.protocol.kv import Watch

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node
    from coordinator.state.keyspace.watcher import Watcher


class SessionEndWatch:
    """Calls ``on_end`` once, with the error to report, when a session ends from now on."""

    def __init__(self, node: Node, session: int, on_end: Callable[[SessionNotFound], None]) -> None:
        self._node = node
        self._session = session
        self._on_end = on_end
        self._watcher: Watcher | None = None
        self._watch()

    def _watch(self) -> None:
        start = self._node.keyspace.revision + 1
        watch = Watch(records.key(self._session), start_revision=start, space=SYSTEM)
        self._watcher = self._node.hub.watch_local(watch, lambda *_: self.check(), self._lost)

    def _lost(self, compact_revision: int) -> None:
        """Watch the session again, as a snapshot has replaced the state and events were missed."""
        self._watch()
        self.check()

    def check(self) -> None:
        """Report the end now if the session is already gone."""
        is_gone = self._node.keyspace.get(SYSTEM, records.key(self._session)) is None
        if is_gone and self._watcher is not None:
            self.cancel()
            self._on_end(records.not_found(self._session))

    def cancel(self) -> None:
        """Stop watching."""
        if self._watcher is not None:
            self._node.hub.cancel(self._watcher.sink, self._watcher.stream)
            self._watcher = None
