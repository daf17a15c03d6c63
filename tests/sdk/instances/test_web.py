"""Web applications: registered once their port is open, drained before it closes."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial
from typing import Any

import pytest
import uvicorn
import uvloop
from fastapi import FastAPI

from coordinator_sdk import (
    Client,
    ClientEvent,
    ConnectFailed,
    Instance,
    InvalidRequest,
    Leadership,
    NotHeld,
    RetryPolicy,
    Session,
    web,
)
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._grants import campaigns
from coordinator_sdk._workers.sigterm import filtering_wakeups
from coordinator_sdk.errors import ClientClosed
from coordinator_sdk.sessions import Sessions
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from coordinator_sdk.web import ServedPort, coordinated
from coordinator_sdk.web import _served_port as served_port
from coordinator_sdk.web import _shared_registration as shared_registration
from coordinator_sdk.web._served_port import is_open, normalize_address, own_address
from tests.support.listeners import listening

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

LOOPS = [asyncio.new_event_loop, uvloop.new_event_loop]


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    """A real coordinator, as some of the applications are processes."""
    with running() as process:
        yield process


@pytest.fixture
async def client(server: CoordinatorProcess) -> AsyncIterator[Client]:
    async with Client(server.url) as connected:
        yield connected


@pytest.fixture(autouse=True)
def endpoint(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    """Applications find the coordinator where the environment says."""
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine the cluster has more time to take in the end of an application."""
    for name in ("LEAVE_SECONDS", "REGISTERING_SECONDS"):
        monkeypatch.setattr(served_port, name, 60.0)


async def instances(client: Client, service: str, *statuses: str) -> list[Instance]:
    return await client.services.discover(service, statuses=statuses)


def state(served: ServedPort) -> str:
    assert served.registration is not None
    return served.registration.state


async def wait_for(condition: Callable[[], Any]) -> None:
    while not condition():  # noqa: ASYNC110 - what it waits for sets no event
        await asyncio.sleep(0.005)


# ---------------------------------------------------------------- a port


