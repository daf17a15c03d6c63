"""A cache of answers with long lists; most are requested again before anything changes.

An entry is valid while the records that it was built from are the live ones. Checking that is much
cheaper than building the answer.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

import msgspec
from msgspec import Raw, Struct

from coordinator.state.keyspace import SYSTEM
from coordinator_sdk.protocol.codec import MSGPACK

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.api.reading import KeyRange
    from coordinator.state.keyspace import Keyspace
    from coordinator_sdk.protocol.kv import KeyValue

ITEMS_MIN: Final = 50
"""Shorter lists are not cached: building them is as fast as looking them up."""
RECORDS_MAX: Final = 2000
"""Answers that depend on more records are not cached."""
ANSWERS_MAX: Final = 16
BYTES_MAX: Final = 1 << 20
"""The number of cached answers, and the size of one."""

_encode = msgspec.msgpack.Encoder().encode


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


@dataclass(slots=True)
class _Entry:
    answer: Struct
    records: list[KeyValue]
    valid_at: int = -1
    """The last revision at which ``records`` were found to be the live ones."""


class AnswerCache:
    """An LRU cache of answers by request; their lists are stored as MessagePack."""

    def __init__(self) -> None:
        self._answers: OrderedDict[bytes, _Entry] = OrderedDict()

    def clear(self) -> None:
        """Remove all answers; a state that replaces this one may have the same revision."""
        self._answers.clear()

    def get(self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]) -> Struct | None:
        """See `AnswerStore.get`."""
        entry = self._answers.get(key := _encode(request))
        if entry is None:
            return None
        if entry.valid_at != keyspace.revision:
            if entry.records != live_records(keyspace, ranges):
                return None
            entry.valid_at = keyspace.revision
        self._answers.move_to_end(key)
        answer = entry.answer
        if "revision" in answer.__struct_fields__:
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
            self._answers[_encode(request)] = _Entry(answer, records)
            if len(self._answers) > ANSWERS_MAX:
                self._answers.popitem(last=False)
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
