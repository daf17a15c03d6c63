"""A stream exists from the moment its request arrives, although it opens later.

Each test sends a stream's request and its control requests in one message. They all start in one
step, before the read or the log entry for which the first one waits.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from coordinator.all_domains import apis
from coordinator.api import grants
from coordinator_sdk.protocol.cluster import GRANTS
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionObserve
from coordinator_sdk.protocol.frames import Failure, Result, Stream
from coordinator_sdk.protocol.kv import Cancel, Credit, Progress
from coordinator_sdk.protocol.locks import LockAcquire, LockTicket
from coordinator_sdk.protocol.requests import StreamRequest
from coordinator_sdk.protocol.services import ServiceRegister, ServiceWatch
from coordinator_sdk.protocol.sessions import SessionOpen, SessionOpenResult
from coordinator_sdk.protocol.topics import TopicMessages, TopicPublish, TopicSubscribe
from tests.support.member import Running, running
from tests.support.raw_clients import Socket
from tests.support.requests import body_of

pytestmark = pytest.mark.medium

NS = "default"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    async with running(tmp_path, domains=apis()) as made:
        yield made


async def open_session(socket: Socket) -> int:
    result: SessionOpenResult = await socket.call(SessionOpen(600_000), SessionOpenResult)
    return result.session


async def test_a_subscription_gets_the_credit_that_overtakes_it(member: Running) -> None:
    async with member.web_socket() as socket:
        for _ in range(4):
            await socket.call(TopicPublish(NS, "a", b""))
        id = socket.next_id
        await socket.send(
            TopicSubscribe(NS, "a", "earliest", credit=1), Credit(id, 1), Credit(id, 1)
        )
        await socket.answers([id])
        await socket.item()  # The subscription is ready.
        batch = await socket.stream_item(TopicMessages)
        assert [message.sequence for message in batch.messages] == [1, 2, 3]


@pytest.mark.parametrize(
    "body", [ServiceWatch(NS, "a", credit=1), ElectionObserve(NS, "a", credit=1)]
)
async def test_a_stream_of_changes_gets_the_credit_that_overtakes_it(
    member: Running, body: Any
) -> None:
    async with member.web_socket() as socket, member.web_socket() as writer:
        session, id = await open_session(writer), socket.next_id
        await socket.send(body, Credit(id, 1))
        await socket.answers([id])
        assert isinstance(await socket.item(), Stream)  # The state uses the request's own credit.
        await writer.call(ServiceRegister(NS, "a", session, address="127.0.0.1", port=80))
        await writer.call(ElectionCampaign(NS, "a", session, "me"))
        await socket.send(SessionOpen(600_000))
        assert isinstance(await socket.item(), Stream)


async def test_every_kind_of_stream_can_be_cancelled_at_once(member: Running) -> None:
    kinds = [
        kind for kind in member.serving.dispatcher.operations if issubclass(kind, StreamRequest)
    ]
    async with member.web_socket() as socket:
        (connection,) = member.serving.websockets
        for kind in kinds:
            ids = await socket.send(body_of(kind), Cancel(socket.next_id))
            answered: list[int] = []
            while len(answered) < len(ids):
                item = await socket.item()
                if isinstance(item, Result):
                    answered.append(item.id)
                else:
                    assert isinstance(item, Stream), (kind, item)
                    assert ids[1] not in answered, kind
            assert not connection.streams, kind
        assert (connection.in_flight, connection.opening_streams) == (0, {})


async def test_a_ticket_is_not_followed_after_a_cancellation(member: Running) -> None:
    async with member.web_socket() as socket:
        (connection,) = member.serving.websockets
        holder = LockAcquire(NS, "l", await open_session(socket), "holder")
        await socket.call(holder)
        waiter = replace(holder, owner="waiter", ticket="t", follow=True)
        for body in (waiter, LockTicket(NS, "l", "t", follow=True)):
            answers = await socket.answers(await socket.send(body, Cancel(socket.next_id)))
            assert {type(answer) for answer in answers.values()} == {Result}
            assert not connection.streams


async def test_a_new_grant_is_not_followed_after_a_cancellation(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grants, "FOLLOW_AFTER_SECONDS", 3600)
    async with member.web_socket(greet=False) as socket:
        await socket.greet(features=[GRANTS])
        (connection,) = member.serving.websockets
        session, id = await open_session(socket), socket.next_id
        for name in "ab":
            await socket.call(LockAcquire(NS, name, session, "me", follow=True))
        await socket.call(Cancel(id))
        assert isinstance(connection.grants, grants.NewGrants)
        connection.grants.follow()
        assert list(connection.streams) == [id + 1]


async def test_a_progress_request_waits_for_its_watch(member: Running) -> None:
    async with member.web_socket() as socket:
        await socket.send(ServiceWatch(NS, "a"), Progress(socket.next_id))
        items = [await socket.item() for _ in range(4)]
        assert [type(item) for item in items] == [Result, Stream, Stream, Result]


async def test_nothing_is_kept_for_a_stream_that_is_refused(member: Running) -> None:
    async with member.web_socket() as socket:
        (connection,) = member.serving.websockets
        id = socket.next_id
        await socket.send(
            ServiceWatch(NS, "a", start_revision=1 << 52), Credit(id, 1), Progress(id)
        )
        answers = await socket.answers([id, id + 2])
        assert {type(answer) for answer in answers.values()} == {Failure}
        assert (connection.in_flight, connection.opening_streams) == (0, {})
