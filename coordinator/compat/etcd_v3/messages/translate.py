"""Translate etcd's requests to keyspace operations, and their results to responses. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.element_counts import TXN_LISTS, check_txn_level
from coordinator.net.grpc.classes import (
    DeleteRangeResponse,
    EventMessage,
    KeyValueMessage,
    Message,
    PutResponse,
    RangeResponse,
    TxnResponse,
)
from coordinator.state.keyspace.check import OPS_MAX
from coordinator_sdk.protocol.kv import (
    Compare,
    Delete,
    DeleteResult,
    Event,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
    Watch,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

NO_PUT, NO_DELETE = 0, 1
_NUMBERS = ("version", "create_revision", "mod_revision", "", "lease")
"""The field that holds a compare's number, by target; the VALUE target has bytes instead."""
_VALUE_TARGET = 3


# ---------------------------------------------------------------- requests


def put_of(m: Message) -> Put:
    """Translate a PutRequest."""
    return Put(m.key, m.value, m.lease, m.prev_kv, m.ignore_value, m.ignore_lease)


def range_of(m: Message) -> Range:
    """Translate a RangeRequest; a negative revision means the current one."""
    return Range(
        key=m.key,
        range_end=m.range_end,
        limit=m.limit,
        revision=max(m.revision, 0),
        sort_order=m.sort_order,
        sort_target=m.sort_target,
        keys_only=m.keys_only,
        count_only=m.count_only,
        min_mod_revision=m.min_mod_revision,
        max_mod_revision=m.max_mod_revision,
        min_create_revision=m.min_create_revision,
        max_create_revision=m.max_create_revision,
        serializable=m.serializable,
    )


def delete_of(m: Message) -> Delete:
    """Translate a DeleteRangeRequest."""
    return Delete(m.key, m.range_end, m.prev_kv)


def txn_of(m: Message, ops_max: int = OPS_MAX) -> Txn:
    """Translate a TxnRequest; an unknown operation becomes None, which the checks refuse.

    Raises:
        InvalidRequest: It has too many operations.
    """
    nested_max = check_txn_level({name: len(getattr(m, name)) for name in TXN_LISTS}, ops_max)
    return Txn(
        [compare_of(part) for part in m.compare],
        [_op_of(part, nested_max) for part in m.success],
        [_op_of(part, nested_max) for part in m.failure],
    )


def _op_of(m: Message, ops_max: int) -> Any:
    kind = m.WhichOneof("request")
    if kind == "request_put":
        return put_of(m.request_put)
    if kind == "request_range":
        # In a transaction etcd takes a negative revision literally, so it may count as compacted.
        op = range_of(m.request_range)
        op.revision = m.request_range.revision
        return op
    if kind == "request_delete_range":
        return delete_of(m.request_delete_range)
    return txn_of(m.request_txn, ops_max) if kind == "request_txn" else None


def compare_of(m: Message) -> Compare:
    """Translate a Compare."""
    target = m.target
    number, value = 0, b""
    if target == _VALUE_TARGET:
        value = m.value
    elif 0 <= target < len(_NUMBERS):
        number = getattr(m, _NUMBERS[target])
    return Compare(target, m.result, m.key, number, value, m.range_end)


def watch_of(m: Message) -> Watch:
    """Translate a WatchCreateRequest."""
    return Watch(
        m.key,
        m.range_end,
        max(m.start_revision, 0),
        m.prev_kv,
        NO_PUT in m.filters,
        NO_DELETE in m.filters,
        m.progress_notify,
    )


# ---------------------------------------------------------------- results


def key_value(kv: KeyValue) -> Message:
    """Translate a key-value record."""
    return KeyValueMessage(
        key=kv.key,
        create_revision=kv.create_revision,
        mod_revision=kv.mod_revision,
        version=kv.version,
        value=kv.value,
        lease=kv.lease,
    )


def event(change: Event) -> Message:
    """Translate an event; a deletion has only key and revision."""
    kv = change.kv
    if change.type:  # A deletion; a put is 0.
        message = EventMessage(
            type=change.type, kv=KeyValueMessage(key=kv.key, mod_revision=kv.mod_revision)
        )
    else:
        message = EventMessage(kv=key_value(kv))
    before = change.prev_kv
    # A key that was created in this same revision has no previous value.
    if before is not None and before.create_revision != kv.mod_revision:
        message.prev_kv.CopyFrom(key_value(before))
    return message


def put_response(result: PutResult) -> Message:
    """Translate the result of a put; the caller adds the header."""
    if result.prev_kv is None:
        return PutResponse()
    return PutResponse(prev_kv=key_value(result.prev_kv))


def range_response(result: RangeResult) -> Message:
    """Translate the result of a range."""
    response = RangeResponse(more=result.more, count=result.count)
    response.kvs.extend(map(key_value, result.kvs))
    return response


def delete_response(result: DeleteResult) -> Message:
    """Translate the result of a deletion."""
    response = DeleteRangeResponse(deleted=result.deleted)
    response.prev_kvs.extend(map(key_value, result.prev_kvs))
    return response


def txn_response(result: TxnResult) -> Message:
    """Translate the result of a transaction.

    The headers of inner responses carry only a revision; before the first change, that is the
    revision from before the transaction. A nested transaction's header is empty.
    """
    response = TxnResponse(succeeded=result.succeeded)
    revision = result.revision
    _fill_responses(response, result.responses, revision - _changes(result.responses), revision)
    return response


def _changes(results: Sequence[Any]) -> bool:
    """Whether any of the results changed a key; as a number, the revisions that they took."""
    return any(
        isinstance(result, PutResult)
        or (isinstance(result, DeleteResult) and result.deleted > 0)
        or (isinstance(result, TxnResult) and _changes(result.responses))
        for result in results
    )


def _fill_responses(response: Message, results: Sequence[Any], revision: int, last: int) -> int:
    """Add results, at `revision` until one changes a key and then at `last`; return the newest."""
    for result in results:
        message = response.responses.add()
        if isinstance(result, PutResult) or (isinstance(result, DeleteResult) and result.deleted):
            revision = last
        if isinstance(result, PutResult):
            part = message.response_put
            part.CopyFrom(put_response(result))
        elif isinstance(result, RangeResult):
            part = message.response_range
            part.CopyFrom(range_response(result))
        elif isinstance(result, DeleteResult):
            part = message.response_delete_range
            part.CopyFrom(delete_response(result))
        else:
            part = message.response_txn
            part.succeeded = result.succeeded
            part.header.SetInParent()
            revision = _fill_responses(part, result.responses, revision, last)
            continue
        part.header.revision = revision
    return revision
