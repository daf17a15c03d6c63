"""Calls that are addressed to an owner or a leader, through every kind of caller."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import httpx
import pytest
import requests
from fastapi import Request, Response
from starlette.exceptions import HTTPException

from coordinator_sdk import (
    Instance,
    InvalidRequest,
    Leadership,
    NoInstance,
    Part,
    Registration,
    part_of,
    sync,
    to_leader,
    to_owner,
)
from coordinator_sdk.protocol._owners import Target, entries_of
from tests.sdk.shards.world import Owner, World
from tests.support.ctl import Ctl
from tests.support.waiting import poll, until

pytestmark = pytest.mark.medium

Post = Callable[..., Awaitable[Any]]
KEYS = ["a", "b/c", "ключ", "d e", *map(str, range(8))]


@pytest.fixture(params=["httpx", "sync httpx", "requests"])
async def post(world: World, request: pytest.FixtureRequest) -> Post:
    """Return a function that makes a call; a list as its body is streamed."""
    http = await world.http()
    client = sync.Client(world.url)
    world.stack.push_async_callback(asyncio.to_thread, client.close)
    session = world.stack.enter_context(requests.Session())
    session.mount("http://", client.services.adapter())
    blocking = world.stack.enter_context(httpx.Client(transport=client.services.transport()))

    async def send(path: str, to: dict[str, str], body: Any = b"", timeout: float = 30) -> Any:
        async def stream() -> Any:
            yield body[0]

        url, options = f"http://{world.name}{path}", {"headers": to, "timeout": timeout}
        is_streamed = isinstance(body, list)
        if request.param == "httpx":
            return await http.post(url, content=stream() if is_streamed else body, **options)
        content = iter(body) if is_streamed else body
        if request.param == "requests":
            return await asyncio.to_thread(session.post, url, data=content, **options)
        return await asyncio.to_thread(blocking.post, url, content=content, **options)

    return send


async def two_owners(world: World) -> list[Owner]:
    owners = [await world.owner(4), await world.owner(4)]
    await until(lambda: [len(each.parts) for each in owners] == [2, 2])
    return owners


def port_of(owners: list[Owner], key: str) -> int:
    return next(each.port for each in owners if part_of(key, 4) in each.parts)


async def pretend_to_own(world: World) -> Owner:
    """Start an instance whose announcement is out of date; another group keeps it idle."""
    former = await world.owner()
    former.client.groups._shards.add(world.name)
    await former.registration.update(metadata=entries_of(f"shards:{world.name}", 1, 1))
    return former


def test_the_hash_is_the_documented_one() -> None:
    assert part_of("123456789", 10_000) == 0xCBF43926 % 10_000  # The check value of CRC-32.
    assert part_of("é", 32) == part_of(b"\xc3\xa9", 32)


@pytest.mark.parametrize("parts", [1, 5, 4000, 4001, 10_000])
def test_an_announcement_lists_exactly_its_parts(parts: int) -> None:
    owned = {number for number in range(parts) if number % 3 == 0 and number < 9000}
    entries = entries_of("shards:s", parts, sum(1 << number for number in owned))
    instance = Instance("", "", "", 0, metadata=entries)
    assert max(map(len, entries.values())) <= 1024
    for key in (b"%d" % number for number in range(3000)):
        assert bool(Target("shards:s", key).owners([instance])) == (part_of(key, parts) in owned)


@pytest.mark.parametrize("entry", ["", "0:1", "x", "4:z", "-4:f"])
def test_a_foreign_entry_announces_nothing(entry: str) -> None:
    assert (
        Target("shards:s", b"k").owners([Instance("", "", "", 0, metadata={"shards:s": entry})])
        == []
    )


async def test_each_key_reaches_its_owner(world: World, post: Post) -> None:
    owners = await two_owners(world)
    await owners[0].registration.update(metadata={"own": "entry"})
    for key in KEYS:
        response = await post(f"/keys/{key}", to_owner(world.name, key))
        assert response.json() == port_of(owners, key)


async def test_a_misdirected_call_is_processed_once_by_the_next_owner(
    world: World, post: Post
) -> None:
    former, refusals = await pretend_to_own(world), asyncio.Event()
    check = former.client.groups.part
    former.client.groups.part = lambda *arguments: (refusals.set(), check(*arguments))[1]
    call = asyncio.ensure_future(post("/keys/k", to_owner(world.name, "k"), b"once"))
    await refusals.wait()
    owner = await world.owner(1)
    assert (await call).json() == owner.port
    assert (former.processed, owner.processed) == ([], [b"once"])


async def test_a_handler_for_http_exception_can_pass_a_refusal_on(world: World) -> None:
    former, refused = await pretend_to_own(world), asyncio.Event()

    @former.app.exception_handler(HTTPException)
    async def send_error(_: Request, error: HTTPException) -> Response:
        refused.set()
        return Response(error.detail, error.status_code, error.headers)

    http = await world.http()
    call = asyncio.ensure_future(http.post("/keys/k", headers=to_owner(world.name, "k")))
    await until(refused.is_set)
    owner = await world.owner(1)
    assert (await call).json() == owner.port


async def test_a_refusal_that_has_lost_its_header_names_the_cause(world: World, post: Post) -> None:
    former = await pretend_to_own(world)

    @former.app.exception_handler(HTTPException)
    async def send_error(_: Request, error: HTTPException) -> Response:
        return Response(error.detail, error.status_code)

    response = await post("/keys/k", to_owner(world.name, "k"))
    assert response.status_code == 421
    assert "Coordinator-Misdirected" in response.text
    assert former.processed == []


async def test_a_streamed_body_is_not_sent_twice(world: World, post: Post) -> None:
    await pretend_to_own(world)
    with pytest.raises(NoInstance, match="streamed body"):
        await post("/keys/k", to_owner(world.name, "k"), [b"once"])


@pytest.mark.parametrize("marker", [{}, {"Coordinator-Misdirected": "shards:other/k"}])
async def test_a_421_from_something_else_is_returned(
    world: World, post: Post, marker: dict[str, str]
) -> None:
    owner = await world.owner(1)

    @owner.app.post("/proxy")
    async def pass_on() -> Response:
        owner.processed.append(b"")
        return Response(status_code=421, headers=marker)

    assert (await post("/proxy", to_owner(world.name, "k"))).status_code == 421
    assert len(owner.processed) == 1


async def test_a_call_waits_within_its_timeout_until_the_part_is_served(
    world: World, post: Post
) -> None:
    is_loaded = asyncio.Event()

    async def own(part: Part) -> None:
        await is_loaded.wait()
        await part.serve()

    owner = await world.owner(1, own)
    await post("/", {})  # The copy of the instances is loaded.
    waiting = asyncio.ensure_future(post("/keys/k", to_owner(world.name, "k")))
    with pytest.raises(NoInstance, match="the owner of key 'k'") as raised:
        await post("/keys/k", to_owner(world.name, "k"), timeout=0.1)
    assert isinstance(raised.value, httpx.ConnectTimeout | requests.ConnectTimeout)
    is_loaded.set()
    assert (await waiting).json() == owner.port


async def announce(world: World, port: int, bitmap: int) -> Registration:
    """Register an instance that lists some of two parts, whatever listens on its port."""
    metadata = entries_of(f"shards:{world.name}", 2, bitmap)
    services = world.client.services
    return await services.register(world.name, address="127.0.0.1", port=port, metadata=metadata)


async def test_a_call_goes_on_to_the_successor_of_a_dead_host(world: World, post: Post) -> None:
    # A full backlog drops connection attempts, as a dead host does.
    dead = world.stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
    world.stack.enter_context(socket.create_connection(dead.getsockname()))
    successor = await world.owner(2)
    await poll(lambda: is_announced(world), interval=0.01)
    await announce(world, dead.getsockname()[1], 0b11)  # The latest announcement is tried first.
    response = await post("/keys/k", to_owner(world.name, "k"), timeout=2)
    assert response.json() == successor.port


async def is_announced(world: World) -> bool:
    [instance] = await world.client.services.discover(world.name)
    return instance.metadata == entries_of(f"shards:{world.name}", 2, 0b11)


async def test_an_error_names_workers_that_share_a_port(world: World) -> None:
    worker = await world.owner()
    worker.client.groups._shards.add(world.name)
    await worker.registration.deregister()
    for bitmap in (0b01, 0b10):
        await announce(world, worker.port, bitmap)
    http = await world.http(timeout=2)
    with pytest.raises(NoInstance, match="run one worker on each port"):
        await http.post("/keys/k", headers=to_owner(world.name, "k"))


async def test_an_error_names_the_status_that_keeps_instances_from_owning(world: World) -> None:
    owner = await world.owner()
    await owner.registration.set_status("maintenance")
    async with world.client.cache(services=[world.name]) as cache:
        with pytest.raises(NoInstance, match="maintenance"):
            cache.picker(world.name).pick(to=to_owner(world.name, "k"))


async def test_calls_need_no_cluster(world: World, server: Any) -> None:
    owner, http = await world.owner(1), await world.http()
    await http.post("/keys/k", headers=to_owner(world.name, "k"))
    server.pause()
    try:
        assert (await http.post("/keys/j", headers=to_owner(world.name, "j"))).json() == owner.port
    finally:
        server.resume()


async def candidate(world: World) -> Owner:
    owner = await world.owner()

    @owner.app.post("/leader")
    async def handle() -> int:
        async with owner.client.elections.term(world.name) as term:
            await owner.client.kv.put(world.name, "", guard=term)
            return owner.port

    async def stop() -> None:
        leading.cancel()
        await asyncio.wait([leading])

    leading = asyncio.create_task(owner.client.elections.run(world.name, Leadership.serve))
    world.stack.push_async_callback(stop)
    return owner


async def test_calls_follow_the_leader(world: World) -> None:
    first, http = await candidate(world), await world.http()
    assert (await http.post("/leader", headers=to_leader(world.name))).json() == first.port
    second = await candidate(world)

    async def has_candidate() -> bool:
        return bool((await world.client.elections.get(world.name)).waiting)

    await poll(has_candidate, interval=0.01)
    async with first.client.elections.term(world.name) as term:
        await world.client.elections.hand_over(world.name)
        await term.asked_to_leave.wait()
        call = asyncio.ensure_future(http.post("/leader", headers=to_leader(world.name)))
        await first.client.kv.put(world.name, "", guard=term)
    assert (await call).json() == second.port


async def test_the_picker_http_and_coordctl_name_the_owner(world: World) -> None:
    owners, leader = await two_owners(world), await candidate(world)
    name, http, ctl = world.name, await world.http(), Ctl(world.url)
    await http.post("/leader", headers=to_leader(name))
    await http.post("/keys/é", headers=to_owner(name, "é"))
    rows = [
        (to_owner(name, "é"), {"shards": name, "key": "é"}, "owner", port_of(owners, "é")),
        (to_leader(name), {"leader": name}, "leader", leader.port),
    ]
    route = f"{world.url}/v1/services/{name}/owner"
    async with world.client.cache(services=[name]) as cache:
        picker = cache.picker(name)
        for to, query, command, port in rows:
            assert picker.pick(to=to).instance.port == port
            assert (await http.get(route, params=query)).json()["port"] == port
            printed = await asyncio.to_thread(ctl.ok, "service", command, name, *query.values())
            assert printed == f"127.0.0.1:{port}\n"
        with pytest.raises(NoInstance, match="leader of election 'other'"):
            picker.pick(to=to_leader("other"))
        with pytest.raises(NoInstance, match="lacks the tag"):
            cache.picker(name, tags=["blue"]).pick(to=to_leader(name))
        with pytest.raises(InvalidRequest, match=r"^to: "):
            picker.pick(to="é")
    for query, status in (({"leader": "other"}, 404), ({}, 400), ({"shards": name}, 400)):
        assert (await http.get(route, params=query)).status_code == status
