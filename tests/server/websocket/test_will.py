"""A will is applied once, as its caller's own requests, and only after a timely exit."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.server.websocket import will
from coordinator_sdk.protocol.cluster import LastWill, Ping
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Put, Range, RangeResult
from tests.support.member import Running, running
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, guarded
from tests.support.waiting import poll, until

pytestmark = pytest.mark.medium


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    async with running(tmp_path) as started:
        yield started


def will_of(*requests: Any) -> LastWill:
    return LastWill(MSGPACK.encode_requests(0, list(enumerate(requests))))


async def exit_process(member: Running, socket: Socket) -> None:
    """End a connection as the kernel does, and wait until the member has noticed."""
    count = len(member.serving.websockets)
    socket.inner.transport.abort()
    await until(lambda: len(member.serving.websockets) < count)


async def applied(member: Running, last: Socket, reader: Socket) -> dict[bytes, int]:
    """Return the version of each key, once a will that is left now has been applied."""

    async def read() -> dict[bytes, int]:
        result = await reader.call(Range(b"\0", b"\0"), RangeResult)
        versions = {each.key: each.version for each in result.kvs}
        return versions if b"app/last" in versions else {}

    assert await last.call(will_of(Put(b"app/last", b""))) is None
    await exit_process(member, last)
    return {key: version for key, version in (await poll(read)).items() if key != b"app/last"}


@pytest.mark.parametrize(
    "ending", ["exit", "none", "too soon", "too late", "close frame", "sent away"]
)
async def test_only_a_timely_exit_applies_the_latest_will(
    member: Running, ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with member.web_socket() as socket:
        [connection] = member.serving.websockets
        for key in (b"replaced", b"a", b"a"):
            assert await socket.call(will_of(Put(key, b""), Put(key + b"2", b""))) is None
        with monkeypatch.context() as patch:
            if ending == "too soon":  # A proxy has ended it while the process may still run.
                patch.setattr(will, "DELAY_SECONDS", 3600)
            elif ending == "too late":
                patch.setattr(will, "LAPSE_SECONDS", 0)
            if ending == "sent away":
                connection.shutdown()
            elif ending == "close frame":
                await socket.inner.close()
            elif ending != "none":
                await exit_process(member, socket)
            await until(lambda: ending == "none" or not member.serving.websockets)
        async with member.web_socket() as last, member.web_socket() as reader:
            expected = {b"a": 1, b"a2": 1} if ending == "exit" else {}
            assert await applied(member, last, reader) == expected


@pytest.mark.parametrize(
    "refused",
    [
        will_of(Put(b"a", bytes(will.WILL_BYTES_MAX))),
        will_of(*[Put(b"a", b"")] * (will.WILL_REQUESTS_MAX + 1)),
        will_of(Put(b"a", b""), Ping()),
        will_of(Put(b"a", b""), will_of()),
        will_of(Put(b"a", b""), ["no such operation"]),
        LastWill(b"not a frame"),
    ],
    ids=["large", "long", "read", "nested", "unknown", "malformed"],
)
async def test_a_will_is_bounded_and_has_only_changes(member: Running, refused: LastWill) -> None:
    async with member.web_socket() as socket:
        assert isinstance(await socket.call(refused), Failure)
        await exit_process(member, socket)
    async with member.web_socket() as last, member.web_socket() as reader:
        assert await applied(member, last, reader) == {}


@pytest.mark.own_authentication
async def test_a_will_has_the_permissions_of_its_caller(tmp_path: Path) -> None:
    async with guarded(tmp_path) as one:
        await one.add_user("alice", KEYS)
        async with one.member.web_socket(greet=False) as stranger:
            assert isinstance(await stranger.call(will_of()), Failure)
        async with one.socket("alice") as alice, one.socket() as last, one.socket() as reader:
            assert await alice.call(will_of(Put(b"other", b""), Put(b"app/a", b""))) is None
            await exit_process(one.member, alice)
            assert await applied(one.member, last, reader) == {b"app/a": 1}
