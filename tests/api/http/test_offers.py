"""Requests that offer a protocol upgrade, as HTTP/2 clients do on a plain port."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.member import Running

pytestmark = pytest.mark.asyncio(loop_scope="module")

OFFER = (
    b"host: localhost\r\nconnection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\n"
    b"http2-settings: AAMAAABkAAQAAP__\r\n"
)
INNER = b"PUT /v1/kv/smuggled HTTP/1.1\r\nhost: localhost\r\ncontent-length: 3\r\n\r\nbad"
"""A body that is itself the text of a request."""


def put(key: str, value: bytes, *, chunked: bool = False, head: bytes = OFFER) -> bytes:
    """Write a request that stores a value."""
    framing, body = b"content-length: %d\r\n\r\n" % len(value), value
    if chunked:
        framing = b"transfer-encoding: chunked\r\n\r\n"
        chunk = b"%x\r\n%s\r\n" % (len(value), value) if value else b""
        body = chunk + b"0\r\nx-trailer: 1\r\n\r\n"
    return b"PUT /v1/kv/%s HTTP/1.1\r\n%s%s%s" % (key.encode(), head, framing, body)


async def stored(member: Running, key: str) -> bytes | None:
    """Read a value; None if there is no such key."""
    answer = await member.ask("GET", f"/v1/kv/{key}?raw=true")
    return answer.body if answer.status == 200 else None


@pytest.mark.parametrize("chunked", [False, True])
async def test_an_http2_upgrade_offer_keeps_the_body(member: Running, chunked: bool) -> None:
    """A request that offers HTTP/2 is served with its whole body, in one packet or many."""
    for size in (10_000, 40, 1):
        key = f"offered/{chunked}/{size}"
        request = put(key, INNER, chunked=chunked)
        async with member.raw() as raw:
            for start in range(0, len(request), size):
                raw.send(request[start : start + size])
                for _ in range(3):
                    await asyncio.sleep(0)  # The member reads what has come.
            assert (await raw.answer()).status == 200
            assert (await raw.ask("GET", "/livez")).body == b"ok\n"
        assert await stored(member, key) == INNER
    assert await stored(member, "smuggled") is None


async def test_pipelined_upgrade_offers_are_answered_in_order(member: Running) -> None:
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
    async with member.raw() as raw:
        raw.send(b"".join(asked))
        answers = [await raw.answer() for _ in asked]
    assert [answer.status for answer in answers] == [200] * len(asked)
    assert (answers[1].body, answers[5].body) == (INNER, b"four")
    assert [await stored(member, f"row/{number}") for number in (2, 3)] == [b"", b"three"]
    assert await stored(member, "smuggled") is None


async def test_thousands_of_upgrade_offers_do_not_recurse(member: Running) -> None:
    """Many upgrade offers in one packet need no deeper a call stack than one."""
    count = 2_000
    request = b"GET /livez HTTP/1.1\r\nhost: localhost\r\nupgrade: x\r\nconnection: upgrade\r\n\r\n"
    async with member.raw() as raw:
        raw.send(request * count)
        for _ in range(count):
            assert (await raw.answer()).status == 200


async def test_only_get_upgrades_to_a_websocket(member: Running) -> None:
    """A request with another method that offers a WebSocket is served as plain HTTP."""
    head = b"host: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    async with member.raw() as raw:
        raw.send(put("socket", INNER, head=head))
        assert (await raw.answer()).status == 200
    assert await stored(member, "socket") == INNER


async def test_data_behind_a_refused_tunnel_is_dropped(member: Running) -> None:
    """Rejecting a tunnel closes the connection and drops the data that was meant for it."""
    async with member.raw() as raw:
        raw.send(b"CONNECT localhost:80 HTTP/1.1\r\nhost: localhost\r\n\r\n" + INNER)
        assert (await raw.answer()).status == 400
        raw.send(INNER)
        await raw.rest()
    assert await stored(member, "smuggled") is None
