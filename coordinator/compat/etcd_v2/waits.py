"""Serve ``wait=true``: past events come from the history, and later ones from an ordinary watch."""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.api.http.credentials import authorization_of, is_basic
from coordinator.api.http.streamed_response import StreamedResponse
from coordinator.api.http.streaming import HttpStream, StandsStill
from coordinator.api.reading import read_range
from coordinator.compat.etcd_v2.history import SKIPPED_MAX, History, check_kept, cleared_before
from coordinator.compat.etcd_v2.nodes import (
    Result,
    TreeNode,
    end_of,
    key_of,
    lineage,
    node_of,
    note_key,
)
from coordinator.compat.etcd_v2.responses import Header, Problem, V2Error, json_line
from coordinator.compat.etcd_v2.tree import NODES_PER_TURN
from coordinator.state.keyspace.records import USER
from coordinator_sdk.errors import Compacted, Stopping
from coordinator_sdk.protocol.kv import Event, EventType, Range, Watch, WatchCancelled, WatchEvents
from coordinator_sdk.protocol.requests import items_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from starlette.types import Receive, Scope, Send

    from coordinator.api.login.caller import Caller
    from coordinator.compat.etcd_v2.forms import Form
    from coordinator.server.serving import Serving
    from coordinator_sdk.protocol.kv import KeyValue

_GO_CLIENT: Final = b"Go-http-client"
"""The start of the User-Agent of etcd's Go client, which ``etcdctl`` uses."""


class Wait:
    """One waiting request; after `open`, it is the ASGI application that sends the response."""

    def __init__(
        self,
        serving: Serving,
        history: History,
        form: Form,
        caller: Caller,
        headers: Sequence[Header],
    ) -> None:
        self._serving, self._member = serving, serving.node
        self._form, self.headers = form, headers
        self._opened_at = serving.node.revision
        self._stream = HttpStream(serving, caller, items_of(Watch))
        self._start = min(form.wait_index, (1 << 63) - 1) or self._opened_at + 1
        self._past = self._past_results(history)
        self._first: Result | None = None

    async def open(self, scope: Scope) -> None:
        """Start the watch, and find the first past event.

        Raises:
            V2Error: The history no longer has the requested index, or is too costly to search.
            CoordinatorError: The caller lacks the permission, or has too many streams.
        """
        serving, stream = self._serving, self._stream
        key = key_of(self._form.path)
        stream.admit(scope)
        try:
            check_kept(self._member.keyspace, self._start)
            credential = authorization_of(scope["headers"])
            if not is_basic(credential):
                stream.authenticate(serving.authenticator, credential)
            end = end_of(key) if self._form.recursive else b""
            start = max(self._start, self._opened_at + 1)
            serving.dispatcher.table[Watch](stream, 1, Watch(key, end, start, prev_kv=True))
            await stream.opened
            self._first = await anext(self._past, None)
        except BaseException as error:
            self._close()
            if isinstance(error, Compacted):
                raise V2Error(Problem.CLEARED, error.message) from None
            raise

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the headers at once, and then the events."""
        response = StreamedResponse(self._lines(scope))
        response.raw_headers = [*self.headers, (b"x-accel-buffering", b"no")]
        try:
            await response(scope, receive, send)
        finally:
            self._close()

    def _close(self) -> None:
        self._stream.end()
        del self._past  # It refers to this object, so only the garbage collector would free both.

    async def _lines(self, scope: Scope) -> AsyncIterator[bytes]:
        """Yield the events. If the watch cannot continue, the body ends, and clients ask again."""
        with contextlib.suppress(Compacted):
            async for result in self._all_results():
                yield json_line(result)
                if not self._form.stream:
                    return
                del result  # The next one may be hours away.
        if isinstance(self._stream.error, Stopping) and self._stream.transport is not None:
            # python-etcd raises on an empty body, but tries another member if the connection ends.
            # The Go client repeats a wait after an empty body, but fails if its only URL is cut.
            agent = dict(scope["headers"]).get(b"user-agent", b"")
            if not agent.startswith(_GO_CLIENT):
                self._stream.transport.abort()

    async def _all_results(self) -> AsyncIterator[Result]:
        past = self._past
        while self._first is not None:
            yield self._first
            if self._stream.error is not None:
                return
            self._first = await anext(past, None)
        async for queued in self._stream.queued():
            item = self._stream.decoded(queued)
            is_cut_off = isinstance(item, StandsStill) and item.leaderless_ms
            if is_cut_off or isinstance(item, WatchCancelled):
                return
            if isinstance(item, WatchEvents):
                async for result in self._results(item.events):
                    yield result
            del queued, item  # The next one may be hours away.

    async def _past_results(self, history: History) -> AsyncIterator[Result]:
        """Yield the events before the watch; raise `Compacted` if too many refreshes come first."""
        key, skipped = key_of(self._form.path), 0
        end = end_of(key) if self._form.recursive else key + b"\0"
        async for events in history.changes(key, end, self._start, self._opened_at):
            if skipped > SKIPPED_MAX and self._first is None:
                raise cleared_before(events[0].kv.mod_revision, self._start)
            async for result in self._results(events):
                yield result
            skipped += len({event.kv.mod_revision for event in events})

    async def _results(self, events: list[Event]) -> AsyncIterator[Result]:
        removed_key, removed_at = b"", 0
        for count, event in enumerate(events, 1):
            if count % NODES_PER_TURN == 0:
                await self._member.turns.next()
            key, revision = event.kv.key, event.kv.mod_revision
            if revision <= self._member.keyspace.compact_revision:
                raise Compacted("the previous node of the event is compacted")
            if revision == removed_at and key.startswith(removed_key):
                continue  # A directory is deleted before its contents, which have no v2 events.
            if event.type == EventType.PUT:
                new = node_of(event.kv)
                if new is not None and new.stored.action and self._is_visible(new, revision):
                    previous = await self._previous(event) if new.stored.replaces else None
                    yield new.writing(new.stored.action, previous)
            elif (old := node_of(await self._previous(event))) is not None:
                removed_key, removed_at = key, revision
                if self._is_visible(old, revision):
                    yield await self._removal(old, revision)

    async def _previous(self, event: Event) -> KeyValue | None:
        """Return the record that an event has replaced."""
        if event.prev_kv is not None:
            return event.prev_kv
        before = Range(event.kv.key, revision=event.kv.mod_revision - 1)
        return next(iter((await read_range(self._member, before)).kvs), None)

    def _is_visible(self, node: TreeNode, revision: int) -> bool:
        """As in etcd, hidden nodes below the watched one appear only in past events."""
        return revision <= self._opened_at or "/_" not in node.path[len(self._form.path) :]

    async def _removal(self, node: TreeNode, revision: int) -> Result:
        """Return the event of the highest node that was removed together with this one."""
        store = self._member.keyspace.stores[USER]
        for key in map(key_of, lineage(node.path)[:-1]):
            if store.find_at(key, revision - 1) and not store.find_at(key, revision):
                before = await read_range(self._member, Range(key, revision=revision - 1))
                node = node_of(before.kvs[0]) or node
                break
        for action in ("delete", "compareAndDelete"):
            notes = store.history.get(note_key(node.path, action), [])
            at = bisect_left(notes, revision, key=attrgetter("mod_revision"))
            if at < len(notes) and notes[at].mod_revision == revision:
                return node.removal(action, revision)
        return node.removal("expire" if node.record.lease else "delete", revision)
