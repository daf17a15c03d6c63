"""Finds the writes of a transaction that conflict with each other.

Pure. The items of a branch are *ranked*: deletes, then nested transactions, then puts, each kind by
position. An item is *blamed* if it puts a key that an item of lower rank in its branch puts or
deletes. A nested transaction counts with all the writes inside it. Therefore:

- Two deletes never conflict, and neither do the two branches of one transaction.
- Two puts of one key conflict.
- A put conflicts with a delete that covers it, unless both are nested and the delete comes later.
  etcd's clients may send that combination.

Each branch collects the writes of its items, then visits the items by rank with a set of the keys
written so far. A write is therefore handled once for each branch that encloses it.
"""

from __future__ import annotations

from bisect import bisect_left

from coordinator_sdk.protocol.kv import Delete, Put, Range, Txn

_Branch = list[Put | Range | Delete | Txn]
_Findings = tuple[str | None, list[bytes], list[Delete]]
"""The first blamed path, the keys that are put, and the deletes; incomplete if there is a path."""


def conflicting_field(txn: Txn) -> str | None:
    """Return the path of the first blamed item, or None if no writes conflict.

    ``success`` comes before ``failure``, a lower rank before a higher one, and the contents of an
    item before the item itself.
    """
    path = _check_branch("success", txn.success)[0]
    return path if path or not txn.failure else _check_branch("failure", txn.failure)[0]


def _combined(success: _Findings, failure: _Findings) -> _Findings:
    """Combine the findings of a transaction's branches, which are checked separately."""
    path, keys, deletes = success
    other_path, more_keys, more_deletes = failure
    return path or other_path, keys + more_keys, deletes + more_deletes


def _check_branch(name: str, branch: _Branch) -> _Findings:
    """Collect the writes of a branch and find its first blamed item."""
    keys: list[bytes] = []
    deletes: list[Delete] = []
    nested: list[_Findings] = []
    for op in branch:
        if type(op) is Put:
            keys.append(op.key)
        elif type(op) is Delete:
            deletes.append(op)
        elif type(op) is Txn:
            # Direct recursion takes one stack frame per level, which allows deep nesting.
            findings = _check_branch("success", op.success)
            if op.failure:
                findings = _combined(findings, _check_branch("failure", op.failure))
            nested.append(findings)
    if not nested:
        distinct = set(keys)
        if len(distinct) == len(keys) and (
            not deletes or not keys or distinct.isdisjoint(_take_deleted(deletes, sorted(keys)))
        ):
            return None, keys, deletes
    every_delete = deletes.copy()
    for _, inner_keys, inner_deletes in nested:
        keys += inner_keys
        every_delete += inner_deletes
    if any(delete.range_end for delete in every_delete):
        keys.sort()
    return _first_blamed(name, branch, nested, deletes, keys.copy()), keys, every_delete


def _first_blamed(
    name: str, branch: _Branch, nested: list[_Findings], deletes: list[Delete], keys: list[bytes]
) -> str | None:
    """Visit the items by rank, given the direct deletes and all the keys put in the branch."""
    written = set(_take_deleted(deletes, keys))
    txns = [at for at, op in enumerate(branch) if type(op) is Txn]
    puts = [(at, op.key) for at, op in enumerate(branch) if type(op) is Put]
    for at, (path, inner_keys, inner_deletes) in zip(txns, nested, strict=True):
        if path:
            return f"{name}[{at}].{path}"
        if written and not written.isdisjoint(inner_keys):
            return f"{name}[{at}]"
        if puts or at != txns[-1]:  # Nothing is checked against the highest rank.
            written.update(inner_keys, _take_deleted(inner_deletes, keys))
    for at, key in puts:
        if key in written:
            return f"{name}[{at}].key"
        written.add(key)
    return None


def _take_deleted(deletes: list[Delete], keys: list[bytes]) -> list[bytes]:
    """Return the keys deleted singly, and those of ``keys`` that lie in a deleted range.

    ``keys`` must be sorted if there is a range. A range removes the keys that it covers from that
    list, so that overlapping ranges do not visit them again.

    The end of a range is compared literally, so `FROM_KEY` covers nothing. etcd's clients rely on
    such a delete being accepted together with a put.
    """
    taken: list[bytes] = []
    for delete in deletes:
        if not (end := delete.range_end):
            taken.append(delete.key)
            continue
        start = bisect_left(keys, delete.key)
        if start < len(keys) and keys[start] < end:
            stop = bisect_left(keys, end, start)
            taken += keys[start:stop]
            del keys[start:stop]
    return taken
