"""A stream whose delivery fails ends; the member and all other streams continue."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.api.grants import TicketFollower
from coordinator.domains.elections import model
from coordinator.state.keyspace.watcher import EncodedBatch
from coordinator_sdk import Client
from coordinator_sdk.errors import Internal
from coordinator_sdk.protocol.kv import WatchEvents
from tests.compat.etcd_v3.client import Refused, connected
from tests.domains.small_node import Small
from tests.support.member import running

pytestmark = pytest.mark.medium

POISON = b"poison"


def breaks_at_poison(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Let whatever encodes events of one key fail, as a mistake there would."""
    encoded = EncodedBatch.encoded

    def breaking(batch: EncodedBatch, codec: str, encode: Callable[[Any], bytes]) -> bytes:
        item = batch.item
        if isinstance(item, WatchEvents) and item.events[0].kv.key == POISON:
            raise ZeroDivisionError
        return encoded(batch, codec, encode)

    monkeypatch.setattr(EncodedBatch, "encoded", breaking)
    caplog.set_level(logging.CRITICAL, "coordinator")


async def test_a_broken_watch_ends_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A WebSocket watch ends with an error; another on the same connection continues."""
    breaks_at_poison(monkeypatch, caplog)
    async with running(tmp_path) as member, Client(f"http://127.0.0.1:{member.port}") as client:
        async with client.kv.watch(POISON) as broken, client.kv.watch("fine") as other:
            await client.kv.put(POISON, b"1")
            with pytest.raises(Internal, match="see its log"):
                await anext(broken)
            await client.kv.put("fine", b"2")
            assert (await anext(other)).kv.value == b"2"


async def test_a_broken_grpc_watch_ends_with_a_status(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A gRPC watch stream ends with a status; the connection stays open."""
    breaks_at_poison(monkeypatch, caplog)
    async with running(tmp_path) as member, connected(member.port) as grpc:
        stream = grpc.stream("/etcdserverpb.Watch/Watch")
        stream.send(create_request={"key": POISON})
        assert (await stream.receive()).created
        await grpc.call("/etcdserverpb.KV/Put", key=POISON, value=b"1")
        with pytest.raises(Refused):
            await stream.receive()
        assert (await grpc.call("/etcdserverpb.KV/Range", key=POISON)).count == 1


async def test_broken_streams_of_domains_end_with_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """An election observer and a lock waiter are notified that their stream has ended."""

    def breaking(*_: Any) -> Any:
        raise ZeroDivisionError

    caplog.set_level(logging.CRITICAL, "coordinator")
    async with (
        running(tmp_path, domains=apis()) as member,
        Client(f"http://127.0.0.1:{member.port}") as client,
    ):
        observer = client.elections.observe("e")
        assert (await anext(observer)).kind == model.VACANT
        async with client.locks.lock("l"):
            waiter = asyncio.ensure_future(client.locks.lock("l").acquire())
            while not (await client.locks.get("l")).waiting:
                pass
            monkeypatch.setattr(model, "_change", breaking)
            monkeypatch.setattr(TicketFollower, "now", breaking)
        async with client.elections.lead("e"):
            with pytest.raises(Internal):
                await anext(observer)
        with pytest.raises(Internal):
            await waiter
        await client.kv.put("k", b"1")


async def test_work_for_a_closed_connection_never_starts() -> None:
    """Coroutines spawned for a connection that has ended are closed without running."""
    begun: list[int] = []

    async def work(number: int) -> None:
        begun.append(number)

    connection = Small().connect()
    works = [work(0), work(1)]
    connection.spawn(1, works[0])
    connection.end()  # Before the event loop has turned.
    connection.spawn(2, works[1])
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert begun == []
    assert [inspect.getcoroutinestate(each) for each in works] == [inspect.CORO_CLOSED] * 2
