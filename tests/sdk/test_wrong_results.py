"""A mistake in a program gives the right result or an error, and never a wrong result."""

import asyncio
import functools
import inspect
import signal
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest.mock import Mock

import httpx
import pytest
import requests

from coordinator_sdk import Client, InvalidRequest, NoSpace, NotHeld, ops, sync
from coordinator_sdk._base.health import HealthCheck
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from coordinator_sdk.web import ServedPort, coordinated
from coordinator_sdk.web._shared_registration import SharedRegistration
from tests.support.waiting import PATIENCE_SECONDS

pytestmark = pytest.mark.medium
NEVER = "0 0 30 2 *"
"""February 30, which only the cluster refuses."""


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
async def client(server: EmbeddedCoordinator) -> AsyncIterator[Client]:
    async with Client(server.url) as connected:
        yield connected


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a start wait for the cluster's answer, however busy the machine is."""
    for module in ("client", "web"):
        monkeypatch.setattr(f"coordinator_sdk.{module}.ANSWER_SECONDS", 50)


async def work(argument: object) -> None:
    pass


async def test_a_transaction_is_true_if_it_succeeded(client: Client) -> None:
    create = [ops.version("owner") == 0], [ops.put("owner", "me")]
    assert await client.kv.txn(*create)
    assert not await client.kv.txn(*create)


def test_comparisons_cannot_be_joined() -> None:
    with pytest.raises(TypeError):
        _ = ops.value("a") == "1" and ops.value("b") == "2"
    with pytest.raises(TypeError):
        _ = 1 < ops.version("a") < 5


async def test_a_settled_message_takes_no_more_writes(client: Client) -> None:
    await client.topics.publish("late", "x")
    async with client.topics.consume("late", group="late") as consumer:
        message = await anext(consumer)
        await message.ack()
        for write in (message.put, message.publish, lambda key, _: message.delete(key)):
            with pytest.raises(NotHeld):
                write("a", "x")


@pytest.mark.parametrize("pattern", ["orders.#", "orders/+/new", "orders..new", "a*", ["a", "b"]])
async def test_a_pattern_that_cannot_match_is_refused(client: Client, pattern: Any) -> None:
    topics = client.topics
    for call in (topics.subscribe, topics.listen, topics.serve):
        with pytest.raises(InvalidRequest):
            call(pattern)
    for join in (topics.consume, topics.handler):
        with pytest.raises(InvalidRequest):
            join(pattern, group="g")
    for read in (topics.list, topics.last, topics.planned, topics.set_rule):
        with pytest.raises(InvalidRequest):
            await read(pattern)
    assert await topics.list("c#.c++.>") == []


@pytest.mark.parametrize(
    ("address", "port"),
    [
        *((address, 80) for address in ("", "0.0.0.0", "::", "[::]", "host:80", "http://host")),
        *((address, 0) for address in ("0.0.0.0", "0.0.0.0:80", "http://[::]:80/")),
    ],
)
async def test_an_address_that_nobody_can_call_is_refused(
    client: Client, address: str, port: int
) -> None:
    with pytest.raises(InvalidRequest):
        client.services.register("web", address=address, port=port)
    with pytest.raises(InvalidRequest):
        await client.services.register_permanent("web", instance="a", address=address, port=port)
    if address:
        with pytest.raises(InvalidRequest):
            coordinated(service="web", address=address, port=8001)


async def test_addresses_that_callers_can_use_are_accepted(client: Client) -> None:
    for address in ("host", "10.0.0.0", "::1", "[::1]", "0.0.0.0.example.com"):
        await client.services.register("usable", address=address, port=80)
    for address in ("", "host:80", "https://host/", "/run/app.sock"):
        await client.services.register("usable", address=address)


