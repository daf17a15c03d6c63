"""Service registrations through the client, against a real member."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from coordinator.domains.services import model
from coordinator.domains.services.api import API
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk import Client, InvalidRequest, NotFound, Registration, SessionNotFound
from coordinator_sdk.protocol.services import ServiceDeregister, ServiceRegisterResult
from coordinator_sdk.web import ServedPort
from tests.support.listeners import listening
from tests.support.member import Running, running
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member."""
    async with running(tmp_path_factory.mktemp("member"), domains=[API]) as made:
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def client(member: Running) -> AsyncIterator[Client]:
    """A client of the first process."""
    async with Client(f"http://127.0.0.1:{member.port}") as connected:
        yield connected


@pytest_asyncio.fixture(loop_scope="module")
async def other(member: Running) -> AsyncIterator[Client]:
    """A client of another process."""
    async with Client(f"http://127.0.0.1:{member.port}") as connected:
        yield connected


async def register(client: Client, port: int) -> Registration:
    """Register the instance of these tests."""
    return await client.services.register(
        "orders", instance="node-1", address="127.0.0.1", port=port
    )


async def found(client: Client) -> list[tuple[int, str]]:
    """Port and status of every instance."""
    instances = await client.services.discover("orders", statuses=["*"])
    return [(one.port, one.status) for one in instances]


async def ended(client: Client, session: int) -> None:
    """Wait until a session has ended."""
    with contextlib.suppress(SessionNotFound):
        while await client.sessions.get(session):
            pass


async def test_a_replaced_process_leaves_its_successor_registered(
    client: Client, other: Client
) -> None:
    """In a rolling restart the old process drains and deregisters, and the new one stays."""
    old, new = await register(client, 80), await register(other, 81)
    assert not (await old.drain()).changed
    await old.deregister()
    assert (old.state, old.gone.is_set()) == ("replaced", True)
    assert await found(client) == [(81, "passing")]
    await new.deregister()
    assert await found(client) == []
    with pytest.raises(NotFound):
        await new.passing()


