"""The handshake between members, performed by hand."""

from __future__ import annotations

import asyncio

import msgspec

from coordinator.net.peers.frames import HEADER_BYTES, PREAMBLE, FrameReader, Kind
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello, Purpose
from coordinator.net.peers.limits import TransportLimits
from tests.net.peers.member import CLUSTER

HELLO = PeerHello(PEER_FORMAT, CLUSTER, 2, 5, 6, Purpose.LINK, 1)


async def answer(reader: asyncio.StreamReader) -> PeerHello:
    """Read preamble and hello."""
    assert await reader.readexactly(len(PREAMBLE)) == PREAMBLE
    header = await reader.readexactly(HEADER_BYTES)
    body = await reader.readexactly(int.from_bytes(header[:4], "big"))
    frames = FrameReader(TransportLimits().hello_bytes_max)
    ((kind, hello),) = frames.feed(PREAMBLE + header + body)
    assert kind == Kind.HELLO
    return msgspec.msgpack.decode(hello, type=PeerHello)
