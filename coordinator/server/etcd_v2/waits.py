"""Serve ``wait=true`` with an ordinary watch, whose events become v2 events."""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from operator import attrgetter
from typing import TYPE_CHECKING

from coordinator.api.http.credentials import is_basic, tls_of, transport_of
from coordinator.api.http.streamed_response import StreamedResponse
from coordinator.api.http.streaming import HttpStream, StandsStill
from coordinator.api.limits.quotas import QuotaUse
from coordinator.api.limits.untrusted import untrusted_account
from coordinator.api.reading import read_range
from coordinator.server.etcd_v2.callers import v2_credential
from coordinator.server.etcd_v2.nodes import (
    Result,
    TreeNode,
    end_of,
    key_of,
    lineage,
    node_of,
    note_key,
)
from coordinator.server.etcd_v2.responses import Header, Problem, V2Error, json_line
from coordinator.server.etcd_v2.tree import NODES_PER_TURN
from coordinator.state.keyspace import USER
from coordinator_sdk.errors import Compacted
from coordinator_sdk.protocol.kv import Event, EventType, Range, Watch, WatchCancelled, WatchEvents
from coordinator_sdk.protocol.requests import items_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from starlette.types import Receive, Scope, Send

    from coordinator.api.login.caller import Caller
    from coordinator.server.etcd_v2.forms import Form
    from coordinator.server.serving import Serving


class Wait:
    """One waiting request; after `open`, it is the ASGI application that sends the response."""

    def __init__(
        self, serving: Serving, form: Form, caller: Caller, headers: Sequence[Header]
    ) -> None:
        self._serving, self._member = serving, serving.node
        self._form, self.headers = form, headers
        self._opened_at = serving.node.revision
        self._stream = HttpStream(serving.node, caller, serving.limits, items_of(Watch))

    async def open(self, scope: Scope) -> None:
        """Start the watch.

        Raises:
            V2Error: The history no longer has the requested index.
            CoordinatorError: The caller lacks the permission, or has too many streams.
        """
        serving, stream, keyspace = self._serving, self._stream, self._member.keyspace
        key, caller = key_of(self._form.path), stream.caller
        start = min(self._form.wait_index, (1 << 63) - 1) or self._opened_at + 1
        # An event's previous node is from the revision before it.
        cleared = max(keyspace.compact_revision, keyspace.log.lost_until(start))
        if start <= cleared:
            cause = f"the requested history has been cleared [{cleared + 1}/{start}]"
            raise V2Error(Problem.CLEARED, cause)
        stream.tls, stream.transport = tls_of(scope), transport_of(scope)
        if untrusted_account(self._member, caller):
            stream.buffers = serving.quotas.untrusted_buffers
        stream.quota_use = QuotaUse(serving.quotas, serving.quotas.streams, caller)
        serving.admit_stream(stream, caller)
        try:
            credential = v2_credential(scope, serving)
            if not is_basic(credential):
                stream.authenticate(serving.authenticator, credential)
            end = end_of(key) if self._form.recursive else b""
            serving.dispatcher.table[Watch](stream, 1, Watch(key, end, start, prev_kv=True))
            await stream.opened
        except BaseException:
            self._close()
            raise

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the headers at once, and then the events."""
        response = StreamedResponse(self._lines())
        response.raw_headers = [*self.headers, (b"x-accel-buffering", b"no")]
        try:
            await response(scope, receive, send)
        finally:
            self._close()

    def _close(self) -> None:
        self._serving.forget_stream(self._stream)
        self._stream.end()

    async def _lines(self) -> AsyncIterator[bytes]:
        """Yield the events. If the watch cannot continue, the body ends, and clients ask again."""
        with contextlib.suppress(Compacted):
            async for item in self._stream.items():
                is_cut_off = isinstance(item, StandsStill) and item.leaderless_ms
                if is_cut_off or isinstance(item, WatchCancelled):
                    return
                if isinstance(item, WatchEvents):
                    async for result in self._results(item.events):
                        yield json_line(result)
                        if not self._form.stream:
                            return
                del item  # The next one may be hours away.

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
                    yield new.writing(new.stored.action, event.prev_kv)
            elif (old := node_of(event.prev_kv)) is not None:
                removed_key, removed_at = key, revision
                if self._is_visible(old, revision):
                    yield await self._removal(old, revision)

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
