"""When a part's function runs, and in which order a part is given up."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable

import pytest

from coordinator_sdk import (
    Client,
    InvalidRequest,
    LimitDiffers,
    LockLost,
    Misdirected,
    NotHeld,
    Part,
    sync,
)
from coordinator_sdk.groups._shards import BATCH
from coordinator_sdk.web import SERVICE_VARIABLE
from tests.sdk.shards.world import Owner, World
from tests.support.waiting import poll, until

pytestmark = pytest.mark.medium


async def sizes(owners: list[Owner], *wanted: int) -> None:
    await until(lambda: tuple(len(each.parts) for each in owners) == wanted)


async def test_only_the_parts_that_move_are_restarted(world: World) -> None:
    first = await world.owner(8)
    await sizes([first], 8)
    second = await world.owner(8)
    await sizes([first, second], 4, 4)
    assert first.parts.keys() | second.parts.keys() == set(range(8))
    await second.client.close()
    await sizes([first, second], 8, 0)
    assert (first.starts, second.starts) == (12, 4)


async def test_many_parts_start_in_batches(world: World) -> None:
    owner = await world.owner(5 * BATCH)
    await until(lambda: owner.client._connection.workers.campaigns)
    assert len(owner.client._connection.workers.campaigns) < 5 * BATCH
    await sizes([owner], 5 * BATCH)


@pytest.mark.parametrize("status", ["draining", "maintenance", "critical"])
@pytest.mark.parametrize("by", ["itself", "an operator"])
async def test_an_instance_without_traffic_owns_no_parts(
    world: World, status: str, by: str
) -> None:
    owners = first, _ = [await world.owner(4), await world.owner(4)]
    await sizes(owners, 2, 2)
    for wanted, expected in ((status, (0, 4)), ("passing", (2, 2))):
        if by == "itself":
            await first.registration.set_status(wanted)
        else:
            await world.client.services.set_status(world.name, first.registration.instance, wanted)
        await sizes(owners, *expected)


async def test_the_cluster_knows_the_shards_of_an_instance_in_maintenance(world: World) -> None:
    async def has_only(name: str) -> bool:
        groups = await world.client.groups.list(world.name)
        return [(each.name, each.parts) for each in groups] == [(name, 4)]

    owner = await world.owner(4)
    await owner.registration.maintenance("repair")
    await poll(lambda: has_only(f"{world.name}/withdrawn"), interval=0.01)
    await owner.registration.passing()
    await poll(lambda: has_only(world.name), interval=0.01)


async def test_a_removed_instance_owns_no_parts(world: World) -> None:
    owners = first, _ = [await world.owner(4), await world.owner(4)]
    await sizes(owners, 2, 2)
    await world.client.services.deregister(world.name, first.registration.instance)
    await sizes(owners, 0, 4)


def start_loop(world: World, owner: Owner) -> None:
    async def loop() -> None:
        async with owner.client.groups.share(world.name, 4) as share:
            async for owner.parts in share:
                await owner.parts.changed.wait()

    looping = asyncio.create_task(loop())
    world.stack.push_async_callback(asyncio.wait, [looping])
    world.stack.callback(looping.cancel)


async def change_status(world: World, owner: Owner, status: str, by: str) -> None:
    """Set a status, and wait until the owner has heard of it."""
    instances, registration = owner.client._connection.workers.instances, owner.registration
    await until(lambda: instances.status_of(registration))
    before = instances.status_of(registration)
    if by == "itself":
        await registration.set_status(status)
    else:
        await world.client.services.set_status(world.name, registration.instance, status)
    await until(lambda: instances.status_of(registration) != before)


@pytest.mark.parametrize(
    ("status", "by"),
    [("draining", "itself"), ("draining", "an operator"), ("maintenance", "an operator")],
)
async def test_a_share_hands_over_once_it_has_a_successor(
    world: World, status: str, by: str
) -> None:
    first = await world.owner()
    start_loop(world, first)
    await until(lambda: len(first.parts) == 4 and not first.parts.changed.is_set())
    parts = first.parts
    await change_status(world, first, status, by)
    assert not parts.changed.is_set()
    second = await world.owner(4)
    await sizes([first, second], 0, 4)
    await change_status(world, first, "passing", by)
    await sizes([first, second], 2, 2)


async def test_the_last_share_returns_after_a_loss_in_maintenance(world: World) -> None:
    owner = await world.owner()
    start_loop(world, owner)
    await sizes([owner], 4)
    await change_status(world, owner, "maintenance", "an operator")
    before = owner.parts[0]
    await world.client.sessions.end(owner.registration.session.id)
    await until(lambda: len(owner.parts) == 4 and owner.parts[0] is not before)


async def test_a_share_that_is_lost_before_its_handover_returns_if_it_is_the_last(
    world: World,
) -> None:
    owner = await world.owner()
    # With this TTL, the registration has another session.
    async with owner.client.groups.share(world.name, 4, ttl=17) as share:
        parts = await anext(share)
        async with world.client.groups.share(world.name, 4) as other:
            await anext(other)
            await parts.changed.wait()
            await change_status(world, owner, "maintenance", "an operator")
            await world.client.sessions.end(parts[0].session.id)
            await parts[0].lost.wait()
        assert not await anext(share)
        async with asyncio.timeout(10):
            while len(await anext(share)) < 4:
                pass


async def test_a_share_that_starts_in_maintenance_works_until_it_has_a_successor(
    world: World,
) -> None:
    first, second = await world.owner(), await world.owner()
    await change_status(world, first, "maintenance", "an operator")
    start_loop(world, first)
    await sizes([first], 4)
    start_loop(world, second)
    await sizes([first, second], 0, 4)


async def test_a_share_that_starts_in_maintenance_leaves_the_parts_to_others(world: World) -> None:
    healthy, withdrawn = await world.owner(4), await world.owner()
    await sizes([healthy], 4)
    await change_status(world, withdrawn, "maintenance", "an operator")
    async with withdrawn.client.groups.share(world.name, 4) as share:
        assert not await anext(share)
        assert (await world.client.groups.get(world.name)).members == 1


async def test_one_share_keeps_the_parts_if_all_drain_at_once(world: World) -> None:
    owners = [await world.owner(), await world.owner()]
    for owner in owners:
        start_loop(world, owner)
    await sizes(owners, 2, 2)
    for owner in owners:  # As SIGTERM does; neither can learn of the other in between.
        owner.client._connection.workers.instances.leave()
    await until(lambda: sorted(len(each.parts) for each in owners) == [0, 4])
    assert (await world.client.groups.get(world.name)).members == 1


async def test_a_share_keeps_its_parts_in_its_own_maintenance(world: World) -> None:
    """A loop may stay out of traffic while it loads its parts, or until it has some."""
    first, second = await world.owner(), await world.owner(4)
    start_loop(world, first)
    await sizes([first, second], 2, 2)
    await until(lambda: not first.parts.changed.is_set())
    parts = first.parts
    await change_status(world, first, "maintenance", "itself")
    assert not parts.changed.is_set()


@pytest.mark.parametrize("ending", ["raises", "returns"])
async def test_a_function_that_ends_is_restarted(
    world: World, ending: str, caplog: pytest.LogCaptureFixture
) -> None:
    tokens = []

    async def own(part: Part) -> None:
        tokens.append(part.token)
        if ending == "raises":
            raise RuntimeError("no database")

    await world.owner(1, own)
    await until(lambda: len(tokens) == 2)
    assert tokens[0] < tokens[1]
    assert f"{world.name}/0 failed, and will restart" in caplog.text


async def test_a_part_and_its_function_outlast_a_running_request(world: World) -> None:
    owner = await world.owner(1)
    await sizes([owner], 1)
    async with owner.client.groups.part(world.name, "key") as part:
        await owner.registration.drain()
        successor = await world.owner(1)
        await poll(lambda: has_waiter(world), interval=0.01)
        with pytest.raises(Misdirected):
            await owner.client.groups.part(world.name, "key").__aenter__()
        await owner.client.kv.put(world.name, "written", guard=part)
        assert (len(owner.parts), successor.starts) == (1, 0)
    await sizes([owner, successor], 0, 1)


async def test_a_request_that_outlasts_the_grace_period_is_cancelled(world: World) -> None:
    owner = await world.owner(1, grace=0.1)
    await sizes([owner], 1)

    async def endless_request() -> None:
        async with owner.client.groups.part(world.name, "key") as part:
            try:
                await owner.registration.drain()
                await asyncio.Event().wait()
            finally:
                await owner.client.kv.put(world.name, "cleaned up", guard=part)

    with pytest.raises(NotHeld, match="grace period"):
        await asyncio.wait_for(endless_request(), 30)
    successor = await world.owner(1)
    await sizes([owner, successor], 0, 1)


async def test_closing_gives_a_request_its_own_grace_period(world: World) -> None:
    owner = await world.owner(1, grace=0)
    await sizes([owner], 1)
    await world.owner(1)
    async with owner.client.groups.part(world.name, "key") as part:
        closing = asyncio.create_task(owner.client.close(grace=60))
        await poll(lambda: has_waiter(world), interval=0.01)
        await owner.client.kv.put(world.name, "written", guard=part)
    await closing


async def test_serving_is_refused_if_only_coordctl_registers_the_process(
    world: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv(SERVICE_VARIABLE, world.name)
    client = await world.connect()
    client.groups.shards(world.name, 1)(Part.serve)
    await until(lambda: "serve() needs the application to register itself" in caplog.text)
    await client.services.register(world.name)

    async def is_announced() -> bool:
        return bool((await client.services.discover(world.name))[0].metadata)

    await poll(is_announced)


async def has_waiter(world: World) -> bool:
    return bool((await world.client.locks.get(f"{world.name}/0")).waiting)


async def test_a_loss_cancels_the_requests_and_the_part_is_served_again(world: World) -> None:
    owner = await world.owner(1)
    await sizes([owner], 1)

    async def request() -> None:
        async with owner.client.groups.part(world.name, "key") as part:
            await world.client.sessions.end(part.session.id)
            await asyncio.Event().wait()

    with pytest.raises(LockLost):
        await request()
    await until(lambda: owner.starts == 2)


@pytest.mark.parametrize("is_stopping", [False, True])
async def test_a_lost_part_returns_only_after_its_whole_cleanup(
    world: World, is_stopping: bool, caplog: pytest.LogCaptureFixture
) -> None:
    events, may_end = [], asyncio.Event()

    async def own(part: Part) -> None:
        events.append("began")
        try:
            await owner.own(part)
        finally:
            await may_end.wait()
            events.append("ended")

    async def has_rejoined() -> bool:
        places = (await world.client.groups.get(world.name)).places
        return bool(places) and places[0].session != session

    owner = await world.owner(1, own)
    world.stack.callback(may_end.set)
    await sizes([owner], 1)
    session = owner.parts[0].session.id
    if is_stopping:
        await owner.registration.drain()
        await sizes([owner], 0)
    await world.client.sessions.end(session)
    await until(lambda: owner.registration.registrations == 2)
    await owner.registration.passing()
    await poll(has_rejoined, interval=0.01)
    for _ in range(3):  # As many round trips as acquiring the part would take.
        await owner.client.kv.put(world.name, "")
    may_end.set()
    await sizes([owner], 1)
    await until(lambda: len(events) >= 3)
    assert events == ["began", "ended", "began"]
    assert "Traceback" not in caplog.text


async def test_a_failed_function_cancels_the_requests_that_wait_for_it(world: World) -> None:
    serves, must_fail = asyncio.Event(), asyncio.Event()

    async def fail() -> None:
        serves.set()
        await must_fail.wait()
        raise RuntimeError("the queue is broken")

    async def own(part: Part) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())
            await part.serve()

    async def request() -> None:
        async with owner.client.groups.part(world.name, "key"):
            must_fail.set()
            await asyncio.Event().wait()

    owner = await world.owner(1, own)
    await serves.wait()
    with pytest.raises(NotHeld):
        await request()


async def test_a_refusal_after_the_request_has_begun_is_no_421(world: World) -> None:
    owner = await world.owner(1)
    await sizes([owner], 1)
    with pytest.raises(NotHeld, match="after the request had begun"):
        async with owner.client.groups.part(world.name, "key"), owner.client.elections.term("e"):
            pass


@pytest.mark.parametrize("waits_in", ["serve", "check"])
async def test_a_thread_has_ended_before_its_part_moves(world: World, waits_in: str) -> None:
    events, may_end = [], threading.Event()
    client = sync.Client(world.url)
    world.stack.push_async_callback(asyncio.to_thread, client.close)
    world.stack.callback(may_end.set)

    @client.groups.shards(world.name, 1)
    def own(part: sync.Part) -> None:
        events.append("began")
        try:
            while waits_in == "check":
                part.lost.wait()
                part.check()
            part.serve()
        finally:
            events.append("stopping")
            may_end.wait()
            client.kv.put(world.name, "cleaned up", guard=part)
            events.append("ended")

    def is_served() -> bool:
        try:
            with client.groups.part(world.name, "key") as part:
                return part.number == 0
        except Misdirected:
            return False

    await asyncio.to_thread(client.connect)
    registration = await asyncio.to_thread(client.services.register(world.name).__enter__)
    await until(lambda: events and (waits_in == "check" or is_served()), interval=0.01)
    await asyncio.to_thread(registration.drain)
    successor = await world.owner(1)
    await poll(lambda: has_waiter(world), interval=0.01)
    await until(lambda: "stopping" in events)
    assert not is_served()
    assert successor.starts == 0
    may_end.set()
    await sizes([successor], 1)
    assert events == ["began", "stopping", "ended"]


async def test_another_number_of_parts_is_refused_at_the_start(world: World) -> None:
    owner = await world.owner(4)
    await sizes([owner], 4)
    client = Client(world.url, connect_timeout=60)
    client.groups.shards(world.name, 5)(owner.own)
    with pytest.raises(LimitDiffers):
        await client.__aenter__()


@pytest.mark.parametrize(
    ("call", "field"),
    [
        (lambda groups: groups.shards("", 1), "name"),
        (lambda groups: groups.shards("a", 0), "parts"),
        (lambda groups: groups.shards("a", "4"), "parts"),
        (lambda groups: groups.shards("a", 10_001), "parts"),
        (lambda groups: groups.shards("a", 1)(print), "function"),
        (lambda groups: groups.part("undeclared", "key"), "name"),
    ],
)
async def test_bad_arguments_are_named(world: World, call: Callable, field: str) -> None:
    with pytest.raises(InvalidRequest, match=f"^{field}: "):
        call(world.client.groups)


@pytest.mark.skipif(sys.platform != "linux", reason="it needs abstract sockets")
@pytest.mark.parametrize("registers", ["before serving", "while serving"])
async def test_a_second_worker_on_a_port_is_refused_until_the_first_has_gone(
    world: World, registers: str, caplog: pytest.LogCaptureFixture
) -> None:
    first, client = await world.owner(2), await world.connect()
    await sizes([first], 2)
    claims = client._connection.workers.instances.claims
    if registers == "while serving":
        client.groups.shards(world.name, 2)(Part.serve)
        await until(lambda: claims)
    registration = await client.services.register(world.name, address="127.0.0.1", port=first.port)
    if registers == "before serving":
        client.groups.shards(world.name, 2)(Part.serve)
    await until(lambda: "needs one process for each instance" in caplog.text)
    assert (len(first.parts), claims) == (1, {})
    await first.registration.drain()  # It stays listed, like a process that has crashed.
    await until(lambda: [len(claim.grants) for claim in claims.values()] == [2])
    await registration.deregister()
