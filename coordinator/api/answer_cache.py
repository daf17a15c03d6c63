"""A cache of answers with long lists; most are requested again before anything changes.

An entry is valid while the records that it was built from are the live ones. Checking that is much
cheaper than building the answer.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Generic, Protocol, TypeVar

import msgspec
from msgspec import Raw, Struct

from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.codec import MSGPACK

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from coordinator.api.reading import KeyRange
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator_sdk.protocol.kv import KeyValue

ITEMS_MIN: Final = 50
"""Shorter lists are not cached: building them is as fast as looking them up."""
RECORDS_MAX: Final = 2000
"""Answers that depend on more records are not cached."""
ANSWERS_MAX: Final = 16
BYTES_MAX: Final = 1 << 20
"""The number of cached answers, and the size of one."""

ValueT = TypeVar("ValueT")

key_of = msgspec.msgpack.Encoder().encode
"""Returns the key under which the answer to a request is cached."""


class AnswerStore(Protocol):
    """A cache of answers, in the form in which one kind of connection sends them."""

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
class _Entry(Generic[ValueT]):
    answer: ValueT
    records: list[KeyValue]
    valid_at: int = -1
    """The last revision at which ``records`` were found to be the live ones."""


class ValidAnswers(SizedLru[_Entry[ValueT]]):
    """Answers in any encoding, each of which is served only while its records are the live ones."""

    def find(
        self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]
    ) -> ValueT | None:
        """Return the answer to a request, if the records in ``ranges`` have not changed since."""
        found = self._entries.get(key := key_of(request))  # Inlines `get`: this path is hot.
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

    def keep(self, key: bytes, answer: ValueT, records: list[KeyValue], size: int) -> None:
        """Store an answer under the `key_of` its request, with all records that it depends on."""
        self.put(key, _Entry(answer, records), size)


class AnswerCache:
    """An LRU cache of answers by request; their lists are stored as MessagePack."""

    def __init__(self) -> None:
        self._answers: ValidAnswers[Struct] = ValidAnswers(ANSWERS_MAX)

    def clear(self) -> None:
        """Remove all answers; a state that replaces this one may have the same revision."""
        self._answers.clear()

    def get(self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]) -> Struct | None:
        """See `AnswerStore.get`."""
        answer = self._answers.find(keyspace, request, ranges)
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
        encoded = Raw(MSGPACK.encode_value(items))
        answer = msgspec.structs.replace(answer, **{field: encoded})
        if len(encoded) <= BYTES_MAX:
            self._answers.keep(key_of(request), answer, records, size=1)  # The bound is a count.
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
