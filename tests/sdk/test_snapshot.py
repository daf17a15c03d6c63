"""Backups through the SDK: complete, checked, or nothing at all."""

import asyncio
import hashlib
import io
import os
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from coordinator.operations import maintenance
from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import DiskFull
from coordinator_sdk import Client
from coordinator_sdk.cluster import _backup_download
from coordinator_sdk.cluster._backup_target import opened
from coordinator_sdk.errors import (
    ClientError,
    ClusterMismatch,
    ConnectFailed,
    Exhausted,
    NoSpace,
)
from tests.support.member import Running, running

pytestmark = pytest.mark.medium


def names(folder: Path) -> list[str]:
    return sorted(each.name for each in folder.iterdir())


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    async with running(tmp_path / "member") as made:
        yield made


@pytest.fixture
async def client(member: Running) -> AsyncIterator[Client]:
    async with Client(f"http://127.0.0.1:{member.port}") as made:
        yield made


async def test_snapshot_holds_every_change_before_it(client: Client, tmp_path: Path):
    """A backup holds all that was acknowledged, and its digest is returned."""
    for number in range(200):
        await client.kv.put(f"key/{number}", "x" * 1000)
    progress: list[tuple[int, int]] = []
    info = await client.cluster.snapshot(
        tmp_path / "b.db", on_progress=lambda received, size: progress.append((received, size))
    )
    status = await asyncio.to_thread(verify_backup, tmp_path / "b.db")
    assert (info.revision, info.size_bytes) == (status.revision, status.size_bytes)
    assert (info.revision, info.sha256) == (client.revision, status.sha256)
    assert status.keys == 200
    assert progress[-1] == (info.size_bytes, info.size_bytes)
    assert names(tmp_path) == ["b.db", "member"]


async def test_snapshot_into_an_open_file(client: Client):
    """A backup can be written to any binary file."""
    await client.kv.put("a", "1")
    file = io.BytesIO()
    info = await client.cluster.snapshot(file)
    content = file.getvalue()
    assert len(content) == info.size_bytes
    assert hashlib.sha256(content[:-32]).hexdigest() == info.sha256


async def test_former_file_is_replaced_or_kept(
    client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A backup replaces an earlier one atomically, and only if it is complete."""
    path = tmp_path / "b.db"
    await client.cluster.snapshot(path)
    before = path.read_bytes()
    await client.kv.put("a", "1")
    await client.cluster.snapshot(path)
    after = path.read_bytes()
    assert after != before
    real = maintenance._chunks

    async def altered(file: Any) -> AsyncIterator[bytes]:
        async for chunk in real(file):
            yield chunk[:100] + bytes([chunk[100] ^ 1]) + chunk[101:]

    async def broken(file: Any) -> AsyncIterator[bytes]:
        async for chunk in real(file):
            yield chunk[:100]
            raise ConnectionResetError

    damages: list[tuple[Callable[..., Any], type[ClientError]]] = [
        (altered, ClientError),
        (broken, ConnectFailed),
    ]
    for damage, error in damages:
        monkeypatch.setattr(maintenance, "_chunks", damage)
        with pytest.raises(error):
            await client.cluster.snapshot(path)
        assert path.read_bytes() == after
    assert names(tmp_path) == ["b.db", "member"]


async def test_a_stalled_download_fails(client: Client, monkeypatch: pytest.MonkeyPatch):
    """The long wait for the first byte does not apply to a member that freezes afterward."""
    resumed = asyncio.Event()

    async def stalled(file: Any) -> AsyncIterator[bytes]:
        file.close()
        yield b"SQLite"
        await resumed.wait()
        raise ConnectionResetError

    monkeypatch.setattr(maintenance, "_chunks", stalled)
    monkeypatch.setattr(_backup_download, "STALL_SECONDS", 0.05)
    with pytest.raises(ConnectFailed, match="timed out"):
        await client.cluster.snapshot(io.BytesIO())
    resumed.set()


async def test_a_pipe_gets_the_backup(client: Client, tmp_path: Path) -> None:
    """A pipe, or a link to an open descriptor, is written directly and not replaced."""
    pipe, link = tmp_path / "pipe", tmp_path / "stdout"
    os.mkfifo(pipe)
    saving = asyncio.create_task(client.cluster.snapshot(pipe))  # It waits for the reader.
    content = await asyncio.to_thread(pipe.read_bytes)
    assert hashlib.sha256(content[:-32]).hexdigest() == (await saving).sha256
    assert pipe.is_fifo()
    with (tmp_path / "redirected").open("w+b") as file:
        file.write(b"before ")
        file.flush()
        descriptors = "/proc/self/fd" if sys.platform == "linux" else "/dev/fd"
        link.symlink_to(f"{descriptors}/{file.fileno()}")
        info = await client.cluster.snapshot(link)
    written = (tmp_path / "redirected").read_bytes()
    assert written.startswith(b"before SQLite format 3")
    assert len(written) == info.size_bytes + 7
    assert link.is_symlink()


def test_a_backup_into_a_blocked_pipe_can_be_cancelled(tmp_path: Path) -> None:
    """A backup into a pipe without a reader, or with a slow one, can be cancelled."""
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ConnectFailed, match="canceled"), opened(tmp_path / "pipe", lambda: True):
        pytest.fail("nobody reads")
    reader = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)
    with (
        pytest.raises(ConnectFailed, match="canceled"),
        opened(tmp_path / "pipe", lambda: True) as sink,
    ):
        sink.write(bytes(10 << 20))
    os.close(reader)


async def test_a_link_stays_and_its_file_is_replaced(client: Client, tmp_path: Path) -> None:
    """A link such as latest.db keeps its target, which then has the new backup."""
    link = tmp_path / "latest.db"
    link.symlink_to("monday.db")
    for _ in range(2):
        await client.kv.put("a", "1")
        info = await client.cluster.snapshot(link)
        assert (tmp_path / "monday.db").read_bytes()[-32:].hex() == info.sha256
        assert link.is_symlink()


async def test_a_second_concurrent_backup_is_rejected(
    client: Client, member: Running, monkeypatch: pytest.MonkeyPatch
):
    """A second backup while one is in progress is refused with that reason, and can be retried."""
    go_on, begun = asyncio.Event(), asyncio.Event()
    real = member.node.save_backup

    async def slow(target: Path) -> Any:
        begun.set()
        await go_on.wait()
        return await real(target)

    monkeypatch.setattr(member.node, "save_backup", slow)
    first = asyncio.ensure_future(client.cluster.snapshot(io.BytesIO()))
    await begun.wait()
    with pytest.raises(Exhausted, match="another backup"):
        await client.cluster.snapshot(io.BytesIO())
    go_on.set()
    await first
    await client.cluster.snapshot(io.BytesIO())


async def test_each_backup_failure_raises_its_own_error(
    client: Client, member: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A full disk, another cluster and a file that can't be written each raise their own error."""

    async def full(target: Path) -> Any:
        raise DiskFull("no space left")

    with monkeypatch.context() as patch:
        patch.setattr(member.node, "save_backup", full)
        with pytest.raises(NoSpace):
            await client.cluster.snapshot(tmp_path / "b.db")
    with monkeypatch.context() as patch:
        patch.setattr(member.node, "cluster_id", 99)
        with pytest.raises(ClusterMismatch):
            await client.cluster.snapshot(tmp_path / "b.db")
    with pytest.raises(FileNotFoundError):
        await client.cluster.snapshot(tmp_path / "nowhere" / "b.db")
    assert names(tmp_path) == ["member"]
