"""What the routes of cached lists keep between requests: parsed URLs, and answers as JSON.

Neither depends on the caller or on freshness. Each request is still authorized, and waits for its
read index, before `coordinator.api.listing` looks an answer up.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import msgspec
from msgspec import Struct

from coordinator.api.answer_cache import live_records

if TYPE_CHECKING:
    from collections.abc import Hashable, Mapping, Sequence

    from coordinator.api.reading import KeyRange
    from coordinator.state.keyspace import Keyspace
    from coordinator_sdk.protocol.kv import KeyValue

ANSWER_BYTES: Final = 32 << 20
"""The size of all cached answers, with the records that they were built from."""
REQUEST_BYTES: Final = 4 << 20
"""The size of all parsed URLs."""
ENTRY_OVERHEAD_BYTES: Final = 1024
RECORD_OVERHEAD_BYTES: Final = 200
PARSED_BYTES_PER_BYTE: Final = 24
"""An upper bound for the memory that one byte of a URL takes once it is parsed."""

ValueT = TypeVar("ValueT")

_encode = msgspec.msgpack.Encoder().encode


class SizedLru(Generic[ValueT]):
    """An LRU cache that is bounded in bytes; a value above a quarter of the bound is not kept.

    Attributes:
        size: The bytes of all values.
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
        """Store a value of ``size`` bytes, and evict the least recently used ones to make room."""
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


class JsonList(Struct, frozen=True):
    """An answer as JSON, except for its revision, which advances with unrelated changes too.

    Attributes:
        fields: The JSON object without its opening brace and without ``revision``.
        etag: The weak entity tag: a digest of ``fields``, so it is the same on every member.
        has_revision: Whether the answer begins with ``revision``.
    """

    fields: bytes
    etag: str
    has_revision: bool

    def body(self, revision: int) -> bytes:
        """Return the whole answer, as read at a revision."""
        start = b'{"revision":%d,' % revision if self.has_revision else b"{"
        return start + self.fields


@dataclass(slots=True)
class _Entry:
    answer: JsonList
    records: list[KeyValue]
    valid_at: int = -1
    """The last revision at which ``records`` were found to be the live ones."""


class ListCache:
    """The parsed URLs and the JSON answers of one member.

    Attributes:
        requests: Requests by their path and query, as FastAPI has parsed them.
        answers: Answers by their encoded request.
    """

    def __init__(self) -> None:
        self.requests: SizedLru[Struct] = SizedLru(REQUEST_BYTES)
        self.answers: SizedLru[_Entry] = SizedLru(ANSWER_BYTES)

    def request_of(self, scope: Mapping[str, Any]) -> Struct | None:
        """Return the request that a GET of this URL stands for; None if the URL is not known."""
        return self.requests.get((scope["raw_path"], scope["query_string"]))

    def keep_request(self, scope: Mapping[str, Any], request: Struct) -> None:
        """Remember the request that a GET of this URL stands for."""
        path, query = scope["raw_path"], scope["query_string"]
        size = ENTRY_OVERHEAD_BYTES + PARSED_BYTES_PER_BYTE * (len(path) + len(query))
        self.requests.put((path, query), request, size)

    def answer_of(
        self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]
    ) -> JsonList | None:
        """Return the answer to a request, if the records in ``ranges`` have not changed since."""
        entry = self.answers.get(key := _encode(request))
        if entry is None:
            return None
        if entry.valid_at != keyspace.revision:
            if entry.records != live_records(keyspace, ranges, len(entry.records)):
                self.answers.discard(key)
                return None
            entry.valid_at = keyspace.revision
        return entry.answer

    def keep_answer(self, request: Struct, answer: JsonList, records: list[KeyValue]) -> None:
        """Store the answer to a request, with all records that it depends on."""
        key = _encode(request)
        size = ENTRY_OVERHEAD_BYTES + len(key) + len(answer.fields)
        size += sum(RECORD_OVERHEAD_BYTES + len(one.key) + len(one.value) for one in records)
        self.answers.put(key, _Entry(answer, records), size)