async def test_a_registration_notices_its_successor(
    client: Client, other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    """A registration that another process takes over reports it, and does not register again."""
    old = await register(client, 80)
    new = await register(other, 81)
    await old.gone.wait()
    assert old.state == "replaced"
    assert "orders/node-1 is no longer registered: another process" in caplog.text
    assert old.session is not None
    old.session._renewal.lose("test")
    assert old.state == "replaced"
    await new.deregister()


async def test_a_permanent_instance_stays_until_it_is_removed(
    member: Running, client: Client
) -> None:
    """It outlives the client that registered it."""
    async with Client(f"http://127.0.0.1:{member.port}") as gone:
        await gone.services.register_permanent("db", instance="main", address="::1", port=5432)
    assert [(one.port, one.session) for one in await client.services.discover("db")] == [(5432, 0)]
    assert (await client.services.deregister("db", "main")).changed
    assert await client.services.discover("db") == []
    body = {"session": "0000000000000000", "instance": "main", "permanent": True}
    assert (await member.request("POST", "/v1/services/db/instances", body)).status < 300
    assert (await member.request("DELETE", "/v1/services/db/instances/main")).json["changed"]


@pytest.mark.medium
async def test_a_new_worker_of_a_drained_server_stays_drained(
    client: Client, other: Client
) -> None:
    """Workers that serve the same listening socket share its drain."""
    async with listening() as port, ServedPort(client, "shop", port, instance="one") as first:
        await until(lambda: first.registration is not None)
        await client.services.set_status("shop", "one", "draining")
        async with ServedPort(other, "shop", port, instance="one") as second:
            await until(lambda: second.registration is not None)
            assert await client.services.discover("shop") == []


async def test_a_refused_update_is_not_kept(client: Client) -> None:
    """An update changes only what it names, and an invalid one changes nothing."""
    async with client.services.register("tagged", tags=["a"], weight=2) as registration:
        with pytest.raises(InvalidRequest):
            await registration.update(weight=-1)
        await registration.update(tags=["b"])
        [instance] = await client.services.discover("tagged")
        assert (instance.tags, instance.weight) == (["b"], 2)


async def test_a_registration_notices_its_removal(client: Client, other: Client) -> None:
    """A registration that a third party removes reports it."""
    registration = await register(client, 80)
    body = ServiceDeregister("default", "orders", "node-1")
    await other._connection.call(body)
    await registration.gone.wait()
    assert (registration.state, registration.reason_gone) == (
        "removed",
        "it was deregistered by another client",
    )


async def test_an_update_does_not_undo_a_removal(client: Client, other: Client) -> None:
    """Neither does the update by which the SDK announces the parts that a process serves."""
    registration = await client.services.register("removed")
    registration._open_watch = lambda: None  # The update is sent before the removal is known.
    registration._close_watch()
    await other.services.deregister("removed", registration.instance)
    with pytest.raises(NotFound):
        await registration.update(weight=2)
    assert registration.state == "removed"
    assert await client.services.discover("removed") == []


async def test_a_recovered_process_does_not_displace_its_successor(
    member: Running, other: Client
) -> None:
    """A process that comes back after an outage leaves the instance to its successor."""
    async with Proxy(member.url) as proxy, Client(proxy.url) as client:
        old = await register(client, 80)
        assert old.session is not None
        proxy.freeze()  # Otherwise it could register again before its successor does.
        old.session._renewal.lose("test")
        assert old.state == "lost"
        new = await register(other, 81)
        proxy.thaw()
        await old.gone.wait()
        assert old.state == "replaced"
        assert await found(client) == [(81, "passing")]
    await new.deregister()


async def test_an_instance_changes_session_without_a_gap(client: Client, other: Client) -> None:
    """An instance whose process changes its session can be found all the time."""
    registration = await register(client, 80)
    first = registration.session
    assert first is not None
    async with other.services.watch("orders") as watch:
        assert len(await anext(watch)) == 1
        first._renewal.lose("test")
        while (instances := await anext(watch))[0].session == first.id:
            pass
        await ended(other, first.id)
        await registration.set_status("warning")
        while instances[0].status != "warning":
            instances = await anext(watch)
    await registration.deregister()


async def test_an_operator_and_a_health_check_share_the_status(
    client: Client, other: Client
) -> None:
    """An operator can put an unhealthy instance into lasting maintenance, but can't send traffic to
    it."""
    troubles = [OSError("no route")]

    async def check() -> None:  # In a thread, it could time out first, and that reason would stay.
        for trouble in troubles:
            raise trouble

    asks: dict[str, Any] = {"check": check, "every": 0.01, "failures": 1}
    async with (
        client.services.register("orders", instance="node-1", **asks) as registration,
        other.services.watch("orders", statuses=["*"]) as watch,
    ):

        async def until_status(status: str, reason: str = "") -> None:
            async for shown in watch:
                if [(one.status, one.status_reason) for one in shown] == [(status, reason)]:
                    return

        await until_status("critical", "OSError: no route")
        while registration._stream is None:
            await client.cluster.ping()
        await other.services.set_status("orders", "node-1", "passing")
        assert await found(other) == [(0, "critical")]
        await other.services.set_status("orders", "node-1", "maintenance", "new disk")
        await until_status("maintenance", "new disk")
        troubles.clear()
        while registration.status == "critical":
            await client.cluster.ping()
        assert await found(other) == [(0, "maintenance")]
        await other.services.set_status("orders", "node-1", "passing")
        await until_status("passing")


async def test_a_cancelled_registration_leaves_nothing(client: Client, other: Client) -> None:
    """A caller that is cancelled while it registers leaves no instance, whatever was sent."""
    for turns in range(6):
        task = asyncio.ensure_future(register(client, 80))
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        if not task.cancelled():
            await task.result().deregister()
        await client.cluster.ping()
        while await found(other):
            pass


async def test_a_cancelled_registration_can_be_retried(client: Client, other: Client) -> None:
    """A registration that was cancelled can be awaited once more."""
    registration = client.services.register(
        "orders", instance="node-1", address="127.0.0.1", port=80
    )
    task = asyncio.ensure_future(registration._start())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    await registration
    assert await found(other) == [(80, "passing")]
    await registration.deregister()


async def test_a_session_that_ends_while_an_instance_registers_again(
    client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The instance registers once more, and only that is reported as a success."""
    caplog.set_level(logging.INFO)
    registration = await register(client, 1)
    send, sent = registration._send_register, []

    async def send_and_lose_the_first_session() -> ServiceRegisterResult:
        sent.append(await send())
        if len(sent) == 1:
            (await registration._sessions._borrow(registration._ttl))._end("it expired")
        return sent[-1]

    monkeypatch.setattr(registration, "_send_register", send_and_lose_the_first_session)
    assert registration._session is not None
    registration._session._end("it expired")
    await until(
        lambda: (
            len(sent) > 1
            and not [each for each in asyncio.all_tasks() if each.get_name() == "register-again"]
        )
    )
    assert (len(sent), caplog.text.count("is registered again")) == (2, 1)
    assert await found(client) == [(1, "passing")]
    await registration.deregister()


async def test_the_defaults_of_a_registration(member: Running, client: Client) -> None:
    """Only the workers of a web server count as one process because they share a socket."""

    def incarnation(instance: str) -> list[str]:
        stored = member.node.keyspace.get(SYSTEM, model.instance_key("default", "plain", instance))
        assert stored is not None
        sources = model.decode_instance(stored.value).sources
        assert sources is not None
        return sources.incarnation

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        async with (
            client.services.register("plain", instance="a", address="127.0.0.1", port=port),
            client.services.register("plain", instance="b", address="127.0.0.1", port=port),
        ):
            assert incarnation("a") != incarnation("b")
            instance, _ = await client.services.discover("plain")
    assert (instance.weight, instance.status, instance.tags) == (1, "passing", [])
