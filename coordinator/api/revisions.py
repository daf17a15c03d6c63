"""Read past revisions: the newest of many changes, their values, and their authors."""

from __future__ import annotations

from heapq import nlargest
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final, TypeVar

from coordinator.state.keyspace.records import Version
from coordinator.state.permissions.audit_log import AuditRecord

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

ItemT = TypeVar("ItemT", bound=tuple[Any, ...])

_NO_AUTHOR: Final = AuditRecord("", "", "", "", "", 0)


async def newest_in_turns(
    node: Node,
    items: Iterator[ItemT],
    count: int,
    before: int,
    per_turn: int,
    key: Callable[[ItemT], Any] = tuple,
) -> list[ItemT]:
    """Return one page of history, the newest item first.

    Args:
        node: The member.
        items: Tuples in any order; each begins with a revision.
        count: The size of the page.
        before: Only items with a lower revision are returned; 0 for all.
        per_turn: How many items are compared before other requests get a turn.
        key: Returns the sort key of an item.
    """
    newest: list[ItemT] = []
    async with node.turns:
        while batch := list(islice(items, per_turn)):
            wanted = (item for item in batch if not before or item[0] < before)
            newest = nlargest(count, chain(newest, wanted), key=key)
            if len(batch) == per_turn:
                await node.turns.next()
    return newest


async def authors_of(node: Node, revisions: list[int]) -> dict[int, AuditRecord]:
    """Return the audit record of each revision; an empty one where the audit log has none."""
    starts = {revision: node.machine.audit_log.find(revision) for revision in revisions}
    records = await node.audit_records(sorted(set(starts.values())))
    return {revision: records.get(start, _NO_AUTHOR) for revision, start in starts.items()}


async def values_of(node: Node, records: list[KeyValue | Version]) -> list[bytes | None]:
    """Return the values of records; None for those compacted meanwhile."""
    resolve = node.keyspace.resolve
    in_memory = [resolve(record) if isinstance(record, Version) else record for record in records]
    missing = [
        (record.mod_revision, record.sub)
        for record, state in zip(records, in_memory, strict=True)
        if state is None and isinstance(record, Version)
    ]
    old = iter(await node.old_values(missing) if missing else ())
    return [next(old) if state is None else state.value for state in in_memory]
