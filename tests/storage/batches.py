"""Builds batches for a state store, and reads back what the store holds."""

from typing import Any

from coordinator.storage.errors import StateDamaged
from coordinator.storage.state import KEY, RECORD_BYTES, VALUE, StateBatch, StateStore, VersionRow
from coordinator.storage.write_behind import WriteBehind


def row(revision: int, sub: int = 0, *, key: bytes = b"k", size: int = 8) -> VersionRow:
    return (revision, sub, 0, key, revision, 1, 0, revision.to_bytes(8, "big") * (size // 8))


def batch(index: int, *rows: VersionRow, **facts: Any) -> StateBatch:
    size = sum(RECORD_BYTES + len(each[KEY]) + len(each[VALUE]) for each in rows)
    batch = StateBatch(rows, version_bytes=size)
    batch.meta.update(facts, applied_index=index)
    return batch


async def all_versions(store: Any) -> list[VersionRow]:
    return [row async for rows in store.load_versions(3) for row in rows]


async def check_integrity(store: StateStore) -> None:
    """Have SQLite read a whole database; raises StateDamaged if its structure is broken."""
    async with store.snapshot() as connection:
        rows = list(await connection.exec_driver_sql("PRAGMA integrity_check(5)"))
    if rows != [("ok",)]:
        raise StateDamaged(f"{store.path} is damaged: {rows}")


def full_batch(index: int) -> StateBatch:
    """A batch that touches everything, and says everywhere which one it was."""
    change = batch(index, *(row(index * 10 + n, size=400) for n in range(5)), revision=index)
    if index > 1:
        change.drop_versions.append(((index - 1) * 10, 0))
    change.put("leases", 1, str(index).encode())
    change.put("users", f"user-{index - 1}", None)
    change.put("users", f"user-{index}", b"")
    return change


def end_retry_pause(queue: WriteBehind) -> None:
    """Make a queue that waits for disk space try again at once."""
    queue._is_urgent.set()
