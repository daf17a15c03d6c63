"""Accepted connections send small replies at once, even without uvloop."""

import asyncio
import socket

from coordinator.net.peers.listening import _bound


async def test_nagles_algorithm_is_off():
    accepted: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    listener = _bound(socket.AF_INET, ("127.0.0.1", 0))
    async with await asyncio.start_server(lambda _, writer: accepted.put(writer), sock=listener):
        with socket.create_connection(listener.getsockname()):
            writer = await accepted.get()
            connection = writer.get_extra_info("socket")
            no_delay = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
            writer.close()
    assert no_delay
