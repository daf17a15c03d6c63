"""The limits on visitors' memory delay their subscriptions, and end none that is read."""

from __future__ import annotations

import asyncio
import socket as sockets
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.admission import untrusted_buffers
from coordinator.domains.topics import replay_memory, subscriptions
from coordinator_sdk import Client, Password
from coordinator_sdk.protocol.frames import Result
from coordinator_sdk.protocol.kv import LeaseGrant, LeaseGrantResult, LeaseKeepAlive
from coordinator_sdk.protocol.topics import TopicPublish, TopicSubscribe
from tests.api.admission.visitors import MIB, bearer, outcome, publish_to_many, site
from tests.api.people import ROOT, ask
from tests.support.member import Running
from tests.support.named import NamedSocket, named_socket
from tests.support.platforms import needs_linux
from tests.support.users import PASSWORD, Guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

LARGE = "x" * 200_000
TOPICS = 40


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let no reader count as stalled because the machine is busy."""
    monkeypatch.setattr(untrusted_buffers, "STALL_SECONDS", 3600)


def record_peak(
    monkeypatch: pytest.MonkeyPatch, owner: Any, method: str, read: Callable[[], int]
) -> list[int]:
    """Record a size after each call of a method."""
    sizes, inner = [0], getattr(owner, method)

    def recorded(*arguments: Any, **options: Any) -> None:
        inner(*arguments, **options)
        sizes.append(read())

    monkeypatch.setattr(owner, method, recorded)
    return sizes


def narrow_links(member: Running) -> None:
    """Keep the kernel from taking a large message at once, as on a real network."""
    connections = [*member.serving.websockets, *member.server.server_state.connections]
    for connection in connections:
        link = connection.transport.get_extra_info("socket")
        link.setsockopt(sockets.SOL_SOCKET, sockets.SO_SNDBUF, 16_384)


async def publish_large(member: Running) -> None:
    await ask(member, ROOT, TopicPublish("default", "users.al", LARGE.encode()))


async def subscribers(stack: AsyncExitStack, server: Guarded, count: int) -> list[NamedSocket]:
    headers = bearer(await server.token("al"))
    opened = []
    for _ in range(count):
        opening = named_socket(server.member.port, additional_headers=headers)
        opened.append(socket := await stack.enter_async_context(opening))
        await socket.call("topics.subscribe", {"pattern": "users.al"})
    return opened


async def next_payload(socket: NamedSocket, id: int = 1) -> str:
    while not (messages := (await socket.next(id))["item"].get("messages")):
        pass
    return str(messages[0]["payload"])


@pytest.mark.parametrize("is_in_sequence", [True, False])
@pytest.mark.threat("resource-exhaustion-by-visitors")
async def test_replays_take_turns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_in_sequence: bool
) -> None:
    """Two rounds fit at a time, and the positions of all subscriptions together do not fit."""
    monkeypatch.setattr(replay_memory, "PATIENCE_SECONDS", 0.01)
    async with (
        site(tmp_path, visitor_stream_bytes_per_user=100_000) as server,
        Client(server.member.url, auth=Password("al", PASSWORD)) as client,
        AsyncExitStack() as stack,
    ):
        memory = subscriptions.replay_memory(server.member.node, server.member.serving.limits)
        totals = record_peak(monkeypatch, memory, "resize", lambda: memory.total)
        readers = [
            await stack.enter_async_context(client.topics.subscribe("users.al.>", credit=8))
            for _ in range(12)
        ]
        await publish_to_many(server.member, "al", TOPICS)

        async def read(reader: Any) -> list[str]:
            return [(await anext(reader)).topic for _ in range(TOPICS)]

        if is_in_sequence:
            received = [await read(reader) for reader in reversed(readers)]
        else:
            received = await asyncio.gather(*map(read, readers))
        assert received == [received[0]] * len(readers)
        assert len(set(received[0])) == TOPICS
        assert 0 < max(totals) <= 100_000
        await stack.aclose()
        await until(lambda: not memory.total)


@pytest.mark.threat("resource-exhaustion-by-visitors")
async def test_the_replays_of_all_visitors_share_a_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One user's subscription that is never read does not keep another's from catching up."""
    monkeypatch.setattr(replay_memory, "PATIENCE_SECONDS", 0.01)
    limits = {"visitor_stream_bytes_per_user": 50_000, "visitor_stream_bytes": 100_000}
    async with (
        site(tmp_path, **limits) as server,
        server.socket("bo") as stalled,
        Client(server.member.url, auth=Password("al", PASSWORD)) as client,
    ):
        memory = subscriptions.replay_memory(server.member.node, server.member.serving.limits)
        totals = record_peak(monkeypatch, memory, "resize", lambda: memory.total)
        for user in ("al", "bo"):
            await publish_to_many(server.member, user, TOPICS)
        await outcome(stalled, TopicSubscribe("default", "users.bo.>", "earliest", credit=1))
        await until(lambda: memory.total)
        async with client.topics.subscribe("users.al.>", start="earliest") as reader:
            assert len({(await anext(reader)).topic for _ in range(TOPICS)}) == TOPICS
        assert max(totals) <= 50_000


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("limit", ["visitor_buffer_bytes_per_user", "visitor_buffer_bytes"])
async def test_a_large_message_reaches_every_socket(tmp_path: Path, limit: str) -> None:
    async with site(tmp_path, **{limit: MIB}) as server, AsyncExitStack() as stack:
        readers = await subscribers(stack, server, 16)
        narrow_links(server.member)
        await publish_large(server.member)
        assert await asyncio.gather(*map(next_payload, readers)) == [LARGE] * len(readers)


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("user", ["al", "root"])
async def test_a_large_message_reaches_every_subscription_of_a_socket(
    tmp_path: Path, user: str
) -> None:
    async with site(tmp_path, visitor_buffer_bytes=MIB, output_bytes=2 * MIB) as server:
        headers = bearer(await server.token(user))
        async with named_socket(server.member.port, additional_headers=headers) as socket:
            for _ in range(20):
                await socket.call("topics.subscribe", {"pattern": "users.al"})
            await publish_large(server.member)
            for id in range(1, 21):
                assert await next_payload(socket, id) == LARGE


