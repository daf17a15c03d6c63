"""A file system may lack a kind of sync, as some SMB mounts do. A failed sync is still an error."""

import errno
import fcntl
import os
import runpy
import stat
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest

from coordinator.storage import files
from coordinator.storage.backup import save_backup, verify_backup
from coordinator.storage.errors import StorageFailed
from coordinator.storage.state import StateStore
from coordinator_sdk.cluster._backup_target import opened
from tests.storage.batches import batch

pytestmark = pytest.mark.parametrize("code", [errno.EINVAL, errno.ENOTSUP, errno.EIO])


def outcome(code: int, error: type[Exception]) -> AbstractContextManager[object]:
    return pytest.raises(error) if code == errno.EIO else nullcontext()


@pytest.fixture
def refusing_folders(monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    def fsync(fd: int) -> None:
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fsync", fsync)


@pytest.mark.medium
async def test_a_member_s_backup(request: pytest.FixtureRequest, tmp_path: Path, code: int) -> None:
    store = await StateStore.open(tmp_path / "state.db")
    try:
        await store.write(batch(1))
        request.getfixturevalue("refusing_folders")
        with outcome(code, StorageFailed):
            assert await save_backup(store, tmp_path / "a.db") == verify_backup(tmp_path / "a.db")
    finally:
        await store.close()


@pytest.mark.usefixtures("refusing_folders")
def test_a_downloaded_backup(tmp_path: Path, code: int) -> None:
    with outcome(code, OSError), opened(tmp_path / "a.db", lambda: False) as file:
        file.write(b"backup")


def test_a_full_sync_on_macos(monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "darwin")
        disk = runpy.run_path(files.__file__)["DiskFiles"]()
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", Mock(side_effect=OSError(code, os.strerror(code))))
    monkeypatch.setattr(os, "fsync", fsync := Mock())
    with outcome(code, OSError):
        disk.sync_data(7)
    assert fsync.called == (code != errno.EIO)
