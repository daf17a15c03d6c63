"""Hand-written HTTP routes for keys: the key in the path, the value as the body, and watches."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import unquote_to_bytes

from fastapi import Query, Request, Response

from coordinator.api.field_rules import invalid
from coordinator.api.http import conversion, models
from coordinator.api.http.json_writer import HTTP_JSON
from coordinator.api.http.models import IdText
from coordinator.api.http.routes import (
    ALWAYS,
    CHANGES,
    HISTORY_ERRORS,
    LAST_EVENT_ID,
    answer_headers,
    answer_json,
    call,
    documented,
    new_router,
    stream_content,
)
from coordinator.api.http.streaming import answer_stream
from coordinator.api.route import StreamPosition
from coordinator.operations.keyspace import JSON_KEYS_MAX, cap_limit
from coordinator_sdk import errors
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.kv import (
    FROM_KEY,
    Delete,
    DeleteResult,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Watch,
    prefix_end,
)
from coordinator_sdk.protocol.requests import items_of

router = new_router("Keys")
_BYTES = {"*/*": {"schema": {"type": "string", "format": "binary"}}}
Revision = Annotated[
    int, Query(ge=0, le=models.INT64_MAX, description="0 means the current revision.")
]
Limit = Annotated[
    int, Query(ge=0, le=models.INT64_MAX, description=f"0 means the maximum, {JSON_KEYS_MAX}.")
]


# ---------------------------------------------------------------- raw bytes of path and query


def path_key(request: Request) -> bytes:
    """Decode the key in a path: percent-encoding carries any byte."""
    raw: bytes = request.scope["raw_path"]
    return unquote_to_bytes(raw.removeprefix(b"/v1/kv/"))


def query_bytes(request: Request, name: str) -> bytes | None:
    """Decode a query parameter to bytes: percent-encoding carries any byte."""
    wanted = name.encode()
    for pair in request.scope["query_string"].split(b"&"):
        key, _, value = pair.partition(b"=")
        if key == wanted:
            return unquote_to_bytes(value.replace(b"+", b" "))
    return None


def _key_range(request: Request) -> tuple[bytes, bytes]:
    """Read the key range that the query asks for.

    Raises:
        InvalidRequest: ``prefix`` comes with ``start`` or ``end``.
    """
    prefix = query_bytes(request, "prefix")
    start, end = query_bytes(request, "start"), query_bytes(request, "end")
    if prefix is not None:
        if start is not None or end is not None:
            raise invalid("prefix", "cannot be combined with start or end")
        return (prefix, prefix_end(prefix)) if prefix else (b"\0", FROM_KEY)
    return start or b"\0", end or FROM_KEY


# ---------------------------------------------------------------- plain keys


@router.put(
    "/kv/{key:path}",
    summary="Write a key from the request body",
    operation_id="kv_put_raw",
    responses=documented(PutResult, 200, (*ALWAYS, *CHANGES, errors.LeaseNotFound)),
    openapi_extra={"requestBody": {"content": _BYTES, "required": False}},
)
async def _put(
    request: Request, key: str, lease: IdText | None = None, prev_kv: bool = False
) -> Response:
    value = await request.body()
    body = Put(path_key(request), value, lease or 0, prev_kv)
    revision, result = await call(request, body)
    return answer_json(request, result, revision)


@router.get(
    "/kv/{key:path}",
    summary="Read a key or its raw value",
    operation_id="kv_get",
    responses=documented(KeyValue, 200, (*ALWAYS, NotFound, *HISTORY_ERRORS)),
)
async def _get(
    request: Request,
    key: str,
    revision: Revision = 0,
    serializable: bool = False,
    raw: bool = False,
) -> Response:
    name = path_key(request)
    body = Range(name, revision=revision, serializable=serializable)
    at, result = await call(request, body)
    if not result.kvs:
        raise NotFound("no such key", key=conversion.text_of(name)[0])
    (record,) = result.kvs
    if not raw:
        return answer_json(request, record, at)
    headers = answer_headers(request)
    headers["coordinator-mod-revision"] = str(record.mod_revision)
    headers["content-security-policy"] = "sandbox"
    headers["x-content-type-options"] = "nosniff"
    return Response(record.value, 200, headers, "application/octet-stream")


@router.delete(
    "/kv/{key:path}",
    summary="Delete a key, or with prefix=true all keys that start with it",
    operation_id="kv_delete_raw",
    responses=documented(DeleteResult, 200, (*ALWAYS, errors.OutcomeUnknown)),
)
async def _delete(
    request: Request, key: str, prefix: bool = False, prev_kv: bool = False
) -> Response:
    name = path_key(request)
    end = prefix_end(name) if prefix and name else b""
    revision, result = await call(request, Delete(name, end, prev_kv))
    return answer_json(request, result, revision)


@router.get(
    "/kv",
    summary="Read the keys of a prefix, or from start up to but not including end",
    operation_id="kv_list",
    responses=documented(RangeResult, 200, (*ALWAYS, *HISTORY_ERRORS)),
)
async def _list(
    request: Request,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    limit: Limit = 0,
    revision: Revision = 0,
    keys_only: bool = False,
    count_only: bool = False,
    serializable: bool = False,
) -> Response:
    first, last = _key_range(request)
    body = Range(
        first,
        last,
        limit,
        revision,
        keys_only=keys_only,
        count_only=count_only,
        serializable=serializable,
    )
    cap_limit(body)
    at, result = await call(request, body)
    return answer_json(request, await HTTP_JSON.encode_in_turns(request.app.state.node, result), at)


# ---------------------------------------------------------------- watching


@router.get(
    "/watch",
    summary="Stream changes to a key, prefix or range",
    description=(
        "Server-sent events, or with `Accept: application/x-ndjson` one object per line. "
        "A browser that reconnects resumes after its `Last-Event-ID`."
    ),
    openapi_extra=LAST_EVENT_ID,
    operation_id="watch_create",
    responses=documented(stream_content(items_of(Watch)), 200, (*ALWAYS, *HISTORY_ERRORS)),
)
async def _watch(
    request: Request,
    key: str | None = None,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    start_revision: Revision = 0,
    prev_kv: bool = False,
) -> Response:
    single = query_bytes(request, "key")
    first, last = (single, b"") if single is not None else _key_range(request)
    body = Watch(first, last, start_revision, prev_kv, progress=True)
    return await answer_stream(request, body, _KeyPosition(body))


class _KeyPosition(StreamPosition):
    """The position of a watch of keys, which always starts at a revision."""

    def resume(self, last: int, compacted: int) -> None:
        """Resume the watch after a revision; if that is compacted, the watch reports it."""
        self.body.start_revision = last + 1