async def test_a_port_is_registered_once_it_accepts_connections(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """While the port is closed nothing is registered; then its address, port and host are."""
    looks, opens = asyncio.Event(), asyncio.Event()

    async def is_open(address: str, port: int) -> bool:
        looks.set()
        return opens.is_set()

    monkeypatch.setattr(served_port, "is_open", is_open)
    async with ServedPort(client, "closed", 8001, tags=["blue"]) as served:
        await looks.wait()
        assert await instances(client, "closed", "*") == []
        opens.set()
        await wait_for(lambda: served.registration)
        (instance,) = await instances(client, "closed")
    assert (instance.address, instance.port, instance.tags) == ("127.0.0.1", 8001, ["blue"])
    assert instance.instance.startswith("127.0.0.1:8001@")
    assert await instances(client, "closed", "*") == []


@pytest.mark.slow
async def test_a_closed_port_is_out_of_traffic_until_it_opens_again(client: Client) -> None:
    """The process lives on, and the status follows its port."""
    port = free_port()

    async def until_status(*wanted: str) -> None:
        async for shown in client.services.watch("reopened", statuses=["*"]):
            if [(one.status, one.status_reason) for one in shown] == [wanted]:
                return

    async with ServedPort(client, "reopened", port):
        for _ in range(2):
            async with listening(port=port):
                await until_status("passing", "")
            await until_status("critical", f"port {port} accepts no connections")


async def test_an_open_port_is_detected() -> None:
    """An open port is distinguished from a closed one."""
    async with listening() as port:
        assert await is_open("127.0.0.1", port)
    assert not await is_open("127.0.0.1", port)


@pytest.mark.parametrize(
    ("address", "shown"),
    [("::1", "127.0.0.1"), ("::ffff:10.0.0.5", "10.0.0.5"), ("2001:db8::1", "2001:db8::1")],
)
def test_addresses_are_normalized(address: str, shown: str) -> None:
    """An IPv4-mapped IPv6 address becomes IPv4, and the local host is 127.0.0.1."""
    assert normalize_address(address) == shown


async def test_a_host_with_a_local_member_registers_a_routable_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """127.0.0.1 is useless to other hosts, so the address that routes to another member is used, if
    there is one."""
    members = [parse_endpoint(f"http://127.0.0.1:{free_port()}"), parse_endpoint("http://db2:2379")]
    assert await own_address("10.0.0.5", members) == "10.0.0.5"
    assert await own_address("::1", members[:1]) == "127.0.0.1"

    class Way:
        def __init__(self, address: str) -> None:
            self.address = address

        def get_extra_info(self, name: str) -> tuple[str, int]:
            return self.address, 1

        def close(self) -> None: ...

    async def connect(protocol: Any, local: Any, remote: tuple[str, int]) -> tuple[Way, None]:
        return Way("10.0.0.5" if remote == ("db2", 2379) else "127.0.0.1"), None

    monkeypatch.setattr(asyncio.get_running_loop(), "create_datagram_endpoint", connect)
    assert await own_address("127.0.0.1", members) == "10.0.0.5"


async def test_processes_of_one_port_have_one_registration(
    server: CoordinatorProcess, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The newest process holds the registration; when it stops, another takes over unless that is
    stopping too. The last one drains the instance."""
    monkeypatch.setattr(served_port, "HANDOVER_SECONDS", 60.0)
    monkeypatch.setattr(served_port, "HANDOVER_SHARE", float("inf"))
    async with (
        listening() as port,
        Client(server.url) as second,
        Client(server.url) as third,
        ServedPort(client, "shared", port) as first_served,
    ):
        await wait_for(lambda: first_served.registration)
        (before,) = await instances(client, "shared")
        async with ServedPort(third, "shared", port) as third_served:
            await wait_for(lambda: third_served.registration)
            await third_served.drain(0.001)
            assert [one.session for one in await instances(client, "shared")] == [before.session]
            async with ServedPort(second, "shared", port) as served:
                await wait_for(lambda: served.registration)
                (instance,) = await instances(client, "shared")
                assert instance.instance == before.instance
                assert instance.session != before.session
                await wait_for(lambda: state(first_served) == state(third_served) == "standby")
            assert [one.session for one in await instances(client, "shared")] == [before.session]
            assert state(third_served) == "standby"
        assert await instances(client, "shared")
        monkeypatch.setattr(served_port, "HANDOVER_SECONDS", 0.0)
        drain = asyncio.create_task(first_served.drain(60))
        async for shown in client.services.watch("shared", statuses=["*"]):
            if [instance.status for instance in shown] == ["draining"]:
                break
        drain.cancel()


@pytest.mark.parametrize("drains", [True, False])
async def test_a_process_that_stops_while_registering_hands_the_port_back(
    server: CoordinatorProcess, client: Client, monkeypatch: pytest.MonkeyPatch, drains: bool
) -> None:
    """It waits for its registration, because cancelling that would remove the instance."""
    monkeypatch.setattr(served_port, "HANDOVER_SECONDS", 60.0)
    async with (
        listening() as port,
        Client(server.url) as second,
        ServedPort(client, "ending", port) as first_served,
    ):
        await wait_for(lambda: first_served.registration)
        (before,) = await instances(client, "ending")
        async with ServedPort(second, "ending", port) as served:
            while not served._is_registering:  # noqa: ASYNC110 - it sets no event
                await asyncio.sleep(0)
            assert served.registration is None
            if drains:
                drain = asyncio.create_task(served.drain(60))
                await wait_for(lambda: served.registration and state(served) == "standby")
                drain.cancel()
        assert served.registration is not None
        (after,) = await instances(client, "ending")
        assert (after.session, after.registered_ms) == (before.session, before.registered_ms)
        monkeypatch.setattr(served_port, "HANDOVER_SECONDS", 0.0)


async def test_the_next_worker_closes_the_session_of_a_parked_instance(
    server: CoordinatorProcess, client: Client
) -> None:
    """The instance outlasts its worker's client, and no session has to expire."""
    async with listening() as port:
        async with Client(server.url) as worker, ServedPort(worker, "parked", port, ttl=600) as old:
            await wait_for(lambda: old.registration)
            assert old.registration is not None
            await old.registration._park()
        (parked,) = await instances(client, "parked")
        async with ServedPort(client, "parked", port) as new:
            await wait_for(lambda: new.registration)
            (instance,) = await instances(client, "parked")
            assert (instance.registered_ms, instance.status_reason) == (parked.registered_ms, "")
            while parked.session in [one.session for one in await client.sessions.list()]:  # noqa: ASYNC110
                await asyncio.sleep(0.005)


async def test_a_worker_that_was_stopped_during_its_startup_does_not_register() -> None:
    """Uvicorn completes the startup first, and a registration would end the server's drain."""
    worker = uvicorn.Server(uvicorn.Config("unused:app", log_config=None))
    former = signal.signal(signal.SIGINT, worker.handle_exit)
    try:
        worker.handle_exit(signal.SIGTERM, None)
        app = coordinated(service="too-late", port=free_port())
        async with app():
            assert app._served is not None
            assert app._served._task is None
    finally:
        signal.signal(signal.SIGINT, former)


@pytest.mark.medium
async def test_a_change_that_has_no_effect_in_a_worker_is_refused(
    server: CoordinatorProcess, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A change that the owner makes too succeeds."""
    async with (
        listening() as port,
        Client(server.url) as second,
        ServedPort(client, "ignored", port) as first_served,
    ):
        await wait_for(lambda: first_served.registration)
        async with ServedPort(second, "ignored", port) as served:
            await wait_for(lambda: state(first_served) == "standby" and served.registration)
            standby, owner = first_served.registration, served.registration
            change = {"tags": ["b", "a"], "metadata": {"rack": "r7"}}
            await owner.update(**change)
            await wait_for(lambda: standby._listed.tags)
            await standby.update(**change)
            await standby._describe({"zone": "eu"})
            monkeypatch.setattr(shared_registration, "_AGREE_SECONDS", 0)
            with pytest.raises(NotHeld):
                await standby.update(weight=7)
            with pytest.raises(NotHeld):
                await standby.drain()
            await owner.drain()


async def test_one_instance_id_on_two_ports_is_reported(
    server: CoordinatorProcess, client: Client
) -> None:
    """Only one of the ports is listed; the other's process is notified once."""
    events: list[ClientEvent] = []
    async with (
        listening() as port,
        listening() as other_port,
        Client(server.url, on_event=events.append) as first,
        ServedPort(first, "twice", port, instance="one") as served,
    ):
        await wait_for(lambda: served.registration)
        async with ServedPort(client, "twice", other_port, instance="one") as other:
            await wait_for(lambda: state(served) == "standby" and other.registration)
            assert other.registration is not None
            await other.registration.set_status("warning")
            await wait_for(lambda: len(events) > 1)
        await wait_for(lambda: state(served) == "registered")
        await wait_for(lambda: events[-1].kind == "registered_again")
    kinds = [event.kind for event in events]
    assert kinds == ["connected", "registration_gone", "registered_again"]
    assert f":{other_port} has registered the same id" in events[1].message


async def test_a_health_check_does_not_end_draining(client: Client) -> None:
    """Once a process is draining, nothing that it still does attracts new requests."""
    async with listening() as port, ServedPort(client, "checked", port) as served:
        await wait_for(lambda: served.registration)
        assert served.registration is not None
        await served.registration.set_status("warning", "slow")
        await served.registration.leave()
        await served.registration.passing()
        (instance,) = await instances(client, "checked", "*")
        assert instance.status == "draining"


async def test_the_wait_for_another_process_is_part_of_the_drain_time(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If no process takes the registration over, only the rest of the time is spent draining."""
    remaining: list[float] = []

    async def drain_instance(registration: object, seconds: float) -> None:
        remaining.append(seconds)

    async with listening() as port, ServedPort(client, "alone", port) as served:
        await wait_for(lambda: served.registration)
        monkeypatch.setattr(served.registration, "_has_peers", True)
        monkeypatch.setattr(served, "_drain_instance", drain_instance)
        await served.drain(0.3)
    assert remaining[0] < 0.25


async def test_draining_without_the_cluster_ends_after_the_drain_time(
    client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A port that can't be drained closes after the drain time, and the log says so."""
    async with listening() as port, ServedPort(client, "away", port) as served:
        await wait_for(lambda: served.registration)
        monkeypatch.setattr(served.registration, "leave", asyncio.Event().wait)
        await served.drain(0.01)
    assert "away at 127.0.0.1" in caplog.text
    assert "without being drained" in caplog.text


# ---------------------------------------------------------------- the signal


@pytest.mark.parametrize("new_loop", LOOPS)
@pytest.mark.parametrize("is_of_loop", [True, False])
def test_a_held_signal_reaches_the_server_when_it_is_passed_on(
    new_loop: Callable[[], asyncio.AbstractEventLoop], is_of_loop: bool
) -> None:
    """However the server handles SIGTERM, it gets it once, and other signals immediately."""
    seen: list[str] = []

    async def main() -> None:
        loop, caught, stopped = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()

        def stop(*_: object) -> None:
            seen.append("server")
            loop.call_soon_threadsafe(stopped.set)

        async def hold() -> None:
            seen.append("held")
            caught.set()
            await may_pass.wait()

        if is_of_loop:
            loop.add_signal_handler(signal.SIGTERM, stop)
        else:
            signal.signal(signal.SIGTERM, stop)
        other, may_pass = asyncio.Event(), asyncio.Event()
        loop.add_signal_handler(signal.SIGUSR1, other.set)
        async with Client() as client:
            with filtering_wakeups(), client._connection.workers.draining_first(hold):
                os.kill(os.getpid(), signal.SIGTERM)
                await caught.wait()
                os.kill(os.getpid(), signal.SIGTERM)
                os.kill(os.getpid(), signal.SIGUSR1)
                await other.wait()
                seen.append("passed on")
                may_pass.set()
                await stopped.wait()

    former = signal.getsignal(signal.SIGTERM)
    try:
        with asyncio.Runner(loop_factory=new_loop) as runner:
            runner.run(main())
    finally:
        signal.signal(signal.SIGTERM, former)
    assert seen == ["held", "passed on", "server"]


async def test_outside_of_the_main_thread_signals_are_left_alone() -> None:
    """A server in a thread starts and stops without touching signals."""
    former = signal.getsignal(signal.SIGTERM)

    async def hold() -> Any:
        async with coordinated(service="threaded", port=free_port())():
            return signal.getsignal(signal.SIGTERM)

    assert await asyncio.to_thread(asyncio.run, hold()) == former


# ---------------------------------------------------------------- an application


@pytest.mark.filterwarnings("ignore:Using `httpx` with `starlette.testclient`")
def test_an_application_runs_twice_in_one_process() -> None:
    """Each start has a client of its own, also in the tests of the application."""
    from fastapi.testclient import TestClient

    orders = coordinated(service="orders", port=free_port())
    app = FastAPI(lifespan=orders)

    @app.get("/")
    async def read() -> int:
        return (await orders.client.kv.put("read", "now")).revision

    for _ in range(2):
        with TestClient(app) as tests:
            assert tests.get("/").json() > 0
        with pytest.raises(ClientClosed, match="'orders' is not running"):
            _ = orders.client


@pytest.mark.slow
def test_litestar_takes_the_same_lifespan() -> None:
    """Under Litestar the client is connected while the application runs."""
    from litestar import Litestar
    from litestar.testing import TestClient

    orders = coordinated(service="orders", port=free_port())
    with TestClient(Litestar(lifespan=[orders])):
        assert not orders.client.closed


async def test_an_application_that_fails_its_check_is_critical(client: Client) -> None:
    """The port accepts connections, but gets no traffic."""
    async with listening() as port:
        place: dict[str, Any] = {"port": port, "address": "127.0.0.1", "drain": 0}
        async with coordinated(service="sick", check=lambda: False, **place)():
            while not (shown := await instances(client, "sick", "*")):
                pass
            assert (shown[0].status, await instances(client, "sick")) == ("critical", [])


async def test_once_and_leader_only_run_in_one_process(client: Client) -> None:
    """With a version `once` is done by one process for all; `leader_only` runs in one, and in the
    next when that ends."""
    migrated: list[int] = []
    leading: list[int] = []

    def process(number: int) -> coordinated:
        async def migrate() -> None:
            migrated.append(number)

        async def lead() -> None:
            leading.append(number)
            await asyncio.Event().wait()

        return coordinated(
            service="fleet", port=free_port(), version="1", once=[migrate], leader_only=[lead]
        )

    handler = signal.getsignal(signal.SIGTERM)
    async with contextlib.AsyncExitStack() as first:
        await first.enter_async_context(process(1)())
        await wait_for(lambda: leading)
        async with process(2)():
            while not (await client.elections.get("fleet/lead")).waiting:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
            assert (migrated, leading) == ([1], [1])
            await first.aclose()
            await wait_for(lambda: leading == [1, 2])
    assert migrated == [1]
    assert signal.getsignal(signal.SIGTERM) == handler


async def test_a_process_that_handed_over_can_lead_again(client: Client) -> None:
    """Leadership moves from process to process and back, however often it is handed over."""
    leading: list[int] = []

    def process(number: int) -> coordinated:
        async def lead(term: Leadership) -> None:
            leading.append(number)
            await term.asked_to_leave.wait()

        return coordinated(service="relay", port=free_port(), leader_only=[lead])

    async with process(1)():
        await wait_for(lambda: leading)
        async with process(2)():
            for successor in (2, 1, 2):
                while not (await client.elections.get("relay/lead")).waiting:  # noqa: ASYNC110
                    await asyncio.sleep(0.005)
                await client.elections.hand_over("relay/lead", reason="deploy")
                await wait_for(lambda: leading[-1] == successor)  # noqa: B023
    assert leading[:4] == [1, 2, 1, 2]


def test_a_list_of_once_functions_needs_a_version() -> None:
    async def migrate() -> None:
        pass

    with pytest.raises(InvalidRequest):
        coordinated(service="turns", port=8000, once=[migrate])
    coordinated(service="turns", port=8000, once={"migrate": migrate})


async def test_a_failed_leader_task_is_restarted(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A leader's task that raises is logged and called again."""
    monkeypatch.setattr(campaigns, "RESTART_SECONDS", 0.001)
    calls: list[int] = []

    async def flaky() -> None:
        calls.append(1)
        if len(calls) < 3:
            raise ValueError("flaky")
        await asyncio.Event().wait()

    async with coordinated(service="flaky", port=free_port(), leader_only={"flaky": flaky})():
        await wait_for(lambda: len(calls) == 3)
    assert caplog.text.count("flaky failed") == 2


async def await_a_cancelled_task() -> None:
    task = asyncio.create_task(asyncio.Event().wait())
    task.cancel()
    await task


async def cancel_itself() -> None:
    task = asyncio.current_task()
    assert task is not None
    task.cancel()
    await asyncio.Event().wait()


async def raise_a_group() -> None:
    raise BaseExceptionGroup("stray", [asyncio.CancelledError()])


STRAY_ERRORS = [await_a_cancelled_task, cancel_itself, raise_a_group]


@pytest.mark.parametrize("fail", STRAY_ERRORS)
async def test_background_work_outlasts_a_stray_cancellation(
    fail: Callable[[], Awaitable[None]], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A leader's task, a health check and a callback are all called again."""
    monkeypatch.setattr(campaigns, "RESTART_SECONDS", 0.001)
    calls: Counter[str] = Counter()

    async def work(kind: str, *_: object) -> None:
        calls[kind] += 1
        await fail()

    async with listening() as port:
        app = coordinated(
            service="stray",
            port=port,
            leader_only={"stray": partial(work, "leader")},
            check=partial(work, "check"),
            every=0.1,
        )
        app.config(fail.__name__, dict, on_change=partial(work, "callback"))
        async with app():
            for count in (1, 2):
                await app.client.config.put(fail.__name__, {"count": count})
                await wait_for(lambda: calls["callback"] == count)  # noqa: B023
            await wait_for(lambda: calls["leader"] > 1 and calls["check"] > 1)


async def test_a_leader_task_that_fails_while_stopping_is_not_restarted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Its error replaces the cancellation, and the application still stops."""
    leads = asyncio.Event()

    async def lead() -> None:
        leads.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise ValueError("the cleanup failed")

    async with coordinated(service="untidy", port=free_port(), leader_only=[lead])():
        await leads.wait()
    assert "the cleanup failed" in caplog.text


async def test_an_application_starts_without_the_cluster(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It serves at once, and registers once there is a cluster; with `required` it does not
    start."""
    monkeypatch.setattr(web, "CONNECT_SECONDS", 0.01)
    async with listening() as port:
        server.pause()
        try:
            with pytest.raises(ConnectFailed, match="late cannot start without the cluster"):
                async with coordinated(service="late", port=port, required=True)():
                    pass
            app = coordinated(service="late", port=port)
            async with app():
                server.resume()
                await wait_for(lambda: app.registration)
        finally:
            server.resume()


async def test_startup_waits_for_once_functions_during_an_outage(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Startup ends only after them, or with an error when the server gets SIGTERM."""
    monkeypatch.setattr(web, "CONNECT_SECONDS", 0.01)
    steps: list[str] = []

    async def migrate() -> None:
        steps.append("migrated")

    async def start() -> None:
        async with coordinated(service="waiting", port=free_port(), once={"m": migrate}, drain=0)():
            steps.append("serving")

    former = signal.signal(signal.SIGTERM, lambda *_: steps.append("signalled"))
    server.pause()
    try:
        stopped = asyncio.create_task(start())
        await wait_for(lambda: "is waiting for the cluster" in caplog.text or steps)
        assert steps == []
        signal.raise_signal(signal.SIGTERM)
        with pytest.raises(ConnectFailed, match="was stopped while it waited"):
            await stopped
        caplog.clear()
        patient = asyncio.create_task(start())
        await wait_for(lambda: "is waiting for the cluster" in caplog.text)
    finally:
        server.resume()
        signal.signal(signal.SIGTERM, former)
    await patient
    assert steps == ["signalled", "migrated", "serving"]


async def test_startup_tasks_outlast_call_timeouts(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """However often calls time out, the application starts, and its `once` and leader tasks run in
    the end. The timeouts do not count as failures of these functions."""
    monkeypatch.setattr(web, "CONNECT_SECONDS", 0)
    tries, shared = 0, Sessions.shared
    done, led = asyncio.Event(), asyncio.Event()

    async def answer_late(sessions: Sessions, ttl: float) -> Session:
        nonlocal tries
        tries += 1
        if tries < 10:
            raise ConnectFailed("no endpoint accepted the request within 30 s")
        return await shared(sessions, ttl)

    async def migrate() -> None:
        done.set()

    async def lead() -> None:
        led.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(Sessions, "shared", answer_late)
    app = coordinated(
        service="patient",
        port=free_port(),
        version="1",
        once=[migrate],
        leader_only=[lead],
        client=lambda: Client(retry=RetryPolicy(base=0.001, cap=0.01)),
    )
    async with app():
        assert done.is_set()
        await led.wait()
    assert "has failed" not in caplog.text


async def test_an_application_under_coordctl_run_does_not_register(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Under a parent of the same service it does not register again; if that parent takes no
    reports, arguments that would have no effect are refused."""
    async with listening() as port:
        monkeypatch.setenv(web.SERVICE_VARIABLE, "other")
        app = coordinated(service="child", port=port, zone="a", check=lambda: True)
        async with app():
            await wait_for(lambda: app.registration)
        monkeypatch.setenv(web.SERVICE_VARIABLE, "child")
        with pytest.raises(InvalidRequest):
            async with app():
                pass
        plain = coordinated(service="child", port=port)
        async with plain():
            assert plain._served is None


async def test_declarations_are_checked_and_need_a_running_application() -> None:
    """Mistakes are reported at import time, and nothing is declared too late in silence."""
    app = coordinated(service="declared", port=free_port(), drain=0)
    settings = app.config("declared", dict)
    with pytest.raises(TypeError, match="wokers"):
        app.handler("orders", group="g", wokers=2)  # type: ignore[call-arg]
    with pytest.raises(InvalidRequest, match="not asynchronous"):
        app.schedule("1h", "report")(print)
    for _ in range(2):
        async with app():
            assert settings.value == {}
            with pytest.raises(InvalidRequest, match="already running"):
                app.transport()
        with pytest.raises(ClientClosed, match="not running"):
            _ = settings.value


@pytest.mark.parametrize("argv", [["uvicorn", "app:app", "--reload"], ["fastapi", "dev"]])
def test_a_reloading_server_skips_the_drain(argv: list[str], monkeypatch: Any) -> None:
    """A development server that reloads does not wait for clients at a restart."""
    monkeypatch.setattr(sys, "argv", argv)
    assert coordinated(service="x", port=1)._drain_seconds == 0


async def _work() -> None: ...


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"service": ""}, "service: expected a name"),
        ({"port": 0}, "port: must be an integer from 1 to 65535, got 0"),
        ({"port": "8001"}, "port: must be an integer from 1 to 65535, got '8001'"),
        ({"tags": "blue"}, "tags: expected a list"),
        ({"drain": -1}, "drain: -1 is out of range"),
        ({"check": 1}, "check: expected a function"),
        ({"once": _work}, "once: expected a list of functions"),
        ({"leader_only": [lambda: _work()]}, "leader_only: .* has no unique name"),
        ({"once": [_work, _work]}, "once: .* has no unique name"),
        ({"once": [print]}, "print is not asynchronous"),
        ({"client": Client()}, "client: expected a function that creates a client"),
    ],
)
def test_wrong_arguments_are_named(arguments: dict[str, Any], message: str) -> None:
    """A wrong argument is refused where it is written, with its name."""
    with pytest.raises(InvalidRequest, match=message):
        coordinated(**{"service": "x", "port": 1, **arguments})
