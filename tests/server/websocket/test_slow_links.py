"""A member shows the progress of large messages in both directions."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest
from websockets.frames import Frame, Opcode

from coordinator.server.websocket.slow_links import TEXT_PART_BYTES, TEXT_PARTS, text_parts
from tests.support.member import running
from tests.support.named import named_socket


@pytest.mark.parametrize("offset", range(4))
def test_parts_end_between_characters(offset: int) -> None:
    text = "x" * offset + "\N{BREAD}" * TEXT_PART_BYTES
    parts = list(text_parts(text.encode()))
    assert "".join(part.decode()[1:] for part in parts) == text
    assert max(map(len, parts)) <= TEXT_PART_BYTES + 1


@pytest.mark.medium
async def test_only_a_client_that_asks_gets_parts(tmp_path: Path) -> None:
    value = "x" * 2 * TEXT_PART_BYTES
    async with running(tmp_path) as member:
        async with named_socket(member.port) as plain:
            await plain.call("kv.put", {"key": "large", "value": value})
            whole = await plain.call("kv.range", {"key": "large"})
        async with named_socket(member.port) as socket:
            await socket.call("hello", {"features": [TEXT_PARTS]})
            await socket.send("kv.range", {"key": "large"})
            parts = [await socket.inner.recv(decode=True) for _ in range(3)]
    assert [part[0] for part in parts] == ["+", "+", "="]
    assert json.loads("".join(part[1:] for part in parts))["result"] == whole


@pytest.mark.medium
async def test_a_slow_upload_is_confirmed_while_it_arrives(tmp_path: Path) -> None:
    request = {"id": 9, "op": "kv.put", "params": {"key": "slow", "value": "x" * 500}}
    unsent = Frame(Opcode.TEXT, json.dumps(request).encode()).serialize(mask=True)
    async with running(tmp_path) as member, named_socket(member.port) as socket:
        await socket.call("hello")
        receipt = asyncio.ensure_future(socket.inner.recv())
        while not receipt.done():
            socket.inner.transport.write(unsent[:1])
            unsent = unsent[1:]
            await asyncio.wait([receipt], timeout=0.01)
        socket.inner.transport.write(unsent)
        assert json.loads(receipt.result())["type"] == "header"
        assert (await socket.next(9))["type"] == "result"
