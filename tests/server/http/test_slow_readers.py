"""The silence timeout applies to a reader's progress, not to the whole of a large response."""

import asyncio
import socket
import ssl
from contextlib import closing
from http.client import HTTPConnection, IncompleteRead
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.certificates import Authority
from tests.support.member import few, running
from tests.support.waiting import PATIENCE_SECONDS, until

SILENCE_SECONDS = 12_345.0
"""No other timer has this delay, and it passes only when the test says so."""
VALUE = b"x" * 750_000
SOCKET_BYTES = 16_384
STEP_BYTES = 150_000
"""This is more than the sockets buffer, so the member must have sent a part of each step."""
STEPS = 3
TIMEOUTS_MAX = 5
"""Bytes that were in flight when the reader stopped can still count as progress."""


def connect(port: int, context: ssl.SSLContext | None) -> HTTPConnection:
    """Open a blocking connection, which reads nothing ahead of the test."""
    link = socket.socket()
    link.settimeout(PATIENCE_SECONDS)
    link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SOCKET_BYTES)
    link.connect(("127.0.0.1", port))
    client = HTTPConnection("127.0.0.1", port)
    client.sock = context.wrap_socket(link, server_hostname="127.0.0.1") if context else link
    return client


def pass_silence_timeout(loop: Mock) -> None:
    """Fire the silence timer that the connection has set since the last call."""
    timers = [call.args for call in loop.call_later.call_args_list]
    loop.call_later.reset_mock()
    [(_, callback, *arguments)] = [timer for timer in timers if timer[0] == SILENCE_SECONDS]
    callback(*arguments)


@pytest.mark.medium
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("stops", [False, True], ids=["progresses", "stops"])
async def test_only_a_reader_that_stops_is_closed(tmp_path: Path, scheme: str, stops: bool) -> None:
    """A reader outlasts several timeouts while it progresses, and is closed once it does not."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    context = ssl.create_default_context(cafile=authority.file) if scheme == "https" else None
    async with running(
        tmp_path / "data",
        limits=few(silence_s=SILENCE_SECONDS),
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
    ) as member:
        stored = await member.request("PUT", "/v1/kv/a", VALUE)
        assert stored.status == 200, stored.body
        connections: set[Any] = member.server.server_state.connections
        await until(lambda: not connections)
        port = member.ports[1] if context else member.port
        with closing(await asyncio.to_thread(connect, port, context)) as client:
            await until(lambda: connections)
            [connection] = connections
            link = connection.transport.get_extra_info("socket")
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BYTES)
            connection.loop = loop = Mock(wraps=connection.loop)
            client.request("GET", "/v1/kv/a?raw=true")
            response = await asyncio.to_thread(client.getresponse)
            body = b""
            for _ in range(STEPS):
                body += await asyncio.to_thread(response.read, STEP_BYTES)
                pass_silence_timeout(loop)
                assert not connection.transport.is_closing()
            if stops:
                for _ in range(TIMEOUTS_MAX):
                    if not connection.transport.is_closing():
                        pass_silence_timeout(loop)
                with pytest.raises((IncompleteRead, ConnectionError)):
                    await asyncio.to_thread(response.read)
            else:
                assert body + await asyncio.to_thread(response.read) == VALUE
