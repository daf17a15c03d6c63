"""The Watch service: each stream carries many watches."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.api.login.authorization import authorize
from coordinator.compat.etcd_v3.authorization import AuthorizedCall, require_unexpired
from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import DUPLICATE_WATCH_ID, StatusError, etcd_error, status_of
from coordinator.compat.etcd_v3.messages import translate
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import WatchResponse, encoded, varint
from coordinator.net.grpc.codes import Code
from coordinator.state.keyspace import check
from coordinator.state.keyspace.watcher import EncodedBatch, WatcherState
from coordinator.wire.etcd_texts import COMPACTED, TOO_MANY_REQUESTS
from coordinator_sdk.errors import CoordinatorError, Exhausted, InvalidRequest, Unauthenticated
from coordinator_sdk.protocol.kv import Event, WatchCancelled, WatchEvents

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.compat.etcd_v3.services.service import Shared
    from coordinator.net.grpc.classes import Message
    from coordinator.state.keyspace.watcher import Watcher
    from coordinator_sdk.protocol.kv import Watch, WatchItem

FRAGMENT_BYTES = 2 << 20
"""Responses of this size or more are split, for watches that asked for fragments."""
CODEC = "etcd"
"""The key under which an `EncodedBatch` caches the result of `encode_item`."""
_WATCH_ID, _FRAGMENT, _EVENT = b"\x10", b"\x38\x01", b"\x5a"
"""Protobuf tags of the WatchResponse fields that are encoded by hand."""
_ALL_WATCHES = _WATCH_ID + varint(-1)
"""Watch id -1, which marks a progress response for the whole stream."""


class WatchService(EtcdService):
    """Serves etcd's Watch call."""

    NAME = "etcdserverpb.Watch"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [Served(self.method("Watch"), open_handler=partial(WatchCall, self.shared))]