@pytest.mark.usefixtures("patient")
async def test_a_large_message_reaches_every_event_stream(tmp_path: Path) -> None:
    async with (
        site(tmp_path, visitor_buffer_bytes_per_user=2 * MIB) as server,
        AsyncExitStack() as stack,
    ):
        request = (
            "GET /v1/topics/users.al/subscribe HTTP/1.1\r\nhost: localhost\r\n"
            f"authorization: Bearer {await server.token('al')}\r\n\r\n"
        )
        readers = [await stack.enter_async_context(server.member.raw()) for _ in range(16)]
        for raw in readers:
            raw.send(request.encode())
            await raw.reader.readuntil(b"event: ready")
        narrow_links(server.member)
        await publish_large(server.member)

        async def read(reader: asyncio.StreamReader) -> None:
            await reader.readuntil(b"event: ")
            assert await reader.readline() == b"messages\n"
            await reader.readexactly(len(LARGE))

        await asyncio.gather(*(read(raw.reader) for raw in readers))


@pytest.mark.threat("resource-exhaustion-by-visitors")
async def test_sockets_that_are_not_read_make_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, patient: None
) -> None:
    """They hold a bounded amount, and are closed only when they have stalled and others wait."""
    async with (
        site(tmp_path, visitor_buffer_bytes_per_user=MIB) as server,
        AsyncExitStack() as stack,
    ):
        member, buffers = server.member, server.member.serving.quotas.untrusted_buffers
        totals = record_peak(monkeypatch, buffers, "hold", lambda: buffers.total)
        stalled = await subscribers(stack, server, 4)
        narrow_links(member)
        for socket in stalled:
            socket.inner.transport.pause_reading()
            stack.callback(socket.inner.transport.abort)
        for _ in range(10):
            await publish_large(member)
        await until(lambda: buffers.room("user al") <= 0)
        assert len(member.serving.websockets) == len(stalled)
        (reader,) = await subscribers(stack, server, 1)
        monkeypatch.setattr(untrusted_buffers, "STALL_SECONDS", 0.1)
        await ask(member, ROOT, TopicPublish("default", "users.al", b"small"))
        assert await next_payload(reader) == "small"
        await publish_large(member)  # This does not fit the reserve.
        assert await next_payload(reader) == LARGE
        assert max(totals) <= MIB


def use_up_the_room(member: Running) -> Callable[[], None]:
    """Charge ``al`` for unread output, as slow pages would; return a function that frees it."""
    buffers, slow_pages = member.serving.quotas.untrusted_buffers, object()
    size = buffers.room("user al")
    buffers.hold(slow_pages, "user al", size, size)
    return lambda: buffers.release(slow_pages)


@pytest.mark.usefixtures("patient")
async def test_slow_pages_do_not_delay_a_prompt_one_with_the_same_login(tmp_path: Path) -> None:
    async with (
        site(tmp_path, visitor_buffer_bytes_per_user=2 * MIB) as server,
        AsyncExitStack() as stack,
    ):
        member = server.member
        use_up_the_room(member)
        (prompt,) = await subscribers(stack, server, 1)
        await prompt.call("topics.listen", {"pattern": "users.al"})
        events = await http_get(stack, server, "signals")
        await events.readuntil(b"\r\n\r\n")
        await ask(member, ROOT, TopicPublish("default", "users.al", b"small"))
        assert await next_payload(prompt) == "small"
        headers = bearer(await server.token("root"))
        async with named_socket(member.port, additional_headers=headers) as root:
            await root.call("topics.signal", {"topic": "users.al", "payload": "typing"})
        assert (await prompt.next(2))["item"]["type"] == "signals"
        await events.readuntil(b"typing")


