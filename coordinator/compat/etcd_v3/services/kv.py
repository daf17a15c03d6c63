"""The KV service."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import etcd_error
from coordinator.compat.etcd_v3.messages import translate
from coordinator.compat.etcd_v3.services.range_streams import stream_range
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.state.keyspace import check
from coordinator.state.keyspace.execute import only_reads
from coordinator.state.machine.commands import is_large
from coordinator.wire.etcd_texts import TOO_LARGE
from coordinator_sdk.protocol.kv import (
    Compact,
    Delete,
    DeleteResult,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.compat.etcd_v3.services.service import Shared
    from coordinator.net.grpc.classes import Message


class KVService(EtcdService):
    """Serves etcd's calls for keys, transactions and compaction."""

    NAME = "etcdserverpb.KV"

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared)
        self._ops_max = shared.serving.limits.txn_ops
        self._bytes_max = shared.serving.limits.request_bytes
        table = shared.operations.table
        self._serve_put, self._serve_range = table[Put], table[Range]
        self._serve_delete, self._serve_txn = table[Delete], table[Txn]

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            Served(self.method("Range"), self._range, self._encode),
            Served(self.method("Put"), self._put, self._encode),
            Served(self.method("DeleteRange"), self._delete, self._encode),
            Served(self.method("Txn"), self._txn, self._encode),
            self.operation(
                "Compact", lambda m: Compact(max(m.revision, 0), m.physical), self._encode
            ),
            self.server_stream("RangeStream", partial(stream_range, self.shared)),
        ]

    def _range(self, call: Call, m: Message) -> None:
        op = translate.range_of(m)
        check.check(op, strict=False)
        self._serve_range(call, 0, op)

    def _put(self, call: Call, m: Message) -> None:
        op = translate.put_of(m)
        check.check(op, strict=False)
        if len(op.value) + len(op.key) + 16 > self._bytes_max:  # Measure only near the limit.
            self._refuse_if_too_large(m)
        self._serve_put(call, 0, op)

    def _delete(self, call: Call, m: Message) -> None:
        op = translate.delete_of(m)
        check.check(op, strict=False)
        self._refuse_if_too_large(m)
        if op.prev_kv and op.range_end:
            call.spawn(0, self._delete_with_previous(call, op))
        else:
            self._serve_delete(call, 0, op)

    async def _delete_with_previous(self, call: Call, op: Delete) -> None:
        """Delete a range, and answer with its previous records, which may be very many."""
        revision, result = await self.operations.call(op, call.caller)
        await call.answer_long(0, revision, result)

    def _txn(self, call: Call, m: Message) -> None:
        op = translate.txn_of(m, self._ops_max)
        check.check(op, self._ops_max, strict=False)
        if not only_reads(op) or is_large(self.node.machine, op):
            self._refuse_if_too_large(m)
        self._serve_txn(call, 0, op)

    def _refuse_if_too_large(self, m: Message) -> None:
        if m.ByteSize() > self._bytes_max:
            raise etcd_error(TOO_LARGE)

    def _encode(self, revision: int, result: Any) -> bytes:
        header = self.headers.at(result.revision)
        kind = type(result)
        if kind is PutResult:
            if result.prev_kv is None:
                return header
            message = translate.put_response(result)
        elif kind is RangeResult:
            message = translate.range_response(result)
        elif kind is DeleteResult:
            message = translate.delete_response(result)
        elif kind is TxnResult:
            message = translate.txn_response(result)
        else:
            return header
        rest: bytes = message.SerializeToString()
        return header + rest
