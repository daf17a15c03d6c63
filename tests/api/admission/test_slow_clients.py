"""Clients that request a lot and read nothing."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk.protocol.kv import Range
from tests.support.member import few, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

VALUE = b"x" * 1_000_000
OUTPUT_BYTES = 3_000_000


@pytest.mark.parametrize("is_past", [False, True])
async def test_large_reads_pause_until_the_client_reads(tmp_path: Path, is_past: bool):
    """Large reads, current or historical, are answered only up to the limit of unread bytes; the
    rest follow once the client reads again."""
    async with running(tmp_path, limits=few(output_bytes=OUTPUT_BYTES)) as member:
        first = (await member.request("PUT", "/v1/kv/a", VALUE)).json["revision"]
        await member.request("PUT", "/v1/kv/a", VALUE)
        async with member.web_socket(max_queue=1) as socket, asyncio.timeout(60):
            connection = next(iter(member.serving.websockets))
            socket.inner.transport.pause_reading()
            reads = [Range(b"a", revision=first if is_past else 0) for _ in range(40)]
            ids = await socket.send(*reads)
            await until(lambda: connection.is_full)
            assert connection.transport.get_write_buffer_size() <= OUTPUT_BYTES + len(VALUE) * 2
            socket.inner.transport.resume_reading()
            assert len(await socket.answers(ids)) == len(reads)


async def test_a_slow_client_is_disconnected_once(tmp_path: Path):
    """A client that reads nothing is disconnected when too much is buffered, also if the closing
    notice itself adds to the excess."""
    async with running(tmp_path, limits=few(output_bytes=OUTPUT_BYTES)) as member:
        async with member.web_socket(max_queue=1) as socket:
            connection = next(iter(member.serving.websockets))
            socket.inner.transport.pause_reading()
            for _ in range(20):
                connection.deliver([1], 0, VALUE)
                connection.output.flush()
            assert connection.is_closed
            assert connection.transport.get_write_buffer_size() <= OUTPUT_BYTES + len(VALUE) * 2
            socket.inner.transport.abort()
