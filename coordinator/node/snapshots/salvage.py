"""Makes an ordinary backup from the state database of a stopped member, without its log."""

import asyncio
import fcntl
import logging
import shutil
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from coordinator.node.snapshots.loading import load_machine
from coordinator.state.domain import Domain
from coordinator.state.keyspace.records import KeyspaceMeta
from coordinator.storage import checksums
from coordinator.storage.backup import BackupStatus, save_backup
from coordinator.storage.errors import DirectoryInUse, StateDamaged, VersionDamaged
from coordinator.storage.files import os_errors
from coordinator.storage.identity import decode_identity
from coordinator.storage.state import StateBatch, StateStore

_log = logging.getLogger("coordinator.node.snapshots")


async def salvage_backup(data_dir: Path, target: Path, domains: Sequence[Domain]) -> BackupStatus:
    """Verify the state database of a data directory, and save it as a backup.

    Raises:
        DirectoryInUse: The member is running.
        StorageError: The database is missing, empty or damaged, or the backup cannot be written.
    """
    with os_errors(f"salvaging {data_dir}"), TemporaryDirectory(dir=target.parent) as scratch:
        # Opening a database changes its files, and these may be the only ones left.
        copy = await asyncio.to_thread(_copy_database, data_dir, Path(scratch))
        await _give_up_damaged_history(copy)
        async with await StateStore.open(copy) as store:
            machine = await load_machine(domains, store)
            if not machine.index:
                raise StateDamaged(f"the state database in {data_dir} is empty")
            if machine.differs_from:
                raise StateDamaged(
                    f"the state in {data_dir} differs from the majority's: use another member"
                )
            metadata = await asyncio.to_thread(_cluster_metadata, data_dir)
            return await save_backup(store, target, metadata=metadata)


async def _give_up_damaged_history(path: Path) -> None:
    """If a version is damaged, compact all history, because this may be the last copy of the state.

    Only the live records stay readable, and loading verifies those by their digest.
    """
    async with await StateStore.open(path) as store:
        with suppress(VersionDamaged):
            await asyncio.to_thread(checksums.verify_all, path)
            return
        await store.verify()  # The write below must not hide damaged metadata.
        _log.warning("a stored version is damaged, so only the newest state can be salvaged")
        counters = msgspec.msgpack.decode((await store.load_meta())["keyspace"], type=KeyspaceMeta)
        counters.compact_revision = counters.revision
        batch = StateBatch()
        batch.meta["keyspace"] = msgspec.msgpack.encode(counters)
        await store.write(batch)
    await asyncio.to_thread(checksums.discard, path)


def _cluster_metadata(data_dir: Path) -> dict[str, object]:
    """Return the cluster id, which relates later backups to earlier ones, unless it is lost too."""
    path = data_dir / "log" / "identity"
    decoded = decode_identity(path, path.read_bytes()) if path.exists() else None
    return {"cluster_id": decoded[0].cluster_id} if decoded else {}


def _copy_database(data_dir: Path, scratch: Path) -> Path:
    """Copy the database with its write-ahead file, while no member can use them."""
    with ExitStack() as opened:
        try:
            with suppress(FileNotFoundError):
                lock = opened.enter_context((data_dir / "lock").open("rb"))
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise DirectoryInUse(str(data_dir), 0) from None
        with suppress(FileNotFoundError):
            shutil.copyfile(data_dir / "state.db-wal", scratch / "state.db-wal")
        return shutil.copyfile(data_dir / "state.db", scratch / "state.db")
