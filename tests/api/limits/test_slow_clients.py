"""Clients that ask for much and read nothing."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk.protocol.kv import Range
from tests.api.member import few, running, until

VALUE = b"x" * 1_000_000
OUTPUT_BYTES = 3_000_000


@pytest.mark.parametrize("is_past", [False, True])
async def test_answers_that_nobody_reads_are_not_made(tmp_path: Path, is_past: bool):
    """Of many large reads, of now or of the past, only so many are answered as the client may leave
    unread; the others wait until it reads on, and then come."""
    async with running(tmp_path, limits=few(output_bytes=OUTPUT_BYTES)) as member:
        first = (await member.ask("PUT", "/v1/kv/a", VALUE)).json["revision"]
        await member.ask("PUT", "/v1/kv/a", VALUE)
        async with member.web_socket(max_queue=1) as socket, asyncio.timeout(60):
            connection = next(iter(member.serving.websockets))
            socket.inner.transport.pause_reading()
            reads = [Range(b"a", revision=first if is_past else 0) for _ in range(40)]
            ids = await socket.send(*reads)
            await until(lambda: connection.is_full)
            assert connection.transport.get_write_buffer_size() <= OUTPUT_BYTES + len(VALUE) * 2
            socket.inner.transport.resume_reading()
            assert len(await socket.answers(ids)) == len(reads)


async def test_a_slow_client_is_cut_off_once(tmp_path: Path):
    """What is sent to a client that reads nothing ends its connection when it is too much, also
    when the farewell itself comes on top of that."""
    async with running(tmp_path, limits=few(output_bytes=OUTPUT_BYTES)) as member:
        async with member.web_socket(max_queue=1) as socket:
            connection = next(iter(member.serving.websockets))
            socket.inner.transport.pause_reading()
            for _ in range(20):
                connection.deliver([1], 0, VALUE)
                connection._flush()
            assert connection.is_closed
            assert connection.transport.get_write_buffer_size() <= OUTPUT_BYTES + len(VALUE) * 2
            socket.inner.transport.abort()
