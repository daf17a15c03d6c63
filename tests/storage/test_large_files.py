"""Large files are deleted in portions, without blocking the event loop."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest

from coordinator.storage import large_files
from coordinator.storage.large_files import close_unlinked, remove_large


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Give what is done to files, in order; a portion is ten bytes."""
    steps: list[object] = []
    truncate, sync = os.ftruncate, os.fsync

    def note_size(fd: int, size: int) -> None:
        steps.append(size)
        truncate(fd, size)

    def note_sync(fd: int) -> None:
        steps.append("sync")
        sync(fd)

    monkeypatch.setattr(large_files, "PORTION_BYTES", 10)
    monkeypatch.setattr(os, "ftruncate", note_size)
    monkeypatch.setattr(os, "fsync", note_sync)
    return steps


def test_a_large_file_is_deleted_in_portions(tmp_path: Path, steps: list[object]):
    """The disk frees each portion before the next is deleted."""
    path = tmp_path / "large"
    path.write_bytes(b"x" * 25)
    remove_large(path)
    assert steps == [15, "sync", 5, "sync", 0, "sync"]
    assert not path.exists()
    remove_large(path)


async def test_an_unlinked_file_is_closed_in_a_thread(tmp_path: Path, steps: list[object]):
    """The event loop does not wait until the space of a file is free."""
    path = tmp_path / "large"
    path.write_bytes(b"x" * 15)
    may_sync = threading.Event()
    with path.open("r+b") as file:
        path.unlink()
        former = os.fsync

        def wait(fd: int) -> None:
            assert may_sync.wait(10)
            former(fd)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "fsync", wait)
            close_unlinked(file)
            assert not file.closed
            may_sync.set()
            while not file.closed:  # noqa: ASYNC110 - nobody tells
                await asyncio.sleep(0.001)
    assert steps == [5, "sync", 0, "sync"]


def test_without_a_loop_an_unlinked_file_is_closed_at_once(tmp_path: Path):
    """When the program ends, nothing is left to a thread."""
    path = tmp_path / "large"
    path.write_bytes(b"x")
    with path.open("r+b") as file:
        close_unlinked(file)
        assert file.closed