class WatchCall(AuthorizedCall):
    """A stream of watches, which receives their events from the watch hub."""

    def __init__(self, shared: Shared, call: Call) -> None:
        super().__init__(shared.serving, call, is_counted=False)
        self._node = call.node
        self._headers = shared.headers
        self._watches_max = call.limits.streams_per_connection
        self._service_records = shared.service_records
        self._watchers: dict[int, Watcher] = {}
        self._ops: dict[int, Watch] = {}
        self._fragmented: set[int] = set()
        self._next_id = 0

    # ------------------------------------------------------------- requests of the client

    def received(self, message: Message) -> None:
        """Create or cancel a watch, or send progress."""
        kind = message.WhichOneof("request_union")
        if kind == "create_request":
            self._create(message.create_request)
        elif kind == "cancel_request":
            if message.cancel_request.watch_id in self._watchers:
                self._cancel(message.cancel_request.watch_id)
        elif kind == "progress_request":
            self._send_progress()

    def cancelled(self) -> None:
        """End all watches."""
        super().cancelled()
        self._watchers.clear()
        self._ops.clear()
        self._node.hub.remove(self)

    def _create(self, m: Message) -> None:
        op = translate.watch_of(m)
        reason = COMPACTED if m.start_revision < 0 else self._refusal_reason(m.watch_id, op)
        if reason:
            answer = WatchResponse(watch_id=-1, created=True, canceled=True, cancel_reason=reason)
            self._answer(answer)
            return
        watch_id = m.watch_id or self._free_id()
        self._answer(WatchResponse(watch_id=watch_id, created=True))
        if m.fragment:
            self._fragmented.add(watch_id)
        hub, records = self._node.hub, self._service_records
        watcher = hub.watch(self, watch_id, op if records is None else records.watched(op))
        if watcher.state is not WatcherState.GONE:
            self._watchers[watch_id] = watcher
            self.quota_use.hold(len(self._watchers))
            self._ops[watch_id] = op
        if hub.is_lagging:
            self._node.catch_up()

    def _refusal_reason(self, watch_id: int, op: Watch) -> str:
        """Return the reason why a watch can't be created; empty if it can."""
        if watch_id and watch_id in self._watchers:
            return DUPLICATE_WATCH_ID
        if len(self._watchers) >= self._watches_max:
            return _reason(etcd_error(TOO_MANY_REQUESTS))
        if self.call.token_error is not None:
            return _reason(self.call.token_error)
        try:
            check.check_watch(op)
            require_unexpired(self.call)
            authorize(self._node, self.call.caller, op)
            self.quota_use.check(self.call.caller)
        except InvalidRequest as error:
            return error.message
        except Exhausted as error:
            return _reason(StatusError(Code.RESOURCE_EXHAUSTED, error.message))
        except CoordinatorError as error:
            return _reason(status_of(error))
        return ""

    def authorize_again(self) -> Iterator[None]:
        """Cancel the watches that the caller has no permission for; yield after each check."""
        for watch_id in list(self._ops):
            op = self._ops.get(watch_id)
            if op is None:  # It has ended since the pass began.
                continue
            try:
                authorize(self._node, self.call.caller, op)
            except Unauthenticated as error:
                self.end(error)
                break
            except CoordinatorError as error:
                self._cancel(watch_id, _reason(status_of(error)))
            yield

    def end(self, error: CoordinatorError) -> None:
        """End all watches with the error, and then the call."""
        for watch_id in list(self._watchers):
            self._cancel(watch_id, _reason(status_of(error)))
        self.call.fail(0, error)

    def _cancel(self, watch_id: int, reason: str = "", compact_revision: int = 0) -> None:
        """Cancel a watch, and notify the client.

        Args:
            watch_id: The watch.
            reason: The error text; empty if the client asked for it or the history is compacted.
            compact_revision: The compact revision, if the watch needs history from before it.
        """
        self._watchers.pop(watch_id, None)
        self._ops.pop(watch_id, None)
        self._fragmented.discard(watch_id)
        self.quota_use.hold(len(self._watchers))
        self._node.hub.cancel(self, watch_id)
        answer = WatchResponse(
            watch_id=watch_id,
            canceled=True,
            cancel_reason=reason,
            compact_revision=compact_revision,
        )
        # Like etcd, leave the revision out when a watch is cancelled by compaction.
        revision = 0 if compact_revision else self._node.hub.revision
        self.call.send(self._headers.at(revision) + encoded(answer))

    def _free_id(self) -> int:
        while self._next_id in self._watchers:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _send_progress(self) -> None:
        """Send the stream's progress, unless one of its watches lags.

        Clients apply the response to every watch of the stream, even to those that are ahead.
        """
        if all(watcher.state is WatcherState.SYNCED for watcher in self._watchers.values()):
            self.call.send(self._headers.at(self._node.hub.revision) + _ALL_WATCHES)

    def _answer(self, answer: Message) -> None:
        self.call.send(self._headers.at(self._node.hub.latest) + encoded(answer))

    # ------------------------------------------------------------- events from the hub

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly."""
        return self.call.is_full

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Send a batch to some watches. Called in the node's turn, so it must not raise."""
        try:
            self._deliver(ids, revision, batch)
        except Exception as error:
            self._node.soon(partial(self.call.fail, 0, error))

    def _deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Send a batch, which is encoded only once for all etcd clients."""
        item = batch.item
        if isinstance(item, WatchCancelled):
            for watch_id in ids:
                self._cancel(watch_id, compact_revision=item.compact_revision)
            return
        is_progress = not isinstance(item, WatchEvents)
        if isinstance(item, WatchEvents) and item.events:
            compacted = self._node.keyspace.compact_revision
            if item.events[0].kv.mod_revision <= compacted:
                batch = EncodedBatch(_without_compacted(item, compacted))
        header = self._headers.at(revision if is_progress else self._node.hub.revision)
        for watch_id in ids:
            head = header + (_WATCH_ID + varint(watch_id) if watch_id else b"")
            if watch_id in self._fragmented:
                self._send_parts(head, batch)
            else:
                self.call.send(head + batch.encoded(CODEC, encode_item))

    def _send_parts(self, head: bytes, batch: EncodedBatch) -> None:
        whole = batch.encoded(CODEC, encode_item)
        if len(whole) < FRAGMENT_BYTES:
            self.call.send(head + whole)
            return
        assert isinstance(batch.item, WatchEvents)
        parts = fragments([_encoded_event(event) for event in batch.item.events])
        for part in parts[:-1]:
            self.call.send(head + _FRAGMENT + part)
        self.call.send(head + parts[-1])


def _reason(status: StatusError) -> str:
    """Format a status as a watch's cancel reason, in the form that etcd's Go clients parse."""
    return f"rpc error: code = {status.code.go_name} desc = {status.message}"


def _without_compacted(item: WatchEvents, compacted: int) -> WatchEvents:
    """Drop the previous values from events up to the compact revision: they are compacted."""
    events = [
        Event(event.type, event.kv) if event.kv.mod_revision <= compacted else event
        for event in item.events
    ]
    return WatchEvents(item.revision, events)


def encode_item(item: WatchItem) -> bytes:
    """Encode the events of an item as fields of a WatchResponse; progress has none."""
    if not isinstance(item, WatchEvents):
        return b""
    return b"".join(map(_encoded_event, item.events))


def _encoded_event(event: Any) -> bytes:
    data = encoded(translate.event(event))
    return _EVENT + varint(len(data)) + data


def fragments(events: list[bytes]) -> list[bytes]:
    """Group encoded events into responses of limited size."""
    parts: list[bytes] = []
    part: list[bytes] = []
    size = 0
    for event in events:
        if part and size + len(event) >= FRAGMENT_BYTES:
            parts.append(b"".join(part))
            part, size = [], 0
        part.append(event)
        size += len(event)
    parts.append(b"".join(part))
    return parts
