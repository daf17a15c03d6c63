"""The changes that arrive before a turn are one batch, whatever their clients and protocols."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.net.grpc.classes import METHODS
from coordinator.node.persistence import Persistence
from coordinator.replica.replica import Replica
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED, TicketState
from coordinator_sdk.protocol.topics import TopicPublish
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")
SESSION = 7
PUT = "/etcdserverpb.KV/Put"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with all domains and a session."""
    async with running(tmp_path_factory.mktemp("batches"), domains=apis()) as made:
        await made.node.execute(SessionOpen(600_000, SESSION))
        yield made


@pytest.fixture
def batch_sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of entries of each batch that is applied."""
    sizes: list[int] = []
    applied_batch = Replica._applied_batch

    def noted(replica: Replica, entries: list[Any], batch: Any) -> None:
        sizes.append(len(entries))
        applied_batch(replica, entries, batch)

    monkeypatch.setattr(Replica, "_applied_batch", noted)
    return sizes


@contextlib.asynccontextmanager
async def one_turn(member: Running, count: int) -> AsyncIterator[None]:
    """Keep commands queued until so many have arrived."""
    await member.quiet_index()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Persistence, "is_behind", True)
        yield
        await until(lambda: member.node.replica.pending == count)


async def test_all_protocols_share_a_batch(member: Running, batch_sizes: list[int]) -> None:
    """Commands from two WebSockets, gRPC and HTTP are applied together, and each is answered."""
    instance = {"session": f"{SESSION:016x}", "instance": "one", "address": "10.0.0.5", "port": 80}
    async with (
        member.web_socket() as one,
        member.web_socket() as other,
        grpc.aio.insecure_channel(f"127.0.0.1:{member.port}") as channel,
    ):
        async with one_turn(member, 6):
            ids = await one.send(Put(b"a"), LockAcquire("default", "mixed", SESSION, "me"))
            other_ids = await other.send(
                TopicPublish("default", "news", b""),
                SemaphoreAcquire("default", "mixed", SESSION, "me", 2),
            )
            request = METHODS[PUT].request(key=b"b").SerializeToString()
            put: Any = channel.unary_unary(PUT)(request)
            registration = asyncio.ensure_future(
                member.request("POST", "/v1/services/orders/instances", instance)
            )
        answers = [*(await one.answers(ids)).values(), *(await other.answers(other_ids)).values()]
        assert [type(answer) for answer in answers] == [Result] * 4
        assert await put
        assert (await registration).status == 200
    assert batch_sizes == [6]


@pytest.mark.medium
async def test_a_ticket_that_is_granted_in_its_own_batch_is_reported(
    member: Running, batch_sizes: list[int]
) -> None:
    """A waiter is answered when its batch ends; by then it may hold the lock, and is notified."""
    place = "default", "contended", SESSION
    async with member.web_socket() as holder, member.web_socket() as waiter:
        held = await holder.call(LockAcquire(*place, "holder"), TicketState)
        async with one_turn(member, 3):
            (id,) = await waiter.send(LockAcquire(*place, "waiter", follow=True))
            await until(lambda: member.node.replica.pending == 1)
            release = LockRelease(*place, "holder", held.token)
            ids = await holder.send(release, release)
        answer = (await waiter.answers([id]))[id]
        assert isinstance(answer, Result)
        assert waiter.codec.decode_value(answer.result, TicketState).state == QUEUED
        granted = await waiter.stream_item(TicketState)
        released, again = (await holder.answers(ids)).values()
        assert isinstance(released, Result)
        assert (granted.state, granted.token) == (GRANTED, released.revision)
        assert isinstance(again, Failure)
    assert batch_sizes == [3]


@pytest.mark.medium
async def test_health_is_checked_again_after_each_turn(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk that fills up refuses the puts of the next turn."""
    async with member.web_socket() as socket:
        assert await socket.call(Put(b"before")) is None
        monkeypatch.setattr(Persistence, "is_disk_full", True)
        assert (await socket.call(Put(b"after"))).code == "no_space"
