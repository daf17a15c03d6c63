"""What the routes of cached lists keep between requests: parsed URLs, and answers as JSON.

Neither depends on the caller or on freshness. Each request is still authorized, and waits for its
read index, before `coordinator.api.listing` looks an answer up.

A list is not cached if it exceeds 8 MiB or 10,000 instances (2,000 if the request sets ``limit``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.api.answer_cache import SizedLru, ValidAnswers, key_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator_sdk.protocol.kv import KeyValue

ANSWER_BYTES: Final = 32 << 20
"""The size of all cached answers, with the records that they were built from."""
REQUEST_BYTES: Final = 4 << 20
"""The size of all parsed URLs."""
ENTRY_OVERHEAD_BYTES: Final = 1024
RECORD_OVERHEAD_BYTES: Final = 200
PARSED_BYTES_PER_BYTE: Final = 24
"""An upper bound for the memory that one byte of a URL takes once it is parsed."""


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


class ListCache:
    """The parsed URLs and the JSON answers of one member.

    Attributes:
        requests: Requests by their path and query, as FastAPI has parsed them.
        answers: Answers by their request.
    """

    def __init__(self) -> None:
        self.requests: SizedLru[Struct] = SizedLru(REQUEST_BYTES)
        self.answers: ValidAnswers[JsonList] = ValidAnswers(ANSWER_BYTES)

    def request_of(self, scope: Mapping[str, Any]) -> Struct | None:
        """Return the request that a GET of this URL stands for; None if the URL is not known."""
        return self.requests.get((scope["raw_path"], scope["query_string"]))

    def keep_request(self, scope: Mapping[str, Any], request: Struct) -> None:
        """Remember the request that a GET of this URL stands for."""
        path, query = scope["raw_path"], scope["query_string"]
        size = ENTRY_OVERHEAD_BYTES + PARSED_BYTES_PER_BYTE * (len(path) + len(query))
        self.requests.put((path, query), request, size)

    def keep_answer(self, request: Struct, answer: JsonList, records: list[KeyValue]) -> None:
        """Store the answer to a request, with all records that it depends on."""
        key = key_of(request)
        size = ENTRY_OVERHEAD_BYTES + len(key) + len(answer.fields)
        size += sum(RECORD_OVERHEAD_BYTES + len(one.key) + len(one.value) for one in records)
        self.answers.keep(key, answer, records, size)
