"""An idle client's single periodic exchange: what it costs, and the bounds that it keeps.

Real clients run in virtual time against model members.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

import pytest

from coordinator_sdk import Client
from coordinator_sdk.cache import Cache
from coordinator_sdk.errors import Unavailable
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.codec import MSGPACK
from tests.sdk.connection import slow_members
from tests.sdk.connection.slow_members import Member
from tests.sdk.model import DECODER, ModelConnection

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.

PREFIXES = ("a/", "b/", "c/")


class Connection(ModelConnection):
    """A model connection that also reports the progress of watches."""

    def _read(self, id: int, body: Any) -> tuple[int, Any]:
        if isinstance(body, kv.Progress):
            return self.cluster.revision, None
        return super()._read(id, body)

    def handle(self, data: bytes) -> list[bytes]:
        notice = MSGPACK.encode_value(kv.WatchProgress(self.cluster.revision))
        ids = [
            id
            for request in DECODER.decode_timed(data)[1]
            if isinstance(body := request.body, kv.Progress)
            for id in (body.stream, *body.others)
        ]
        notices = [*self.pump(), MSGPACK.encode_stream(ids, notice)] if ids else []
        return notices + super().handle(data)


class World:
    """Records what a client sends, and lets its member or the leader stop answering.

    Attributes:
        frames: The names of the requests in each frame.
        timers: How many of the SDK's timers have fired.
        is_frozen: Whether the members answer nothing.
        is_leader_frozen: Whether they answer only pings.
    """

    def __init__(self) -> None:
        self.frames: list[list[str]] = []
        self.timers = 0
        self.is_frozen = self.is_leader_frozen = False
        self.members: list[Member] = []

    def play(self, scene: Callable[[Client], Awaitable[Any]]) -> Any:
        send = slow_members.Transport.send

        def record(transport: slow_members.Transport, payload: bytes) -> None:
            names = [type(each.body).__name__ for each in DECODER.decode_timed(payload)[1]]
            self.frames.append(names)
            if not self.is_frozen and (names == ["Ping"] or not self.is_leader_frozen):
                send(transport, payload)

        async def run(members: list[Member]) -> Any:
            self.members = members
            self._count_timers(asyncio.get_running_loop())
            async with Client(members[0].url) as client:
                client._connection.standby.pause()  # It has its own schedule, and its own tests.
                try:
                    return await scene(client)
                finally:
                    self.is_frozen = self.is_leader_frozen = False

        with (
            patch.object(slow_members, "ModelConnection", Connection),
            patch.object(slow_members.Transport, "send", record),
        ):
            return slow_members.play(run)

    def _count_timers(self, loop: Any) -> None:
        call_at = loop.call_at

        def fire(callback: Any, *arguments: Any) -> None:
            self.timers += not isinstance(getattr(callback, "__self__", 0), slow_members.Transport)
            callback(*arguments)

        loop.call_at = lambda when, *rest, **options: call_at(when, fire, *rest, **options)

    async def idle(self, seconds: float) -> None:
        """Let the client settle, and then record it for a while."""
        await asyncio.sleep(10)
        self.frames, self.timers = [], -1  # The sleep below is a timer too.
        await asyncio.sleep(seconds)


async def seconds_until(condition: Callable[[], object]) -> float:
    """Return the virtual time that passes until a condition holds."""
    for step in range(3000):
        if condition():
            return step / 100
        await asyncio.sleep(0.01)
    raise AssertionError("the condition never held")


async def open_copy(client: Client) -> Cache:
    return await client.cache(*PREFIXES).open()


@pytest.mark.parametrize(
    ("has_session", "has_copy", "frame"),
    [
        (True, True, ["LeaseKeepAlive", "Progress"]),
        (True, False, ["LeaseKeepAlive"]),
        (False, True, ["Progress"]),
    ],
)
def test_an_idle_client_wakes_once_and_sends_one_frame_per_interval(
    has_session: bool, has_copy: bool, frame: list[str]
) -> None:
    world = World()

    async def scene(client: Client) -> tuple[list[list[str]], int]:
        if has_session:
            await client.sessions.open()
        if has_copy:
            await open_copy(client)
        await world.idle(100)
        return list(world.frames), world.timers

    frames, timers = world.play(scene)
    assert frames in ([frame] * 39, [frame] * 40)
    assert timers == len(frames)


def test_a_client_without_a_connection_does_not_poll() -> None:
    """Clients that burn CPU while they wait would delay the handshakes that they wait for."""
    world = World()

    async def scene(client: Client) -> None:
        copy = await open_copy(client)
        world.members[0].handshake_seconds = 19
        world.members[0].transports[0].abort()
        await asyncio.sleep(0.1)
        read = asyncio.ensure_future(client.kv.get("a"))
        await world.idle(8)
        assert world.timers < 12
        await seconds_until(lambda: client.connected)
        assert await seconds_until(lambda: copy.age < 2) < 0.1
        await read

    world.play(scene)


def test_a_client_with_only_a_watch_wakes_only_to_ping() -> None:
    world = World()

    async def scene(client: Client) -> None:
        async with client.kv.watch("key"):
            await world.idle(100)
            assert world.frames in ([["Ping"]] * 19, [["Ping"]] * 20)
            assert world.timers == len(world.frames)
        await world.idle(100)
        assert (world.frames, world.timers) == ([], 0)

    world.play(scene)


def test_long_leases_and_further_copies_join_the_heartbeat() -> None:
    world = World()

    async def scene(client: Client) -> None:
        session = await client.sessions.open(ttl=60)
        await open_copy(client)
        await asyncio.sleep(1)
        await open_copy(client)
        await world.idle(100)
        assert [frame.count("Progress") for frame in world.frames] == [2] * 40
        assert 5 <= sum("LeaseKeepAlive" in frame for frame in world.frames) <= 7
        assert session.alive

    world.play(scene)


def test_an_idle_copy_stays_younger_than_three_seconds() -> None:
    world = World()

    async def scene(client: Client) -> None:
        await client.sessions.open()
        copy = await open_copy(client)
        written = await client.kv.put("elsewhere", "1")
        for _ in range(400):
            await asyncio.sleep(0.03)
            assert copy.age < 2.8  # A member may hold the answer for another 0.1 s.
            assert copy.source == "live"
        assert copy.revision == written.revision

    world.play(scene)


def test_a_refused_poll_confirms_nothing_and_is_retried_soon() -> None:
    world = World()

    async def scene(client: Client) -> None:
        prefixes = [f"{number}/" for number in range(kv.JOINT_PROGRESS_MAX + 1)]  # Two requests.
        copy, cluster = await client.cache(*prefixes).open(), world.members[0].cluster
        await asyncio.sleep(1)
        last = copy._copy.streams[-1].id
        cluster.refuse = lambda body: (
            Unavailable("lagging") if getattr(body, "stream", 0) == last else None
        )
        await asyncio.sleep(5)
        assert (copy.source, copy.age > 5) == ("memory", True)
        cluster.refuse = lambda body: None
        assert await seconds_until(lambda: copy.source == "live") < 1
        await copy.close()
        await world.idle(10)
        assert world.frames == []

    world.play(scene)


@pytest.mark.parametrize("has_copy", [True, False])
@pytest.mark.parametrize("ttl", [2.0, 10.0])
@pytest.mark.parametrize("phase", [0.05, 0.3, 0.55, 0.8])
def test_a_frozen_member_is_left_after_half_a_ttl_and_the_loss_is_on_time(
    has_copy: bool, ttl: float, phase: float
) -> None:
    world = World()

    async def scene(client: Client) -> None:
        loop, session = asyncio.get_running_loop(), await client.sessions.open(ttl=ttl)
        if has_copy:
            await open_copy(client)
        await asyncio.sleep(10 + phase * 2.5)
        world.is_frozen = True
        assert await seconds_until(lambda: not client.connected) <= ttl / 2 + 0.02
        # An answer that was in flight at the freeze has extended the deadline.
        deadline = session._renewal.deadline
        assert deadline - loop.time() >= 0.3 * ttl
        await session.lost.wait()
        assert loop.time() == pytest.approx(deadline, abs=0.01)

    world.play(scene)


def test_a_member_that_answers_pings_is_kept_while_a_new_leader_is_elected() -> None:
    world = World()

    async def scene(client: Client) -> None:
        session = await client.sessions.open()
        await open_copy(client)
        await world.idle(0)
        world.is_leader_frozen = True
        await asyncio.sleep(4.9)
        world.is_leader_frozen = False
        await asyncio.sleep(20)
        assert (session.alive, world.members[0].handshakes) == (True, 1)
        assert ["Ping"] in world.frames

    world.play(scene)


def test_a_frame_during_a_renewal_does_not_delay_leaving_a_frozen_member() -> None:
    world = World()

    async def scene(client: Client) -> None:
        await client.sessions.open()
        world.is_leader_frozen = True
        await seconds_until(lambda: ["Ping"] in world.frames)
        world.is_frozen = True
        assert await seconds_until(lambda: not client.connected) < 3.1

    world.play(scene)
