"""A cache of answers with long lists; most are requested again before anything changes.

An entry is valid while the records that it was built from are the live ones. Checking that is much
cheaper than building the answer.

All interfaces share one cache, in which each keeps answers in the form that it sends. No entry
depends on the caller: `coordinator.api.listing` authorizes each request before it looks one up.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Generic, Protocol, TypeVar

import msgspec
from msgspec import Struct

from coordinator.api.long_answers import with_encoded_list
from coordinator.state.keyspace.records import SYSTEM

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from coordinator.api.reading import KeyRange
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator_sdk.protocol.codec import ServerCodec
    from coordinator_sdk.protocol.kv import KeyValue

ITEMS_MIN: Final = 50
"""Shorter lists are not cached: building them is as fast as looking them up."""
RECORDS_MAX: Final = 2000
"""Answers that depend on more records are not cached."""
ANSWER_BYTES: Final = 32 << 20
"""The size of all cached answers, with the records that they were built from."""
ENTRY_OVERHEAD_BYTES: Final = 1024
RECORD_OVERHEAD_BYTES: Final = 200

ValueT = TypeVar("ValueT")

_encode = msgspec.msgpack.Encoder().encode


class AnswerStore(Protocol):
    """Keeps answers in the `AnswerCache`, in the form that one kind of connection sends."""

    def get(self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]) -> Struct | None:
        """Return the cached answer to a request, if it is still valid.

        Args:
            keyspace: The published state.
            request: The request.
            ranges: All records that the answer depends on.
        """

    def put(
        self,
        keyspace: Keyspace,
        request: Struct,
        ranges: Sequence[KeyRange],
        answer: Struct,
        field: str,
    ) -> Struct:
        """Cache a current answer whose list is in ``field``, and return the answer to send."""


class SizedLru(Generic[ValueT]):
    """An LRU cache that is bounded in size; a value above a quarter of the bound is not kept.

    Attributes:
        size: The sum of the sizes of all values.
    """

    def __init__(self, size_max: int) -> None:
        self._size_max = size_max
        self._entries: OrderedDict[Hashable, tuple[ValueT, int]] = OrderedDict()
        self.size = 0

    def get(self, key: Hashable) -> ValueT | None:
        """Return the value of a key, or None."""
        entry = self._entries.get(key)
        if entry is None:
            return None
        self._entries.move_to_end(key)
        return entry[0]

    def put(self, key: Hashable, value: ValueT, size: int) -> None:
        """Store a value of the given size, and evict the least recently used ones to make room."""
        self.discard(key)
        if size > self._size_max // 4:
            return
        self._entries[key] = value, size
        self.size += size
        while self.size > self._size_max:
            self.discard(next(iter(self._entries)))

    def discard(self, key: Hashable) -> None:
        """Remove a key, if it is present."""
        if (entry := self._entries.pop(key, None)) is not None:
            self.size -= entry[1]

    def clear(self) -> None:
        """Remove all keys."""
        self._entries.clear()
        self.size = 0


@dataclass(slots=True)
class _Entry:
    answer: Any
    records: list[KeyValue]
    valid_at: int = -1
    """The last revision at which ``records`` were found to be the live ones."""


class AnswerCache(SizedLru[_Entry]):
    """Answers by form and request; each is served only while its records are the live ones."""

    def __init__(self) -> None:
        super().__init__(ANSWER_BYTES)

    def find(
        self, form: str, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]
    ) -> Any:
        """Return the answer to a request, if the records in ``ranges`` have not changed since."""
        key = form, _encode(request)
        found = self._entries.get(key)  # Inlines `get`: this path is hot.
        if found is None:
            return None
        entry = found[0]
        if entry.valid_at != keyspace.revision:
            if entry.records != live_records(keyspace, ranges, len(entry.records)):
                self.discard(key)
                return None
            entry.valid_at = keyspace.revision
        self._entries.move_to_end(key)
        return entry.answer

    def keep(
        self, form: str, request: Struct, answer: Any, size: int, records: list[KeyValue]
    ) -> None:
        """Store an answer of ``size`` bytes, with all records that it depends on."""
        encoded = _encode(request)
        size += ENTRY_OVERHEAD_BYTES + len(encoded)
        size += sum(RECORD_OVERHEAD_BYTES + len(one.key) + len(one.value) for one in records)
        self.put((form, encoded), _Entry(answer, records), size)


class EncodedLists:
    """The `AnswerStore` of a WebSocket: the list of an answer is kept in the connection's codec."""

    def __init__(self, cache: AnswerCache, codec: ServerCodec) -> None:
        self._cache = cache
        self._codec = codec

    def get(self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]) -> Struct | None:
        """See `AnswerStore.get`."""
        answer: Struct | None = self._cache.find(self._codec.name, keyspace, request, ranges)
        if answer is not None and "revision" in answer.__struct_fields__:
            return msgspec.structs.replace(answer, revision=keyspace.revision)
        return answer

    def put(
        self,
        keyspace: Keyspace,
        request: Struct,
        ranges: Sequence[KeyRange],
        answer: Struct,
        field: str,
    ) -> Struct:
        """See `AnswerStore.put`."""
        items = getattr(answer, field)
        if len(items) < ITEMS_MIN or (records := live_records(keyspace, ranges)) is None:
            return answer
        codec = self._codec
        answer = with_encoded_list(codec, answer, field, codec.encode_items(answer, field, items))
        self._cache.keep(codec.name, request, answer, len(getattr(answer, field)), records)
        return answer


def live_records(
    keyspace: Keyspace, ranges: Sequence[KeyRange], most: int = RECORDS_MAX
) -> list[KeyValue] | None:
    """Return the live records in the ranges; None above ``most``, or in a half-applied entry."""
    if keyspace.open is not None and keyspace.open.changed:
        return None
    store, names = keyspace.stores[SYSTEM], list[bytes]()
    for start, end in ranges:
        if start < end:
            names += store.keys.first(start, end, most + 1)
        if len(names) > most:
            return None
    return list(map(store.live.__getitem__, names))
