"""Stateless validation of operations.

Pure. It runs before an operation is proposed, so an invalid one never reaches the log. The rules,
their order and their texts are etcd's. In addition, ``strict`` rejects negative numbers that etcd
silently treats as zero; the etcd API leaves it off. ``at`` is the path to a nested operation.
"""

from __future__ import annotations

from typing import Final

from coordinator.wire import etcd_texts as texts
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import (
    FROM_KEY,
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Guard,
    Put,
    Range,
    SortOrder,
    SortTarget,
    Txn,
    Watch,
)

from . import refusals
from .conflicts import conflicting_field
from .records import SPACES

OPS_MAX: Final = 128
"""Limit on a transaction's compares, and on the operations per branch; nested ones get the rest."""

GUARD_NAME_MAX: Final = 256
"""Limit on the characters of each name in a guard; no grant has a longer one."""

_Op = Put | Range | Delete | Txn

_ORDERS: Final = frozenset(map(int, SortOrder))
_TARGETS: Final = frozenset(map(int, SortTarget))
_RESULTS: Final = frozenset(map(int, CompareResult))
_COMPARED: Final = frozenset(map(int, CompareTarget))


def check(op: _Op, ops_max: int = OPS_MAX, strict: bool = True) -> None:
    """Reject an operation that can never succeed.

    Args:
        op: The operation.
        ops_max: How many compares, or operations of a branch, a transaction may have.
        strict: Also reject negative numbers where only positive ones have a meaning.

    Raises:
        InvalidRequest: ``details["field"]`` names the field.
    """
    if type(op) is Put:
        _check_put(op, "", strict)
    elif type(op) is Range:
        _check_range(op, "", strict)
    elif type(op) is Delete:
        _check_delete(op, "")
    elif type(op) is Txn:
        _check_txn(op, ops_max, strict)
        if (field := conflicting_field(op)) is not None:
            raise InvalidRequest(texts.DUPLICATE_KEY, field=field)
    else:
        raise refusals.key_not_found("")


def check_watch(op: Watch) -> None:
    """Reject a watch with an empty range, an unknown space or negative credit.

    Raises:
        InvalidRequest: ``details["field"]`` names the field.
    """
    if op.range_end and op.range_end != FROM_KEY and (op.key or b"\0") >= op.range_end:
        raise InvalidRequest("mvcc: watcher range is empty", field="range_end")
    if not 0 <= op.space < SPACES:
        raise _unknown("space", op.space)
    if op.credit < 0:
        raise _negative("credit")


def check_id(number: int, field: str) -> None:
    """Reject an id that is out of range; rows of the state database are keyed by it.

    Raises:
        InvalidRequest: It is not a positive int63.
    """
    if not 0 < number < 1 << 63:
        raise InvalidRequest(f"{field}: an id is a number from 1 to 2**63 - 1", field=field)


def _check_put(op: Put, at: str, strict: bool) -> None:
    if not op.key:
        raise InvalidRequest(texts.KEY_EMPTY, field=at + "key")
    if op.ignore_value and op.value:
        raise InvalidRequest(texts.VALUE_PROVIDED, field=at + "value")
    if op.ignore_lease and op.lease:
        raise InvalidRequest(texts.LEASE_PROVIDED, field=at + "lease")
    if strict and op.lease < 0:
        raise _negative(at + "lease")
    if op.guard is not None:
        _check_guard_fields(op.guard, at)


def _check_delete(op: Delete, at: str) -> None:
    if not op.key:
        raise InvalidRequest(texts.KEY_EMPTY, field=at + "key")
    if op.guard is not None:
        _check_guard_fields(op.guard, at)


def _check_guard_fields(guard: Guard, at: str) -> None:
    """Limit a guard's names: an error repeats them, and the request table keeps its text."""
    for name in ("kind", "namespace", "name", "owner"):
        if len(getattr(guard, name)) > GUARD_NAME_MAX:
            field = f"{at}guard.{name}"
            raise InvalidRequest(f"{field}: at most {GUARD_NAME_MAX} characters", field=field)


def _check_range(op: Range, at: str, strict: bool) -> None:
    if not op.key:
        raise InvalidRequest(texts.KEY_EMPTY, field=at + "key")
    if op.sort_order not in _ORDERS:
        raise InvalidRequest(texts.INVALID_SORT, field=at + "sort_order")
    if op.sort_target not in _TARGETS:
        raise InvalidRequest(texts.INVALID_SORT, field=at + "sort_target")
    if not 0 <= op.space < SPACES:
        raise _unknown(at + "space", op.space)
    if not strict:
        return
    numbers = (
        ("limit", op.limit),
        ("revision", op.revision),
        ("min_mod_revision", op.min_mod_revision),
        ("max_mod_revision", op.max_mod_revision),
        ("min_create_revision", op.min_create_revision),
        ("max_create_revision", op.max_create_revision),
        ("max_staleness_ms", op.max_staleness_ms),
        ("min_revision", op.min_revision),
    )
    for name, number in numbers:
        if number < 0:
            raise _negative(at + name)


def _check_txn(root: Txn, ops_max: int, strict: bool) -> None:
    """Walk a transaction in the order in which etcd checks it, with an explicit stack."""
    stack = [_check_level(root, "", ops_max)]
    while stack:
        operations, left = stack[-1]
        if not operations:
            stack.pop()
            continue
        op, at = operations.pop()
        if type(op) is Put:
            _check_put(op, at, strict)
        elif type(op) is Range:
            _check_range(op, at, strict)
        elif type(op) is Delete:
            _check_delete(op, at)
        elif type(op) is Txn:
            stack.append(_check_level(op, at, left))
        else:
            raise refusals.key_not_found(at.removesuffix("."))


def _check_level(op: Txn, at: str, ops_max: int) -> tuple[list[tuple[_Op, str]], int]:
    """Check one level; return its operations, last first, and the limit for nested levels."""
    sizes = (("compare", op.compare), ("success", op.success), ("failure", op.failure))
    count = 0
    for name, part in sizes:
        if len(part) > ops_max:
            raise InvalidRequest(texts.TOO_MANY_OPERATIONS, field=at + name, limit=ops_max)
        count = max(count, len(part))
    if op.guard is not None:
        _check_guard_fields(op.guard, at)
    for number, compare in enumerate(op.compare):
        _check_compare(compare, f"{at}compare[{number}].")
    operations: list[tuple[_Op, str]] = []
    for name, branch in (("success", op.success), ("failure", op.failure)):
        operations += [(inner, f"{at}{name}[{number}].") for number, inner in enumerate(branch)]
    operations.reverse()
    return operations, ops_max - count


def _check_compare(compare: Compare, at: str) -> None:
    if not compare.key:
        raise InvalidRequest(texts.KEY_EMPTY, field=at + "key")
    if compare.target not in _COMPARED:
        raise _unknown(at + "target", compare.target)
    if compare.result not in _RESULTS:
        raise _unknown(at + "result", compare.result)


def _negative(field: str) -> InvalidRequest:
    return InvalidRequest(f"{field} must not be negative", field=field)


def _unknown(field: str, number: int) -> InvalidRequest:
    return InvalidRequest(f"{field} has no meaning for {number}", field=field)