async def request_for(server: Guarded, what: str) -> bytes:
    return (
        f"GET /v1/topics/users.al/{what} HTTP/1.1\r\nhost: localhost\r\n"
        f"authorization: Bearer {await server.token('al')}\r\n\r\n"
    ).encode()


async def http_get(stack: AsyncExitStack, server: Guarded, what: str) -> asyncio.StreamReader:
    raw = await stack.enter_async_context(server.member.raw())
    raw.send(await request_for(server, what))
    return raw.reader


@pytest.mark.usefixtures("patient")
async def test_a_large_http_response_waits_for_room(tmp_path: Path) -> None:
    async with (
        site(tmp_path, visitor_buffer_bytes_per_user=2 * MIB) as server,
        AsyncExitStack() as stack,
    ):
        buffers = server.member.serving.quotas.untrusted_buffers
        for _ in range(2):
            await publish_large(server.member)
        free_the_room = use_up_the_room(server.member)
        response = await http_get(stack, server, "messages?limit=2")
        await until(lambda: buffers._waiting, deadline=20)
        free_the_room()
        assert b" 200 " in await response.readline()
        await response.readexactly(2 * len(LARGE))


async def test_a_trusted_client_renews_while_its_output_is_full(tmp_path: Path) -> None:
    """One large message on a slow link can take longer than a lease's TTL."""
    async with site(tmp_path) as server, server.socket("root") as socket:
        lease = await socket.call(LeaseGrant(60_000), LeaseGrantResult)
        (connection,) = server.member.serving.websockets
        connection.pause_writing()
        async with asyncio.timeout(20):
            assert isinstance(await outcome(socket, LeaseKeepAlive([lease.lease])), Result)


@pytest.mark.parametrize("output_bytes", [MIB // 2, 64 * MIB])
async def test_neither_a_renewal_nor_a_close_cuts_a_large_answer_short(
    tmp_path: Path, output_bytes: int
) -> None:
    async with site(tmp_path, output_bytes=output_bytes) as server:
        member, headers = server.member, bearer(await server.token("root"))
        for _ in range(4):
            await publish_large(member)
        async with named_socket(member.port, additional_headers=headers) as socket:
            await socket.call("ping", {})
            (connection,) = member.serving.websockets
            narrow_links(member)
            socket.inner.transport.pause_reading()
            reading = asyncio.create_task(socket.call("topics.read", {"topic": "users.al"}))
            await until(lambda: connection.is_full, deadline=20)
            assert connection._is_paused == (output_bytes < MIB)
            closing = asyncio.create_task(socket.inner.close())
            await until(lambda: connection._is_paused, deadline=20)
            assert not connection._is_closing
            socket.inner.transport.resume_reading()
            assert str(await reading).count(LARGE) == 4
            await closing


@pytest.mark.usefixtures("patient")
async def test_a_finished_http_response_counts_with_what_is_left_of_it(tmp_path: Path) -> None:
    async with site(tmp_path) as server, server.member.raw() as raw:
        member, buffers = server.member, server.member.serving.quotas.untrusted_buffers
        for _ in range(5):
            await publish_large(member)
        request = await request_for(server, "messages")
        narrow_links(member)
        raw.writer.transport.pause_reading()
        raw.send(request)
        await until(lambda: buffers.total, deadline=20)
        charged = buffers.total
        buffers._poll()
        assert 0 < buffers.total <= charged // 2


@needs_linux("TCP_INFO")
async def test_reading_from_the_kernels_buffer_counts_as_progress() -> None:
    """The size of the output in the process stays the same meanwhile."""
    loop = asyncio.get_running_loop()
    with (
        sockets.create_server(("127.0.0.1", 0)) as listener,
        sockets.create_connection(listener.getsockname()) as client,
    ):
        transport, _ = await loop.connect_accepted_socket(asyncio.Protocol, listener.accept()[0])
        try:
            output = untrusted_buffers._Unread(MIB, None, transport, progress_at=0)
            assert output.has_stalled(100)
            transport.write(bytes(2 * untrusted_buffers.PROGRESS_BYTES))
            client.recv(MIB)
            await until(lambda: not output.has_stalled(100), deadline=20)
            assert output.has_stalled(200) or output.has_stalled(300)
        finally:
            transport.abort()


@pytest.mark.usefixtures("patient")
async def test_a_large_signal_is_delivered_or_reported_as_lost(tmp_path: Path) -> None:
    async with site(tmp_path, visitor_buffer_bytes=MIB) as server, AsyncExitStack() as stack:
        al, root = [
            await stack.enter_async_context(
                named_socket(
                    server.member.port, additional_headers=bearer(await server.token(user))
                )
            )
            for user in ("al", "root")
        ]
        for _ in range(20):
            await al.call("topics.listen", {"pattern": "users.al"})
        await root.call("topics.signal", {"topic": "users.al", "payload": LARGE})
        assert {(await al.next(id))["item"]["type"] for id in range(1, 21)} == {"signals", "lost"}
