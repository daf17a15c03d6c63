"""Hosts with several addresses, of which one drops packets or refuses connections."""

from __future__ import annotations

import asyncio
import socket

import pytest

from coordinator_sdk import TLS, Client, reaching
from coordinator_sdk.reaching import addresses_of, connect, first_of
from tests.sdk.addresses import resolved, silent
from tests.sdk.server import fake_server
from tests.support import production


@pytest.mark.production
async def test_a_silent_address_is_not_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A client connects to the second address while the first one stays silent."""
    with silent() as dead:
        async with fake_server() as server:
            resolved(monkeypatch, reaching, dead, ("127.0.0.1", server.port))
            tls = TLS(production.certificate("ca"), server_name="localhost")
            url = production.url(server.port, "two.example")
            async with Client(url, tls=tls if production.is_chosen else None) as client:
                await client.kv.put("a")


async def test_a_refusing_address_is_skipped_at_once() -> None:
    """The next attempt starts as soon as one fails; a connection that succeeds second is closed."""
    ended: list[str] = []

    async def refused() -> str:
        raise ConnectionRefusedError("refused")

    async def made(name: str) -> str:
        return name

    attempts = [refused, lambda: made("second"), lambda: made("third")]
    assert await first_of(attempts, ended.append, delay_s=60) == "second"
    with pytest.raises(ConnectionRefusedError, match="refused"):
        await first_of([refused, refused], ended.append)

    gate = asyncio.Event()

    async def late(name: str) -> str:
        await gate.wait()
        return name

    both = asyncio.create_task(
        first_of([lambda: late("one"), lambda: late("two")], ended.append, delay_s=0)
    )
    while len(asyncio.all_tasks()) < 4:  # noqa: ASYNC110 - attempts tell nobody that they began
        await asyncio.sleep(0)
    gate.set()
    assert {await both, *ended} == {"one", "two"}


async def test_address_families_alternate(monkeypatch: pytest.MonkeyPatch) -> None:
    """The second address is of the other family, as a whole family may be unreachable."""
    six, four = socket.AF_INET6, socket.AF_INET
    places = [(kind, 1, 6, "", (str(n), 1)) for n, kind in enumerate((six, six, four))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *args, **named: places)
    assert [kind for kind, _ in await addresses_of("any", 1)] == [six, four, six]


async def test_a_host_without_an_address_is_named() -> None:
    """A name that does not resolve raises the resolver's error."""
    with pytest.raises(socket.gaierror):
        await connect("none.invalid", 1)
