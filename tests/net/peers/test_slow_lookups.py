"""Members reach each other although lookups are slow, and say why if they can't."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncIterator
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from coordinator.net.peers.dialling import Dialler, HandshakeCut
from coordinator_sdk import reaching
from tests.net.peers.member import QUICK, Machine, via
from tests.support.slow_names import TIMEOUT_SECONDS, slow_name
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio, pytest.mark.medium]


async def test_links_snapshots_and_inquiries_outlast_a_slow_lookup(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The handshake's timeout starts after the lookup, for every purpose."""

    async def chunks() -> AsyncIterator[bytes]:
        yield b"state"

    one = await machine.member(1, limits=replace(QUICK, handshake_s=TIMEOUT_SECONDS))
    two = await machine.member(2)
    url = two.url.replace("127.0.0.1", slow_name(monkeypatch))
    via(one, (two, [url]))
    description, _ = await asyncio.gather(
        one.network.inquire(url), one.network.send_snapshot(2, b"head", chunks())
    )
    assert description == two.describe()
    assert two.sinks[0].chunks == [b"state"]
    await one.until_event("linked", 2)


async def test_an_error_without_a_text_still_gives_a_reason(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop raises such an error if the peer closes the connection during TLS."""
    one = await machine.member(1)
    monkeypatch.setattr(Dialler, "_open", AsyncMock(side_effect=ConnectionResetError))
    with pytest.raises(HandshakeCut) as raised:
        await one.network.inquire(one.url)
    assert str(raised.value).removeprefix(one.url).strip(": ")


async def test_each_outage_of_a_peer_causes_one_warning(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The warning has the URL and the reason, and further attempts add none."""

    def warnings() -> list[str]:
        return [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]

    one = await machine.member(1, limits=replace(QUICK, handshake_s=TIMEOUT_SECONDS))
    two = await machine.member(2)
    failing = AsyncMock(side_effect=socket.gaierror("the resolver's reason"))
    with monkeypatch.context() as patch:
        patch.setattr(reaching, "addresses_of", failing)
        via(one, (two, [two.url]))
        await until(warnings)
        attempts = failing.call_count
        await until(lambda: failing.call_count > attempts + 2)
    (warning,) = warnings()
    assert two.url in warning
    assert str(failing.side_effect) in warning
    await one.until_event("linked", 2)
    await two.network.close()
    await until(lambda: len(warnings()) == 2)
