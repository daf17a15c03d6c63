"""The RangeStream call: a range of any size, sent in portions that all show one revision."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.compat.etcd_v3.calls import ITEMS_PER_TURN, PORTION_BYTES, until_read
from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.messages import translate
from coordinator.net.grpc.classes import METHODS, encoded
from coordinator.net.grpc.codes import Code
from coordinator.state.keyspace import check
from coordinator.state.keyspace.selection import is_filtered
from coordinator_sdk.protocol.kv import KeyValue, Range, SortOrder, SortTarget

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.compat.etcd_v3.services.service import Shared
    from coordinator.net.grpc.classes import Message

_METHOD: Final = METHODS["/etcdserverpb.KV/RangeStream"]


def stream_range(shared: Shared, call: Call, message: Message) -> None:
    """Check a RangeStream request, and start to send its keys."""
    op = translate.range_of(message)
    check.check(op, strict=False)
    is_ascending = op.sort_target == SortTarget.KEY and op.sort_order == SortOrder.ASCEND
    if op.sort_order != SortOrder.NONE and not is_ascending:
        raise _unsupported("custom sort orders")
    if is_filtered(op):
        raise _unsupported("revision filters")
    call.spawn(0, _send(shared, call, op))


async def _send(shared: Shared, call: Call, op: Range) -> None:
    """Read the whole range at once, at one revision, and encode it in portions."""
    revision, result = await shared.operations.call(op, call.caller)
    last: Any = _METHOD.response()
    last.range_response.more, last.range_response.count = result.more, result.count
    # The first two bytes are the tag and the length of the header's field.
    last.range_response.header.MergeFromString(shared.headers.at(revision)[2:])
    for portion in portions(result.kvs):
        answer = _METHOD.response() if portion[-1] is not result.kvs[-1] else last
        answer.range_response.kvs.extend(map(translate.key_value, portion))
        await until_read(call)
        call.send(encoded(answer))
        await call.node.turns.next()
    if not result.kvs:
        call.send(encoded(last))
    call.finish()


def portions(kvs: list[KeyValue]) -> Iterator[list[KeyValue]]:
    """Split records into portions of limited count and size; a larger record is its own portion."""
    portion: list[KeyValue] = []
    size = 0
    for kv in kvs:
        kv_bytes = len(kv.key) + len(kv.value)
        if portion and (len(portion) == ITEMS_PER_TURN or size + kv_bytes > PORTION_BYTES):
            yield portion
            portion, size = [], 0
        portion.append(kv)
        size += kv_bytes
    if portion:
        yield portion


def _unsupported(what: str) -> StatusError:
    return StatusError(Code.UNIMPLEMENTED, f"RangeStream does not support {what}")
