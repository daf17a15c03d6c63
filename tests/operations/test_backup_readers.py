"""A client that stops reading a backup does not keep its file on the member's disk."""

from __future__ import annotations

import asyncio
import gc
import socket
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import BinaryIO

import pytest

from coordinator.net.grpc import frames
from coordinator.operations import maintenance
from coordinator_sdk.protocol.kv import Put
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member import Running, few, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

UPGRADE = (
    b"upgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-version: 13\r\n"
    b"sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
EMPTY_MESSAGE = b"\x81\x82\0\0\0\0{}"
REQUESTS = {
    "http": (b"GET /v1", b"\r\n"),
    "gateway": (b"POST /v3", b"content-length: 2\r\n\r\n{}"),
    "websocket": (b"GET /v3", UPGRADE),
}


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    """Run a member whose backup is larger than the buffers of a socket."""
    # An unanswered ping could close a WebSocket before its backup has been made.
    async with running(tmp_path, limits=few(ping_s=600.0, silence_s=1.0)) as member:
        for number in range(16):
            await member.node.execute(Put(b"%d" % number, bytes(1 << 19)))
        yield member


@pytest.fixture
def files(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[BinaryIO]]:
    """Record the files of backups, which must be closed without the garbage collector's help."""
    opened: list[BinaryIO] = []
    original = maintenance._open_and_unlink

    def recorded(path: Path) -> BinaryIO:
        opened.append(original(path))
        return opened[-1]

    monkeypatch.setattr(maintenance, "_open_and_unlink", recorded)
    was_enabled = gc.isenabled()
    gc.disable()
    yield opened
    if was_enabled:
        gc.enable()


@pytest.mark.parametrize("protocol", REQUESTS)
async def test_an_unread_download_is_ended(member: Running, files: list[BinaryIO], protocol: str):
    """The file is closed although the client keeps its connection open."""
    start, end = REQUESTS[protocol]
    loop = asyncio.get_running_loop()
    with socket.socket() as client:
        client.setblocking(False)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        await loop.sock_connect(client, ("127.0.0.1", member.port))
        request = start + b"/maintenance/snapshot HTTP/1.1\r\nhost: 127.0.0.1\r\n" + end
        await loop.sock_sendall(client, request)
        assert await loop.sock_recv(client, 12) in (b"HTTP/1.1 200", b"HTTP/1.1 101")
        if protocol == "websocket":
            await loop.sock_sendall(client, EMPTY_MESSAGE)
        await until(lambda: bool(files) and files[0].closed)


async def test_an_unread_grpc_stream_is_ended(member: Running, files: list[BinaryIO]):
    """The file is closed although the connection is in use, and the client gets an error."""
    async with connected(member.port, greets=False) as grpc, asyncio.timeout(20):
        grpc.start({frames.INITIAL_WINDOW_SIZE: 1000})
        grpc.writer.write(frames.window_update(0, 1 << 24))
        grpc.replenishes = False
        stream = grpc.stream("/etcdserverpb.Maintenance/Snapshot")
        stream.send(last=True)
        while not (files and files[0].closed):
            await grpc.call("/etcdserverpb.KV/Range", key=b"absent")
        grpc.writer.write(frames.window_update(stream.id, 1 << 24))
        assert (await stream.receive()).remaining_bytes
        with pytest.raises(Refused, match="did not read"):
            await stream.receive()
