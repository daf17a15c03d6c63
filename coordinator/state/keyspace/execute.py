"""Executes put, range, delete and transaction with etcd's semantics.

Pure. A nested transaction evaluates all its compares against the state before the entry, and checks
everything that can fail, before it applies anything. Nesting uses an explicit stack, not recursion.
"""

from __future__ import annotations

import operator
from itertools import repeat
from typing import TYPE_CHECKING, Any, Protocol

from coordinator_sdk.protocol.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    DeleteResult,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)

from . import refusals
from .ranges import PendingRange, drain
from .records import USER

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from .keyspace import Keyspace
    from .ranges import Steps
    from .transaction import Transaction

Op = Put | Range | Delete | Txn
OpResult = PutResult | RangeResult | DeleteResult | TxnResult

_Leaf = tuple[Put | Range | Delete, list[Any], int]
"""An operation to apply, and where its answer goes."""

_PAUSE_OPS = 128
"""A transaction of many small operations pauses this often."""

_VALUE = int(CompareTarget.VALUE)
_NOTHING = KeyValue(b"")
_FIELDS: dict[int, str] = {
    CompareTarget.VERSION: "version",
    CompareTarget.CREATE: "create_revision",
    CompareTarget.MOD: "mod_revision",
    CompareTarget.VALUE: "value",
}
_RELATIONS: dict[int, Callable[[Any, Any], bool]] = {
    CompareResult.EQUAL: operator.eq,
    CompareResult.NOT_EQUAL: operator.ne,
    CompareResult.GREATER: operator.gt,
}


class ReadableState(Protocol):
    """What an operation reads from: an open transaction, or the published state."""

    def get(self, space: int, key: bytes) -> KeyValue | None:
        """The live record of a key."""

    def record_chunks(self, space: int, key: bytes, range_end: bytes) -> Iterator[list[KeyValue]]:
        """The live records of a range, in chunks."""


def put(txn: Transaction, op: Put) -> PutResult:
    """Write one user key."""
    value, lease = op.value, op.lease
    if lease and txn.get_lease(lease) is None:
        raise refusals.lease_not_found(lease)
    old: KeyValue | None = None
    if op.prev_kv or op.ignore_value or op.ignore_lease:
        old = txn.get(USER, op.key)
        if old is None and (op.ignore_value or op.ignore_lease):
            raise refusals.key_not_found()
        if old is not None:
            if op.ignore_value:
                value = old.value
            if op.ignore_lease:
                lease = old.lease
    txn.put(USER, op.key, value, lease)
    return PutResult(txn.revision, old if op.prev_kv else None)


def steps(txn: Transaction, op: Op) -> Steps[OpResult]:
    """Execute any operation in slices."""
    if type(op) is Txn:
        return (yield from _txn_steps(txn, op))
    if type(op) is Put:
        return put(txn, op)
    if type(op) is Range:
        return (yield from txn.range_steps(op))
    assert isinstance(op, Delete)
    deleted: list[KeyValue] = []
    if op.range_end:
        count = yield from txn.delete_range_steps(
            USER, op.key, op.range_end, deleted if op.prev_kv else None
        )
    else:
        old = txn.delete(USER, op.key)
        count = 0 if old is None else 1
        if old is not None and op.prev_kv:
            deleted.append(old)
    return DeleteResult(txn.header_revision, count, deleted)


def read(keyspace: Keyspace, op: Txn) -> tuple[TxnResult, list[PendingRange]]:
    """Execute a read-only transaction on the published state; see `Keyspace.read_txn`."""
    result, leaves = drain(_decide_steps(keyspace, op))
    _check_ranges(keyspace, leaves)
    pending = []
    for leaf, answers, position in leaves:
        assert isinstance(leaf, Range), "the transaction only reads"
        answer = keyspace.range(leaf)
        if isinstance(answer, PendingRange):
            pending.append(answer)
            answer = answer.result
        answers[position] = answer
    result.revision = keyspace.revision
    return result, pending


