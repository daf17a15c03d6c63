"""Refuse a request with too many elements before anything is built from them.

An element takes a few bytes in a request, but a thousand as a model. The operation's own checks
have the same limits or lower ones, so nothing is refused here that they would accept.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from msgspec import Struct, inspect

from coordinator.api.field_rules import check_count
from coordinator.api.item_limits import list_limit, map_limit
from coordinator.wire.etcd_texts import TOO_MANY_OPERATIONS
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.cluster import Hello
from coordinator_sdk.protocol.kv import Txn
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX
from coordinator_sdk.protocol.tickets import HOLDS_MAX

LEASES_PER_RENEWAL: Final = 10_000
TXN_LISTS: Final = ("compare", "success", "failure")
_LIST_LIMITS: Final = {"leases": LEASES_PER_RENEWAL, "messages": PUBLISHED_MAX, "holds": HOLDS_MAX}
"""The lists whose first check has another limit than `list_limit`."""


def check_txn_level(counts: Mapping[str, int], ops_max: int, at: str = "") -> int:
    """Check the lengths of a transaction's lists; return the limit for its nested transactions.

    Raises:
        InvalidRequest: A list has more than ``ops_max`` items.
    """
    for name, count in counts.items():
        if count > ops_max:
            raise InvalidRequest(TOO_MANY_OPERATIONS, field=at + name, limit=ops_max)
    return ops_max - max(counts.values(), default=0)


def txn_counts(plain: Mapping[str, Any]) -> dict[str, int]:
    """Return the length of each list of a transaction in JSON."""
    return {name: len(plain[name]) for name in TXN_LISTS if isinstance(plain.get(name), list)}


def check_counts(kind: type[Struct], plain: Any, ops_max: int, at: str = "") -> None:
    """Check the lists and maps of a request in JSON. Values of the wrong type are left alone.

    Args:
        kind: The type of the request, or of a part of it.
        plain: The parsed JSON.
        ops_max: The limit on the operations of a transaction.
        at: The path to the part.

    Raises:
        InvalidRequest: There are too many elements; the error names the field and the limit.
    """
    if not isinstance(plain, dict):
        return
    if kind is Txn:
        _check_txn(plain, ops_max, at)
        return
    for name, info in counted_fields(kind):
        if not (value := plain.get(name)):
            continue
        if isinstance(info, inspect.StructType):
            check_counts(info.cls, value, ops_max, f"{at}{name}.")
        elif isinstance(info, inspect.DictType) and isinstance(value, dict):
            check_count(at + name, value, map_limit(kind, name))
        elif isinstance(info, inspect.ListType) and isinstance(value, list):
            check_count(at + name, value, _LIST_LIMITS.get(name) or list_limit(kind, name))
            if isinstance(info.item_type, inspect.StructType):
                for index, item in enumerate(value):
                    check_counts(info.item_type.cls, item, ops_max, f"{at}{name}[{index}].")


def _check_txn(plain: dict[str, Any], ops_max: int, at: str) -> None:
    counts = txn_counts(plain)
    nested_max = check_txn_level(counts, ops_max, at)
    for name in counts:
        for index, op in enumerate(plain[name]):
            if isinstance(op, dict) and op.get("type") == "txn":
                _check_txn(op, nested_max, f"{at}{name}[{index}].")


@cache
def counted_fields(kind: type[Struct]) -> list[tuple[str, inspect.Type]]:
    """List the fields of a struct that hold a list, a map or a struct, with their types."""
    if kind is Hello:  # Its features have no limit, and nothing is built from them.
        return []
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    return [
        (part.name, option)
        for part in info.fields
        for option in getattr(part.type, "types", (part.type,))
        if isinstance(option, inspect.ListType | inspect.DictType | inspect.StructType)
    ]
