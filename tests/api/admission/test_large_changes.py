"""Large changes in flight share a byte budget; reading pauses while it is used up."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator.api.admission.large_changes import LargeChangeBudget, LargeSender
from coordinator_sdk import Client
from tests.compat.etcd_v3.client import connected
from tests.support.member import few, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

VALUE_BYTES = 100_000
TOGETHER_BYTES = 300_000


class Waiting(dict[LargeSender, None]):
    """Notes how much was under way whenever somebody had to wait."""

    def __init__(self, large_change_budget: LargeChangeBudget) -> None:
        super().__init__()
        self.sizes: list[int] = []
        self._under_way = large_change_budget

    def __setitem__(self, sender: LargeSender, nothing: None) -> None:
        self.sizes.append(self._under_way.held_bytes)
        super().__setitem__(sender, nothing)


async def test_large_changes_pause_their_connections(tmp_path: Path) -> None:
    """Many concurrent large changes of several clients are all applied in order, with bounded
    memory, and a client that disconnects releases its part of the budget."""
    limits = few(large_change_bytes=TOGETHER_BYTES, request_bytes=VALUE_BYTES + 1000)
    async with running(tmp_path, limits=limits) as member:
        large_change_budget = member.serving.large_change_budget
        large_change_budget.waiting = waiting = Waiting(large_change_budget)
        url = f"http://127.0.0.1:{member.port}"
        async with Client(url) as one, Client(url) as other:
            results = await asyncio.gather(
                *(
                    client.kv.put(f"{number}", bytes(VALUE_BYTES))
                    for client in (one, other)
                    for number in range(40)
                )
            )
            first = [result.revision for result in results[:40]]
            assert first == sorted(first)
            assert large_change_budget.held_bytes == 0
            unheard = asyncio.ensure_future(
                asyncio.gather(*(one.kv.put("left", bytes(VALUE_BYTES)) for _ in range(20)))
            )
            await one.kv.get("left")
            unheard.cancel()
            with suppress(asyncio.CancelledError):
                await unheard
        assert waiting.sizes
        # Of each connection a message and what had been read with it may come on top.
        assert max(waiting.sizes) <= TOGETHER_BYTES + 2 * (VALUE_BYTES + 262_144)
        # The member hears of the end a moment after its client.
        await until(lambda: (large_change_budget.held_bytes, len(waiting)) == (0, 0))


@pytest.mark.parametrize("face", ["HTTP", "gateway", "gRPC"])
async def test_every_protocol_pauses_while_the_budget_is_full(tmp_path: Path, face: str) -> None:
    """While the budget is full, a connection of any protocol that sends a large change is not read
    from, and small changes are served. Once there is room, all are applied."""
    async with running(tmp_path) as member, connected(member.port) as grpc:
        budget = member.serving.large_change_budget
        value = "YWFh" * 300_000

        async def put(number: int) -> bool:
            if face == "gRPC":
                fields = {"key": b"%d" % number, "value": value.encode()}
                return bool((await grpc.call("/etcdserverpb.KV/Put", **fields)).header.revision)
            if face == "gateway":
                answer = await member.request("POST", "/v3/kv/put", {"key": "YQ==", "value": value})
            else:
                answer = await member.request("PUT", f"/v1/kv/{number}", {"value": value})
            return answer.status == 200

        budget.take(budget.bytes_max + 1)
        puts = [asyncio.ensure_future(put(number)) for number in range(5)]
        await until(lambda: len(budget.waiting) == (1 if face == "gRPC" else len(puts)))
        assert (await member.request("PUT", "/v1/kv/small", {"value": "1"})).status == 200
        assert not any(task.done() for task in puts)
        budget.release(budget.bytes_max + 1)
        assert all(await asyncio.gather(*puts))
        await until(lambda: (budget.held_bytes, len(budget.waiting)) == (0, 0))


async def test_pending_responses_do_not_hold_the_change_budget(tmp_path: Path) -> None:
    """Applied changes release the budget even while their responses wait for flow control, because
    the client's window updates arrive on the same connection."""
    limits = few(large_change_bytes=TOGETHER_BYTES)
    async with (
        running(tmp_path, limits=limits) as member,
        connected(member.port, greets=False) as grpc,
    ):
        grpc.start({})  # Windows of 64 KiB.
        grpc.replenishes = True
        put = "/etcdserverpb.KV/Put"
        await grpc.call(put, key=b"a", value=bytes(VALUE_BYTES))
        puts = (grpc.call(put, key=b"a", value=bytes(VALUE_BYTES), prev_kv=True) for _ in range(8))
        async with asyncio.timeout(20):
            answers = await asyncio.gather(*puts)
        assert {len(answer.prev_kv.value) for answer in answers} == {VALUE_BYTES}


async def test_a_request_that_was_held_back_leaves_its_connection_open(tmp_path: Path) -> None:
    """A complete request that waited for the budget is answered, and its connection stays
    usable."""
    async with running(tmp_path, limits=few(body_s=0.3)) as member:
        budget = member.serving.large_change_budget
        reader, writer = await asyncio.open_connection("127.0.0.1", member.port)
        body = b'{"value":"%s"}' % (b"a" * 40_000)
        host = b"host: 127.0.0.1:%d" % member.port
        lines = b"PUT /v1/kv/x HTTP/1.1", host, b"content-type: application/json"
        budget.take(budget.bytes_max + 1)
        writer.write(b"\r\n".join((*lines, b"content-length: %d\r\n\r\n" % len(body))) + body)
        await until(lambda: bool(budget.waiting))
        budget.release(budget.bytes_max + 1)
        assert (await reader.readline()).split()[1] == b"200"
        while (await reader.readline()).strip():
            pass
        await reader.readuntil(b"}")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.read(100), 0.6)
        writer.write(b"GET /livez HTTP/1.1\r\n%s\r\n\r\n" % host)
        assert (await reader.readline()).split()[1] == b"200"
        writer.close()
