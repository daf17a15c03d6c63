"""Connections that are reset before they are accepted, so that their peer address is unknown."""

from __future__ import annotations

import socket
import struct
from pathlib import Path

import msgspec
import pytest

from tests.support.member import Running, running
from tests.support.users import PASSWORD, guarded
from tests.support.waiting import until

_RESET = struct.pack("ii", 1, 0)
_UPGRADE = (
    b"GET /v1/ws HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    b"sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"


def _init() -> bytes:
    body = msgspec.json.encode({"password": PASSWORD})
    head = (
        "POST /v1/auth/init HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n"
        f"content-length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


def _connect(member: Running) -> socket.socket:
    connected = socket.create_connection(("127.0.0.1", member.port))
    connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
    return connected


async def test_a_request_of_a_reset_connection_is_not_served(tmp_path: Path) -> None:
    """A request on a connection that was reset before accept is not served: it has no address and
    must not pass for the local machine, which has reserved capacity."""
    async with running(tmp_path, password_cost=10) as member:
        for _ in range(3):
            one = _connect(member)
            one.sendall(_init())
            one.close()
        for _ in range(3):
            assert (await member.request("GET", "/v1/kv/a")).status == 404
        assert member.serving.dispatcher.served["auth.init"] == 0
        assert not member.node.machine.auth.enabled
        await until(lambda: not member.serving.connection_slots.connections)


@pytest.mark.medium
async def test_a_reset_during_an_upgrade_leaks_no_connection(tmp_path: Path) -> None:
    """A connection that is reset while it switches to WebSocket or HTTP/2 is no longer counted."""
    async with guarded(tmp_path) as one:
        connection_slots = one.member.serving.connection_slots
        for first in (_UPGRADE, _PREFACE, _UPGRADE[:-2], _PREFACE[:10]):
            gone = _connect(one.member)
            await until(lambda: connection_slots.connections == 1)
            gone.sendall(first)
            gone.close()
            await until(lambda: connection_slots.connections == 0)
        assert connection_slots._by_address == {}
