"""The HTTP adapter, in a member and in the agent: upgrade offers, and limits on headers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest

from coordinator_sdk.testing import running
from tests.compat.consul_agent.process import AgentProcess
from tests.support.member import Running
from tests.support.raw_clients import Raw

pytestmark = pytest.mark.asyncio(loop_scope="module")

OFFER = (
    b"host: localhost\r\nconnection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\n"
    b"http2-settings: AAMAAABkAAQAAP__\r\n"
)
INNER = b"PUT /v1/kv/smuggled HTTP/1.1\r\nhost: localhost\r\ncontent-length: 3\r\n\r\nbad"
"""A body that is itself the text of a request."""


@dataclass(frozen=True)
class Front:
    """A server with keys under /v1/kv.

    Attributes:
        port: Its port on the loopback address.
        ping: A path that it answers at once.
    """

    port: int
    ping: str

    @asynccontextmanager
    async def raw(self) -> AsyncIterator[Raw]:
        """Open a connection."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        try:
            yield Raw(reader, writer)
        finally:
            writer.close()


@pytest.fixture(
    scope="module",
    params=["member", pytest.param("agent", marks=[pytest.mark.process, pytest.mark.slow])],
)
def front(
    request: pytest.FixtureRequest, member: Running, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Front]:
    """Start each program that uses the adapter."""
    if request.param == "member":
        yield Front(member.port, "/livez")
        return
    with running() as server, AgentProcess(tmp_path_factory.mktemp("agent"), server.url) as agent:
        agent.until_live()
        yield Front(agent.port, "/v1/status/peers")
        assert "Traceback" not in agent.output()


def put(key: str, value: bytes, *, chunked: bool = False, head: bytes = OFFER) -> bytes:
    """Write a request that stores a value."""
    framing, body = b"content-length: %d\r\n\r\n" % len(value), value
    if chunked:
        framing = b"transfer-encoding: chunked\r\n\r\n"
        chunk = b"%x\r\n%s\r\n" % (len(value), value) if value else b""
        body = chunk + b"0\r\nx-trailer: 1\r\n\r\n"
    return b"PUT /v1/kv/%s HTTP/1.1\r\n%s%s%s" % (key.encode(), head, framing, body)


async def stored(front: Front, key: str) -> bytes | None:
    """Read a value; None if there is no such key."""
    async with front.raw() as raw:
        answer = await raw.request("GET", f"/v1/kv/{key}?raw=true")
    return answer.body if answer.status == 200 else None


@pytest.mark.medium
@pytest.mark.parametrize("chunked", [False, True])
async def test_an_http2_upgrade_offer_keeps_the_body(front: Front, chunked: bool) -> None:
    """A request that offers HTTP/2 is served with its whole body, in one packet or many."""
    for size in (10_000, 40, 1):
        key = f"offered/{chunked}/{size}"
        request = put(key, INNER, chunked=chunked)
        async with front.raw() as raw:
            for start in range(0, len(request), size):
                raw.send(request[start : start + size])
                for _ in range(3):
                    await asyncio.sleep(0)  # The server reads what has come.
            assert (await raw.answer()).status == 200
            assert (await raw.request("GET", front.ping)).status == 200
        assert await stored(front, key) == INNER
    assert await stored(front, "smuggled") is None


async def test_pipelined_upgrade_offers_are_answered_in_order(front: Front) -> None:
    """Pipelined offers, with and without bodies, are answered one by one, in their order."""
    plain = b"host: localhost\r\n"
    asked = [
        put("row/1", INNER),
        b"GET /v1/kv/row/1?raw=true HTTP/1.1\r\n" + OFFER + b"\r\n",
        put("row/2", b"", chunked=True),
        put("row/3", b"three", head=plain),
        put("row/4", b"four", chunked=True),
        b"GET /v1/kv/row/4?raw=true HTTP/1.1\r\n" + plain + b"\r\n",
    ]
    async with front.raw() as raw:
        raw.send(b"".join(asked))
        answers = [await raw.answer() for _ in asked]
    assert [answer.status for answer in answers] == [200] * len(asked)
    assert (answers[1].body, answers[5].body) == (INNER, b"four")
    assert [await stored(front, f"row/{number}") for number in (2, 3)] == [b"", b"three"]
    assert await stored(front, "smuggled") is None


@pytest.mark.medium
async def test_thousands_of_upgrade_offers_do_not_recurse(front: Front) -> None:
    """Many upgrade offers in one packet need no deeper a call stack than one."""
    count = 2_000
    offer = b"host: localhost\r\nupgrade: x\r\nconnection: upgrade\r\n"
    request = b"GET %s HTTP/1.1\r\n%s\r\n" % (front.ping.encode(), offer)
    async with front.raw() as raw:
        raw.send(request * count)
        for _ in range(count):
            assert (await raw.answer()).status == 200


async def test_only_get_upgrades_to_a_websocket(front: Front) -> None:
    """A request with another method that offers a WebSocket is served as plain HTTP."""
    head = b"host: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    async with front.raw() as raw:
        raw.send(put("socket", INNER, head=head))
        assert (await raw.answer()).status == 200
    assert await stored(front, "socket") == INNER


async def test_data_behind_a_refused_tunnel_is_dropped(front: Front) -> None:
    """Rejecting a tunnel closes the connection and drops the data that was meant for it."""
    async with front.raw() as raw:
        raw.send(b"CONNECT localhost:80 HTTP/1.1\r\nhost: localhost\r\n\r\n" + INNER)
        assert (await raw.answer()).status == 400
        raw.send(INNER)
        await raw.rest()
    assert await stored(front, "smuggled") is None


@pytest.mark.parametrize(
    "head",
    [
        b"GET /" + b"x" * 40_000 + b" HTTP/1.1\r\nhost: localhost\r\n\r\n",
        b"GET /livez HTTP/1.1\r\nhost: localhost\r\na: " + b"x" * 40_000 + b"\r\n\r\n",
        b"GET /livez HTTP/1.1\r\nhost: localhost\r\na: " + b"x" * 40_000,
        b"GET /livez HTTP/1.1\r\nhost: localhost\r\n" + b"x" * 40_000,
    ],
)
@pytest.mark.threat("resource-exhaustion-without-a-login")
async def test_oversized_headers_get_431(front: Front, head: bytes) -> None:
    """Headers of more than 32 KiB are refused with 431, whether they end or not."""
    async with front.raw() as raw:
        raw.send(head)
        answer = await raw.answer()
        assert (answer.status, answer.headers["connection"]) == (431, "close")
        assert b"headers: a request can have at most" in answer.body
        assert await raw.rest() == b""


async def test_headers_up_to_the_limits_are_accepted(front: Front) -> None:
    """Headers up to the limits pass, in every request of a connection."""
    async with front.raw() as raw:
        for _ in range(3):
            assert (
                await raw.request("GET", front.ping, headers=[("a", "x" * 300)] * 95)
            ).status == 200


async def test_a_client_that_tries_tls_gets_an_explanation(front: Front) -> None:
    """A TLS handshake on a plain port gets an error that names the mistake."""
    async with front.raw() as raw:
        raw.send(b"\x16\x03\x01\x02\x00\x01\x00\x01")
        answer = await raw.answer()
        assert answer.status == 400
        assert b"use http" in answer.body
        assert await raw.rest() == b""
