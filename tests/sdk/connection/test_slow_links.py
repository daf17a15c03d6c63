"""A client stays with a member while a large message makes progress, and no longer."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import Mock, patch

import pytest

from coordinator.api.admission.settings import Limits
from coordinator.server.websocket.handshake import frame_head
from coordinator_sdk import Client
from tests.sdk.connection.slow_members import Member, play

VALUE = bytes(20_000)
STEP_BYTES = 100
STEP_SECONDS = 0.1


async def connected(members: list[Member]) -> tuple[Client, Any]:
    """Return a client that could move to other members, and its transport."""
    client = await Client(*(member.url for member in members)).connect()
    await client.kv.put("large", VALUE)
    return client, members[0].transports[0]


def throttle(member: Member, transport: Any) -> asyncio.Task[None]:
    """Deliver the member's bytes slowly, until it freezes."""
    unsent = bytearray()
    transport._deliver = lambda frame: unsent.extend(frame_head(0x82, len(frame)) + frame)

    async def trickle() -> None:
        while not member.is_frozen:
            if data := bytes(unsent[:STEP_BYTES]):
                del unsent[:STEP_BYTES]
                transport._socket.data_received(data)
            await asyncio.sleep(STEP_SECONDS)

    return asyncio.create_task(trickle())


def test_a_slow_download_keeps_its_connection() -> None:
    """The client also sends pongs, because it cannot see the member's pings meanwhile."""

    async def scene(members: list[Member]) -> None:
        client, transport = await connected(members)
        link = throttle(members[0], transport)
        transport.write = Mock()
        stored = await client.kv.get("large")
        assert stored is not None
        assert stored.value == VALUE
        assert transport in members[0].transports
        seconds = len(VALUE) / STEP_BYTES * STEP_SECONDS
        assert transport.write.call_count >= seconds / Limits().ping_s
        await client.close()
        link.cancel()

    play(scene)


def test_a_slow_upload_keeps_its_connection() -> None:
    async def scene(members: list[Member]) -> None:
        client, transport = await connected(members)
        held: list[bytes] = []
        with patch.object(transport, "send", held.append):
            written = asyncio.ensure_future(client.kv.put("upload", VALUE))
            for _ in range(7):
                await asyncio.sleep(1)
                transport._deliver(transport._model.frame([]))
        assert transport in members[0].transports
        for payload in held:
            transport.send(payload)
        await written
        await client.close()

    play(scene)


@pytest.mark.parametrize("seconds", [0.5, 2, 4])
def test_a_lock_survives_a_member_that_freezes_within_a_message(seconds: float) -> None:
    async def scene(members: list[Member]) -> None:
        client, transport = await connected(members)
        async with client.locks.lock("held", ttl=10) as lock:
            link = throttle(members[0], transport)
            asyncio.get_running_loop().call_later(seconds, members[0].freeze)
            assert await client.kv.get("large") is not None
            assert transport not in members[0].transports
            await asyncio.sleep(20)
            await client.kv.put("guarded", guard=lock)
        await client.close()
        await link

    play(scene)
