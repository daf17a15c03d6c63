"""The costliest requests of each front end, sized just under and just over each limit."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec

from coordinator.api.admission.untrusted import (
    ANY_REQUEST_BYTES,
    LOGIN_BYTES,
    VISITOR_POSITIONS,
    VISITOR_READ_BYTES,
)
from coordinator.api.item_limits import MAP_MAX
from coordinator.config import Config
from coordinator.net.grpc.classes import varint
from coordinator.server.websocket.pieces import WHOLE_REQUESTS
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.kv import Range, Txn
from coordinator_sdk.protocol.topics import TopicSubscribe

SHARED_TOPICS = "news.*"
"""Every visitor may read these topics, so all visitors can send the same bytes."""
BRANCHES = 42
"""Three levels of this many operations stay within the limit on nested transactions."""
ENVELOPE_BYTES = 64 << 10
MARGIN = 0.02
"""How far a request stays from its limit, which leaves room for its envelope."""

encode = msgspec.json.encode


def _nested(count: int, read: Any, transaction: Callable[[list[Any]], Any]) -> list[Any]:
    """Return the operations of a transaction that has ``count`` reads in nested transactions."""
    level = [read] * count
    while len(level) > BRANCHES:
        level = [transaction(level[at : at + BRANCHES]) for at in range(0, len(level), BRANCHES)]
    return level


def _json_txn(count: int) -> bytes:
    read = {"type": "range", "key": "a"}
    return encode({"success": _nested(count, read, lambda ops: {"type": "txn", "success": ops})})


def _gateway_txn(count: int) -> bytes:
    read = {"request_range": {"key": "YQ=="}}
    return encode({"success": _nested(count, read, lambda ops: {"request_txn": {"success": ops}})})


def _msgpack_txn(count: int) -> bytes:
    return msgspec.msgpack.encode(Txn([], _nested(count, Range(b"a"), lambda ops: Txn([], ops))))


def _protobuf_txn(count: int) -> bytes:
    success, request_range, request_txn, key = 2, 1, 4, 1

    def field(number: int, value: bytes) -> bytes:
        return varint(number << 3 | 2) + varint(len(value)) + value

    def transaction(operations: list[bytes]) -> bytes:
        return field(success, field(request_txn, b"".join(operations)))

    read = field(success, field(request_range, field(key, b"a")))
    return b"".join(_nested(count, read, transaction))


def _positions(count: int) -> dict[str, int]:
    return {f"news.{number:05x}": 0 for number in range(count)}


def _json_positions(count: int) -> bytes:
    return encode({"pattern": SHARED_TOPICS, "after": _positions(count)})


def _msgpack_positions(count: int) -> bytes:
    return MSGPACK.encode_value(TopicSubscribe("default", SHARED_TOPICS, after=_positions(count)))


def _header_filter(count: int) -> bytes:
    headers = {f"{number:x}": "x" * len(range(number, count, MAP_MAX)) for number in range(MAP_MAX)}
    return encode({"pattern": SHARED_TOPICS, "headers": headers})


@dataclass(frozen=True)
class Kind:
    """A request that can have any size.

    Attributes:
        front_end: A key of `FRONT_ENDS`.
        target: The operation or path.
        build: Encodes a body with a number of elements; None for a request without a body.
        count_max: The limit on that number, if there is one.
    """

    front_end: str
    target: str
    build: Callable[[int], bytes] | None = None
    count_max: int = 0

    def messages(self, *, is_over: bool) -> list[list[bytes]]:
        """Return a message for each limit, as the bodies of its requests."""
        if self.build is None:
            return [[b"{}"] * (self.count_max + is_over)] if self.count_max else [[b""]]
        largest = Config().max_request_bytes
        if self.front_end in ("json", "http", "gateway"):
            largest = largest * 4 // 3
        limits = (ANY_REQUEST_BYTES, LOGIN_BYTES, VISITOR_READ_BYTES, largest + ENVELOPE_BYTES)
        bodies = [fit(self.build, limit, is_over=is_over) for limit in limits]
        if self.count_max:
            bodies.insert(0, self.build(self.count_max + is_over))
        return [[body] for body in bodies]


def fit(build: Callable[[int], bytes], limit: int, *, is_over: bool) -> bytes:
    """Build a body whose size is just over or just under ``limit``."""
    wanted = limit * (1 + MARGIN if is_over else 1 - MARGIN)
    fixed = len(build(0))
    element = (len(build(1000)) - fixed) / 1000
    body = build(round((wanted - fixed) / element))
    assert (len(body) > limit) == is_over
    return body


KINDS = {
    "json transaction": Kind("json", "kv.txn", _json_txn),
    "json positions": Kind("json", "topics.subscribe", _json_positions, VISITOR_POSITIONS),
    "json filter": Kind("json", "topics.subscribe", _header_filter),
    "json listings": Kind("json", "topics.list", count_max=WHOLE_REQUESTS),
    "json token": Kind("json", "auth.reauthenticate", lambda size: encode({"token": "x" * size})),
    "msgpack transaction": Kind("msgpack", "kv.txn", _msgpack_txn),
    "msgpack positions": Kind("msgpack", "topics.subscribe", _msgpack_positions, VISITOR_POSITIONS),
    "http transaction": Kind("http", "/v1/kv/txn", _json_txn),
    "http listing": Kind("http", "/v1/topics"),
    "gateway transaction": Kind("gateway", "/v3/kv/txn", _gateway_txn),
    "grpc transaction": Kind("grpc", "/etcdserverpb.KV/Txn", _protobuf_txn),
    "grpc compressed transaction": Kind("grpc-gzip", "/etcdserverpb.KV/Txn", _protobuf_txn),
}