async def test_the_cluster_refuses_a_wildcard_unless_the_instance_already_runs(
    client: Client,
) -> None:
    async with client.sessions.open() as session:
        request = ServiceRegister("default", "raw", session.id, "a", "0.0.0.0", 80)
        with pytest.raises(InvalidRequest):
            await client._connection.call(request)
        request.renews = session.id
        await client._connection.call(request)


async def test_a_port_gets_no_traffic_while_its_description_is_refused(client: Client) -> None:
    async def until_shown(*wanted: object) -> None:
        async with client.services.watch("described", statuses=["*"]) as watch:
            async for shown in watch:
                if [(each.status, each.version) for each in shown] == [wanted]:
                    return

    async with await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1") as listener:
        port = listener.sockets[0].getsockname()[1]
        async with ServedPort(client, "described", port, version="1") as served:
            await until_shown("passing", "1")
            served._describe(version="2", weight=-1)
            await until_shown("critical", "1")
            served._describe(version="2", weight=1)
            await until_shown("passing", "2")


async def test_a_port_keeps_its_traffic_while_a_quota_delays_its_description(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: asyncio.Queue[object] = asyncio.Queue()

    async def refuse(_: object, fields: object) -> None:
        attempts.put_nowait(fields)
        raise NoSpace("the quota is full")

    monkeypatch.setattr(SharedRegistration, "_describe", refuse)
    async with await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1") as listener:
        async with ServedPort(client, "delayed", listener.sockets[0].getsockname()[1]) as served:
            served._describe(version="2")
            for _ in range(2):  # The status is reported between two attempts.
                await attempts.get()
            shown = await client.services.discover("delayed", statuses=["*"])
            assert [each.status for each in shown] == ["passing"]


class Array:
    def __bool__(self) -> bool:
        raise ValueError("the truth value of an array is ambiguous")


def response_of_requests(status: int) -> requests.Response:
    response = requests.Response()
    response.status_code = status
    return response


async def test_a_health_check_fails_with_false_or_a_server_error() -> None:
    failing = [False, response_of_requests(503), httpx.Response(503), Mock(["status"], status=503)]
    passing = [None, True, 1, b"", [], Array(), response_of_requests(401), httpx.Response(401)]
    checks = [HealthCheck(lambda answer=answer: answer, 100, 1) for answer in failing + passing]
    has_failed = [bool(await check.run()) for check in checks]
    assert has_failed == [True] * len(failing) + [False] * len(passing)


def test_a_handler_that_cannot_receive_a_message_is_refused() -> None:
    async def tick() -> None: ...

    @functools.wraps(tick)
    async def adapted(message: object) -> None: ...

    async def injecting(*args: object) -> None: ...

    vars(injecting)["__signature__"] = inspect.signature(lambda message, database: None)
    handler = Client().topics.handler
    for function in (adapted, injecting):
        handler("orders", group=function.__name__)(function)
    with pytest.raises(InvalidRequest):
        handler("orders", group="a")(tick)
    with pytest.raises(InvalidRequest):
        sync.Client().topics.handler("orders", group="a")(lambda: None)


@pytest.mark.parametrize(
    ("every", "zone"),
    [
        *((every, "UTC") for every in ("0 0 3 * * *", "0 24 * * *", "@often", "5 minutes", 0)),
        ("@daily", "Europe/Berln"),
    ],
)
def test_the_decorator_refuses_a_schedule_that_cannot_run(every: Any, zone: str) -> None:
    with pytest.raises(InvalidRequest):
        Client().schedules.every(every, "report", zone=zone)


def test_the_decorator_accepts_the_whole_syntax() -> None:
    for every in ("*/90 22-6 L * *", "0 0 * jan-mar 7", "0 0 * * 5#2", "0 0 * * 5L", " 1h30m "):
        Client().schedules.every(every, "report", zone="US/Eastern")


def test_a_host_without_all_time_zones_leaves_them_to_the_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("coordinator_sdk.schedules._is_known", lambda zone: zone == "Asia/Kolkata")
    Client().schedules.every("@daily", "report", zone="Asia/Calcutta")


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("kind", ["schedule", "handler"])
async def test_connecting_raises_what_only_the_cluster_refuses(
    server: EmbeddedCoordinator, kind: str
) -> None:
    client = Client(server.url, connect_timeout=50)
    client.topics.handler("fine", group="fine")(work)
    if kind == "schedule":
        client.schedules.every(NEVER, "never")(work)
    else:
        client.topics.handler("orders", group="g" * 5000)(work)
    with pytest.raises(InvalidRequest):
        async with client:
            pytest.fail("the program has started")
    assert client._connection.closed


@pytest.mark.usefixtures("patient")
async def test_connecting_again_hides_no_refusal(server: EmbeddedCoordinator) -> None:
    client = Client(server.url, connect_timeout=50)
    client.schedules.every(NEVER, "never")(work)
    for _ in range(2):
        with pytest.raises(InvalidRequest):
            await client.connect()
    await client.close()


async def test_an_application_stops_if_a_refusal_comes_after_its_startup(
    server: EmbeddedCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def serve() -> None:
        async with application():
            await asyncio.Event().wait()

    monkeypatch.setattr("coordinator_sdk.web.ANSWER_SECONDS", 0)
    application = coordinated(service="shop", port=1, drain=0, client=lambda: Client(server.url))
    application.schedule(NEVER, "never")(work)
    with pytest.raises(InvalidRequest):
        await asyncio.create_task(serve())


@pytest.mark.parametrize("kind", ["schedule", "handler"])
async def test_a_refusal_ends_the_block_that_declared_it(
    server: EmbeddedCoordinator, kind: str
) -> None:
    async def serve() -> None:
        async with Client(server.url) as client:
            if kind == "schedule":
                client.schedules.every(NEVER, "never")(work)
            else:
                client.topics.handler("orders", group="g" * 5000)(work)
            await asyncio.Event().wait()

    task = asyncio.create_task(serve())
    await asyncio.wait([task], timeout=PATIENCE_SECONDS)
    assert isinstance(task.exception(), InvalidRequest)
    assert not task.cancelling()


async def test_a_refusal_does_not_close_the_client_of_a_web_server(
    server: EmbeddedCoordinator,
) -> None:
    """A server handles SIGTERM, and keeps serving if its lifespan is canceled."""

    async def lifespan() -> None:
        async with Client(server.url) as client:
            client.schedules.every(NEVER, "never")(work)
            await asyncio.wait(client.schedules._worker_tasks)
            served.append(await client.kv.put("served", ""))

    served: list[object] = []
    previous = signal.signal(signal.SIGTERM, Mock(spec=[]))
    try:
        with pytest.raises(InvalidRequest):
            await asyncio.create_task(lifespan())
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert served


async def test_a_block_goes_on_after_it_has_seen_a_refusal(server: EmbeddedCoordinator) -> None:
    async with Client(server.url) as client:
        client.schedules.every(NEVER, "never")(work)
        with pytest.raises(InvalidRequest):
            await client.schedules.ready()
        await client.kv.get("still usable")


@pytest.mark.usefixtures("patient")
def test_the_synchronous_client_raises_a_refusal(server: EmbeddedCoordinator) -> None:
    early = sync.Client(server.url, connect_timeout=50)
    early.schedules.every(NEVER, "never")(lambda: None)
    with pytest.raises(InvalidRequest), early:
        pass
    with sync.Client(server.url, connect_timeout=50) as late, pytest.raises(InvalidRequest):
        late.schedules.every(NEVER, "never")(lambda: None)


@pytest.mark.usefixtures("patient")
async def test_an_application_does_not_start_with_a_schedule_that_cannot_run(
    server: EmbeddedCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)
    application = coordinated(service="shop", port=8001)
    application.schedule(NEVER, "never")(work)
    with pytest.raises(InvalidRequest):
        async with application():
            pytest.fail("the application has started")
