"""Renewals and ended sockets are freed at once, and leave no work for the garbage collector."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import weakref
from collections.abc import Iterator

import pytest
from websockets.client import ClientProtocol

from coordinator_sdk import Client
from coordinator_sdk._connection.calls import RenewalSink
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._connection.lines import Line
from coordinator_sdk._connection.websocket import WebSocket
from tests.sdk.connection.slow_members import Member, play

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


@pytest.fixture(autouse=True)
def without_collector() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


def track(monkeypatch: pytest.MonkeyPatch, kind: type) -> list[weakref.ref[object]]:
    """Return a list that gets a weak reference to each new instance of a class."""
    created: list[weakref.ref[object]] = []
    initialize = vars(kind)["__init__"]

    def record(instance: object, *arguments: object, **options: object) -> None:
        initialize(instance, *arguments, **options)
        created.append(weakref.ref(instance))

    monkeypatch.setattr(kind, "__init__", record)
    return created


def test_a_client_keeps_only_its_last_renewal(monkeypatch: pytest.MonkeyPatch):
    sinks = track(monkeypatch, RenewalSink)

    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client:
            await client.services.register("web", address="127.0.0.1", port=1)
            await asyncio.sleep(60)
            assert len(sinks) > 10
            assert not any(sink() for sink in sinks[:-1])

    play(scene)


@pytest.mark.parametrize("is_refused", [True, False])
def test_an_ended_line_is_freed(monkeypatch: pytest.MonkeyPatch, is_refused: bool):
    lines = track(monkeypatch, Line)
    sockets = track(monkeypatch, WebSocket)

    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client:
            standby = client._connection.standby
            standby.pause()
            members[1].is_down = is_refused
            with contextlib.suppress(ConnectionRefusedError):
                await standby.open_at(parse_endpoint(members[1].url), is_urgent=False)
            standby.close()
            await asyncio.sleep(1)
            assert [line() for line in lines] == [None, None]
            if is_refused:  # Unlike a real transport, the model's keeps its socket.
                assert sockets[1]() is None

    play(scene)


def test_a_refused_attempt_builds_no_parser(monkeypatch: pytest.MonkeyPatch):
    parsers = track(monkeypatch, ClientProtocol)

    async def scene(members: list[Member]) -> None:
        members[0].is_down = True
        async with Client(members[0].url, members[1].url, spread="none"):
            assert len(parsers) == 1

    play(scene)
