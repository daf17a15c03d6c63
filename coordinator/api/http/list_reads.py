"""Serve cached list queries over HTTP: from the cache where it is valid, and with an ETag.

The FastAPI route and `coordinator.server.http.shortcut` both answer through a `ListRead`.

A 304 response is as consistent as a full one, and its header gives the current revision. Very long
lists, past revisions, and ``/v1/services`` with authentication enabled are not cached.
"""

from __future__ import annotations

import asyncio
import hashlib
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from fastapi import Request, Response
from fastapi.telemetry import get_telemetry_data
from msgspec import UNSET, Struct, structs

from coordinator.api.answer_cache import RECORDS_MAX, live_records
from coordinator.api.connection import Connection
from coordinator.api.http.credentials import caller_of
from coordinator.api.http.errors import JSON_TYPE, NOSNIFF
from coordinator.api.http.headers import member_headers
from coordinator.api.http.json_writer import HTTP_JSON
from coordinator.api.long_answers import encoded_in_turns, long_list_of
from coordinator.api.reading import resolve
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.codec import MSGPACK

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from coordinator.api.answer_cache import AnswerCache, AnswerStore
    from coordinator.api.dispatch import Dispatcher
    from coordinator.api.http.credentials import Headers
    from coordinator.api.login.caller import Caller
    from coordinator.api.reading import KeyRange
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator_sdk.protocol.kv import KeyValue

WHOLE_LIST_RECORDS_MAX: Final = 10_000
"""A list without a ``limit`` is cached if it depends on at most this many records."""
IF_NONE_MATCH: Final = {
    "name": "If-None-Match",
    "in": "header",
    "description": (
        "The `ETag` of an earlier response; the status is 304 if the list is unchanged."
    ),
    "schema": {"type": "string"},
}
"""The OpenAPI parameter of cached lists."""
NOT_MODIFIED: Final = {
    "description": ("The list has not changed since the response with that `ETag`.")
}
"""The OpenAPI response with status 304."""
FORM: Final = "http"
"""The form of a `JsonList` in the `AnswerCache`."""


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


class ListResponse(NamedTuple):
    """A complete HTTP response, with lowercase header names."""

    body: bytes
    status: int
    headers: dict[str, str]


class ListRead(Connection):
    """One HTTP request for a cached list. It is also the `AnswerStore` of that request.

    Args:
        dispatcher: Serves the request.
        caller: The identity of the client.
        request: The list query.
        headers: The request's HTTP headers.
        done: Called once with the response or the error, possibly inside the node's turn.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        caller: Caller,
        request: Any,
        headers: Headers,
        done: Callable[[ListResponse | CoordinatorError], None],
    ) -> None:
        super().__init__(dispatcher.node, caller, MSGPACK, dispatcher.limits)
        self.clocks = {}
        self._dispatcher = dispatcher
        self._cache = dispatcher.answers
        self._request = request
        self._headers = headers
        self._done = done
        self._records: list[KeyValue] | None = None

    def start(self) -> None:
        """Serve the request."""
        try:
            self._dispatcher.read(self, self._request)
        except Exception as error:
            self.fail(0, error)

    def answer_store(self, cache: AnswerCache) -> AnswerStore:
        """See `Responder.answer_store`."""
        return self

    def get(self, keyspace: Keyspace, request: Struct, ranges: Sequence[KeyRange]) -> Struct | None:
        """See `AnswerStore.get`."""
        answer: JsonList | None = self._cache.find(FORM, keyspace, request, ranges)
        return answer

    def put(
        self,
        keyspace: Keyspace,
        request: Struct,
        ranges: Sequence[KeyRange],
        answer: Struct,
        field: str,
    ) -> Struct:
        """Keep the records of a current answer, which is cached once it is encoded."""
        most = RECORDS_MAX if self._request.limit else WHOLE_LIST_RECORDS_MAX
        self._records = live_records(keyspace, ranges, most)
        return answer

    def answer(self, id: int, revision: int, result: Struct | None) -> None:
        """Respond with a cached answer, or encode a new one."""
        assert result is not None
        self.end_request(id)
        if isinstance(result, JsonList):
            self._respond(result, revision, revision)
        elif long_list_of(result):
            self.spawn(id, self._encode_in_turns(revision, result))
        else:
            self._encode(revision, result)

    def _fail(self, id: int, error: CoordinatorError) -> None:
        self.end_request(id)
        self._finish(error)

    def _finish(self, outcome: ListResponse | CoordinatorError) -> None:
        self.end()
        self._done(outcome)

    async def _encode_in_turns(self, revision: int, result: Struct) -> None:
        self._encode(revision, await encoded_in_turns(self.node, HTTP_JSON, result))

    def _encode(self, revision: int, result: Struct) -> None:
        has_revision = "revision" in result.__struct_fields__
        list_revision = getattr(result, "revision", 0)
        if has_revision:
            result = structs.replace(result, revision=UNSET)
        fields = HTTP_JSON.encode(result)[1:]
        etag = f'W/"{hashlib.sha256(fields).hexdigest()[:32]}"'
        answer = JsonList(fields, etag, has_revision)
        if self._records is not None:
            self._cache.keep(FORM, self._request, answer, len(fields), self._records)
        self._respond(answer, revision, list_revision)

    def _respond(self, answer: JsonList, revision: int, list_revision: int) -> None:
        """Respond; the two revisions differ only for a read of the past."""
        headers = member_headers(self.node, revision) | NOSNIFF
        headers["etag"] = answer.etag
        headers["cache-control"] = "no-cache"
        if _has_etag(self._headers, answer.etag):
            self._finish(ListResponse(b"", 304, headers))
            return
        body = answer.body(list_revision)
        headers["content-length"] = str(len(body))
        headers["content-type"] = JSON_TYPE
        self._finish(ListResponse(body, 200, headers))


def _has_etag(headers: Headers, etag: str) -> bool:
    """Return whether ``If-None-Match`` names an entity tag, by the weak comparison of RFC 9110."""
    for name, value in headers:
        if name == b"if-none-match":
            tags = [tag.strip().removeprefix("W/") for tag in value.decode("latin-1").split(",")]
            if etag.removeprefix("W/") in tags or tags == ["*"]:
                return True
    return False


async def serve_list(request: Request, body: Struct) -> Response:
    """Serve the FastAPI route of a cached list, and remember what its URL stands for.

    Raises:
        CoordinatorError: The operation failed; the application's error handler builds the response.
    """
    state, scope = request.app.state, request.scope
    caller = await caller_of(request)
    done: asyncio.Future[ListResponse] = asyncio.get_running_loop().create_future()
    read = ListRead(state.dispatcher, caller, body, scope["headers"], partial(resolve, done))
    try:
        read.start()
        response = await done
    finally:
        read.end()
    if get_telemetry_data() is None:
        state.list_cache.keep_request(scope, body)
    else:
        # OpenTelemetry records only what FastAPI serves, and a remembered URL bypasses FastAPI.
        state.list_cache.clear()
    return Response(*response)
