"""The events that a watch yields, and the stream that receives them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from .._connection.client_stream import CREDIT_ITEMS, ClientStream
from ..errors import error_from_wire
from ..protocol import kv

if TYPE_CHECKING:
    from collections.abc import Callable

    from msgspec import Raw

    from ..protocol.requests import BaseRequest


class Event(kv.Event, array_like=True, gc=False):
    """One change of one key.

    Attributes:
        type: 0 for put, 1 for delete; see `is_put` and `is_delete`.
        kv: The record after a put. For a delete, only the key, with the revision of the deletion as
            ``mod_revision``.
        prev_kv: The previous record, if the watch asks for it and it has not been compacted.
    """

    @property
    def synthetic(self) -> bool:
        """Whether a resync made it up, in place of changes that were compacted."""
        return False

    @property
    def is_put(self) -> bool:
        """Whether the key was written."""
        return self.type == kv.EventType.PUT

    @property
    def is_delete(self) -> bool:
        """Whether the key was deleted."""
        return self.type == kv.EventType.DELETE

    @property
    def key(self) -> bytes:
        """The key."""
        return self.kv.key

    @property
    def value(self) -> bytes:
        """The new value; empty for a delete."""
        return self.kv.value

    @property
    def revision(self) -> int:
        """The revision of the change."""
        return self.kv.mod_revision


class SyntheticEvent(Event, array_like=True, gc=False):
    """The difference in one key between the state that the reader last saw and a later one."""

    @property
    def synthetic(self) -> bool:
        """True."""
        return True


class _Events(msgspec.Struct, array_like=True, tag="events", gc=False):
    revision: int
    events: list[Event]


_WATCH_ITEM: Callable[[Raw], Any] = msgspec.msgpack.Decoder(
    _Events | kv.WatchProgress | kv.WatchCancelled
).decode


class EventStream(ClientStream[Event]):
    """The changes of a key or range.

    Attributes:
        next_revision: The first revision not yet received; 0 until the server has reported where
            the watch begins.
        progress_revision: The revision of the last progress notice; 0 before the first.
    """

    read = staticmethod(_WATCH_ITEM)

    def __init__(self, body: kv.Watch, credit: int = CREDIT_ITEMS) -> None:
        super().__init__()
        self.body = body
        self.credit = credit
        self.next_revision = body.start_revision
        self.progress_revision = 0

    def request(self) -> BaseRequest[Any]:
        return msgspec.structs.replace(
            self.body, start_revision=self.next_revision, credit=self.room()
        )

    def answered(self, revision: int, value: Any) -> None:
        if not self.next_revision:
            self.next_revision = revision + 1
        super().answered(revision, value)

    def deliver(self, raw: Raw) -> None:
        self.deliver_decoded(_WATCH_ITEM(raw))

    def deliver_decoded(self, item: Any) -> None:
        if type(item) is _Events:
            events, wanted = item.events, self.next_revision
            if events and events[0].kv.mod_revision < wanted:
                events = [event for event in events if event.kv.mod_revision >= wanted]
                self.owed += len(item.events) - len(events)
            if item.revision >= wanted:
                self.next_revision = item.revision + 1
            if events:
                self.items.extend(events)
                if self.wake is not None:
                    self.wake()
        elif type(item) is kv.WatchProgress:
            self.progress_revision = item.revision
            self.next_revision = max(self.next_revision, item.revision + 1)
        else:
            details = {"compact_revision": item.compact_revision} if item.compact_revision else {}
            self.set_exception(error_from_wire(item.code, item.message, details))
            return
        if not self.ready:
            self._establish()