def walk(root: Op) -> Iterator[Op]:
    """Yield an operation and all that are nested in it, of both branches."""
    pending = [root]
    while pending:
        op = pending.pop()
        yield op
        if type(op) is Txn:
            pending += op.success
            pending += op.failure


def only_reads(root: Op) -> bool:
    """Whether an operation changes nothing, whichever branch it takes."""
    return all(isinstance(op, (Range, Txn)) for op in walk(root))


def compare_steps(view: ReadableState, compare: Compare) -> Steps[bool]:
    """Whether a condition holds; with ``range_end``, for every key of the range."""
    if not compare.range_end:
        record = view.get(USER, compare.key)
        return _holds_for_missing(compare) if record is None else _holds(compare, (record,))
    empty = True
    for records in view.record_chunks(USER, compare.key, compare.range_end):
        empty = False
        if not _holds(compare, records):
            return False
        yield
    return _holds_for_missing(compare) if empty else True


def _txn_steps(txn: Transaction, op: Txn) -> Steps[TxnResult]:
    result, leaves = yield from _decide_steps(txn, op)
    _check_puts(txn, leaves)
    _check_ranges(txn.keyspace, leaves)
    for number, (leaf, answers, position) in enumerate(leaves, 1):
        answers[position] = yield from steps(txn, leaf)
        if number % _PAUSE_OPS == 0:
            yield
    result.revision = txn.header_revision
    return result


def _decide_steps(view: ReadableState, root: Txn) -> Steps[tuple[TxnResult, list[_Leaf]]]:
    """Evaluate the compares of all levels, and list the operations to apply, in order."""
    leaves: list[_Leaf] = []
    result, branch = yield from _branch_steps(view, root)
    stack = [(iter(enumerate(branch)), result.responses)]
    while stack:
        operations, answers = stack[-1]
        for position, op in operations:
            if isinstance(op, Txn):
                inner, branch = yield from _branch_steps(view, op)
                answers[position] = inner
                stack.append((iter(enumerate(branch)), inner.responses))
                break
            leaves.append((op, answers, position))
        else:
            stack.pop()
    return result, leaves


def _branch_steps(view: ReadableState, op: Txn) -> Steps[tuple[TxnResult, list[Op]]]:
    succeeded = True
    for compare in op.compare:
        if not (yield from compare_steps(view, compare)):
            succeeded = False
            break
    branch = op.success if succeeded else op.failure
    responses: list[Any] = [None] * len(branch)
    # As in etcd, only the outermost answer states a revision.
    return TxnResult(0, succeeded, responses), branch


def _check_puts(txn: Transaction, leaves: list[_Leaf]) -> None:
    for op, _, _ in leaves:
        if type(op) is not Put:
            continue
        # As in etcd, a put outside a transaction makes these checks in the opposite order.
        if (op.ignore_value or op.ignore_lease) and txn.get(USER, op.key) is None:
            raise refusals.key_not_found()
        if op.lease and txn.get_lease(op.lease) is None:
            raise refusals.lease_not_found(op.lease)


def _check_ranges(keyspace: Keyspace, leaves: list[_Leaf]) -> None:
    for op, _, _ in leaves:
        if type(op) is Range and op.revision:
            keyspace.check_revision(op.revision)


def _holds_for_missing(compare: Compare) -> bool:
    # An empty value cannot be told from a missing one, so a value compare fails outright.
    return compare.target != _VALUE and _holds(compare, (_NOTHING,))


def _holds(compare: Compare, records: Iterable[KeyValue]) -> bool:
    """Whether a condition holds for all records, without a step of the interpreter for each."""
    field = operator.attrgetter(_FIELDS.get(compare.target, "lease"))
    relation = _RELATIONS.get(compare.result, operator.lt)
    expected = compare.value if compare.target == _VALUE else compare.number
    return all(map(relation, map(field, records), repeat(expected)))
