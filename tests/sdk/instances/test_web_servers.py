"""Real web servers: listed while any worker serves, and drained when the whole server stops."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import AsyncMock, MagicMock
from urllib.parse import urlsplit

import httpx
import pytest
import uvicorn
from starlette.applications import Starlette

from coordinator_sdk import Client, Instance, InvalidRequest, Picker
from coordinator_sdk.protocol.services import _OFFERED, _PARKED
from coordinator_sdk.sync import Client as SyncClient
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from coordinator_sdk.web import _served_port, coordinated
from tests.support.marks import VARIANT
from tests.support.waiting import block_until, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


@pytest.fixture
def server() -> Iterator[CoordinatorProcess]:
    """A coordinator for each test, because the sessions of killed workers outlast it."""
    with running() as process:
        yield process


HEALTH_CHECK = "--timeout-worker-healthcheck"
"""Uvicorn waits this long before it replaces a worker that exits during a health check."""
UVICORN_WORKERS = ["--workers", "2", HEALTH_CHECK, "600"]
PATIENT = ["--timeout", "600", "--graceful-timeout", "600"]
"""On a busy machine no worker is replaced as slow, and none is killed while it drains."""
GUNICORN = [
    "gunicorn",
    "{app}",
    "-b",
    "127.0.0.1:{port}",
    "-w",
    "2",
    "--no-control-socket",
    *PATIENT,
]
SERVERS = {
    "uvicorn": ["uvicorn", "{app}", "--port", "{port}"],
    "uvicorn-workers": ["uvicorn", "{app}", "--port", "{port}", *UVICORN_WORKERS],
    "gunicorn": [*GUNICORN, "-k", "uvicorn_worker.UvicornWorker"],
    "gunicorn-preload": [*GUNICORN, "-k", "uvicorn_worker.UvicornWorker", "--preload"],
    "gunicorn-asgi": [*GUNICORN, "-k", "asgi"],
    "hypercorn": ["hypercorn", "{app}", "-b", "127.0.0.1:{port}", "-w", "0"],
}
COMMANDS = {**SERVERS, "hypercorn-unbound": ["hypercorn", "{app}", "-w", "0"]}


@pytest.fixture
def start(repository: Path, server: CoordinatorProcess) -> Iterator[Any]:
    """Starts a server with the application of `tests.sdk.served`."""
    started: list[subprocess.Popen[bytes]] = []

    def start(
        name: str, port: int, drain: float, *flags: str, handover: str = "", **variables: str
    ) -> subprocess.Popen[bytes]:
        words = [word.format(app="tests.sdk.served:app", port=port) for word in COMMANDS[name]]
        environment = {**os.environ, "SERVED_PORT": str(port), "SERVED_DRAIN": str(drain)}
        environment["SERVED_HANDOVER"] = handover
        environment["COORDINATOR_ENDPOINTS"] = server.url
        process = subprocess.Popen(
            [sys.executable, "-m", *words, *flags],
            cwd=repository,
            env={**environment, "PYTHONPATH": str(repository), **variables},
            start_new_session=True,
        )
        started.append(process)
        return process

    yield start
    for process in started:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.medium
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=[pytest.mark.slow] * (name != "uvicorn")) for name in SERVERS],
)
def test_a_server_is_drained_before_its_port_closes(
    name: str, start: Any, server: CoordinatorProcess
) -> None:
    """After SIGTERM the one instance of all workers is drained, while requests are answered."""
    port = free_port()
    with SyncClient(server.url) as client:

        def statuses() -> list[str]:
            shown = client.services.discover("served", statuses=["*"])
            return [instance.status for instance in shown if instance.port == port]

        def sessions() -> set[int]:
            return {session.session for session in client.sessions.list()}

        before, workers = sessions(), 1 if name in ("uvicorn", "hypercorn") else 2
        process = start(name, port, 60)
        block_until("all its workers", lambda: len(sessions() - before) == workers)
        block_until("its registration", lambda: statuses() == ["passing"])
        process.terminate()
        block_until("its draining", lambda: statuses() == ["draining"])
        for _ in range(5):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/") as answer:
                assert answer.read() == b"served"
        assert process.poll() is None
        os.killpg(process.pid, signal.SIGINT)  # Who can't wait ends it so.
        process.wait(60)
        block_until("its end", lambda: not statuses())


@pytest.mark.slow
def test_a_drained_server_gets_its_signal(start: Any, server: CoordinatorProcess) -> None:
    """When the drain time has passed, the server shuts down in its usual way."""
    port = free_port()
    process = start("uvicorn", port, 0.01)
    with SyncClient(server.url) as client:
        block_until("its registration", lambda: client.services.discover("served"))
        process.terminate()
        assert process.wait(60) == -signal.SIGTERM
        assert client.services.discover("served", statuses=["*"]) == []


# ---------------------------------------------------------------- the registered port


def registered_port(server: CoordinatorProcess) -> int:
    with SyncClient(server.url) as client:
        [instance] = block_until("its registration", lambda: client.services.discover("served"))
    return instance.port


@pytest.mark.medium
@pytest.mark.parametrize(
    ("name", "flags"),
    [
        ("uvicorn", []),
        pytest.param("uvicorn", ["--reload", "--reload-dir=deploy"], marks=pytest.mark.slow),
        pytest.param("uvicorn-workers", [], marks=pytest.mark.slow),
        pytest.param("gunicorn", [], marks=pytest.mark.slow),
        pytest.param("gunicorn-preload", [], marks=pytest.mark.slow),
        pytest.param("hypercorn", ["-w", "1"], marks=pytest.mark.slow),
    ],
)
def test_the_port_of_the_server_is_the_default(
    name: str, flags: list[str], start: Any, server: CoordinatorProcess
) -> None:
    """These servers tell their own port from others of the process."""
    port = free_port()
    start(name, port, 0, *flags, SERVED_PORT="0", SERVED_METRICS="1")
    assert registered_port(server) == port


async def test_a_server_that_a_test_runs_is_registered_at_its_port(
    server: CoordinatorProcess,
) -> None:
    lifespan = coordinated(service="served", drain=0, client=lambda: Client(server.url))
    port = free_port()
    web = uvicorn.Server(uvicorn.Config(Starlette(lifespan=lifespan), port=port, log_config=None))
    async with asyncio.TaskGroup() as group:
        group.create_task(web.serve())
        await until(lambda: lifespan.registration, interval=0.05)
        assert await asyncio.to_thread(registered_port, server) == port
        web.should_exit = True


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], ["-w", "1", "-b", "127.0.0.1:0"]])
def test_a_port_is_not_guessed(
    flags: list[str], start: Any, capfd: pytest.CaptureFixture[str]
) -> None:
    """Without workers, hypercorn names no sockets. In the second case, it has two ports."""
    process = start("hypercorn", free_port(), 0, *flags, SERVED_PORT="0")
    process.wait()
    assert "port: must be given" in capfd.readouterr().err


@pytest.fixture
def worker(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """Makes the lifespan of a process that has a port for its metrics, but no web server."""
    monkeypatch.setattr(_served_port, "is_under_test", lambda: False)
    with socket.create_server(("127.0.0.1", 0)):
        yield partial(coordinated, service="served", drain=0, client=lambda: Client(server.url))


async def test_a_metrics_port_is_not_the_default(worker: Any) -> None:
    with pytest.raises(InvalidRequest, match="port: must be given"):
        async with worker()():
            pass


@pytest.mark.medium
async def test_a_worker_may_share_the_lifespan_of_a_web_application(
    worker: Any, server: CoordinatorProcess, caplog: pytest.LogCaptureFixture
) -> None:
    """Another process has the port, so the worker stays unregistered, but it keeps running."""
    lifespan = worker(port=urlsplit(server.url).port)
    async with lifespan():
        await until(lambda: "is not registered" in caplog.text, interval=0.05)
        assert lifespan.registration is None
    assert [each.levelname for each in caplog.records if "port" in each.message] == ["WARNING"]


@pytest.mark.medium
@pytest.mark.parametrize(
    ("name", "flags", "address"),
    [
        ("uvicorn", [], ""),
        pytest.param("uvicorn", [], "localhost", marks=pytest.mark.slow),
        pytest.param("hypercorn", ["-w", "1"], "127.0.0.1", marks=pytest.mark.slow),
    ],
)
def test_the_port_of_another_process_fails_the_startup(
    name: str,
    flags: list[str],
    address: str,
    start: Any,
    server: CoordinatorProcess,
    capfd: pytest.CaptureFixture[str],
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other, SyncClient(server.url) as client:
        own, foreign = free_port(), other.getsockname()[1]
        process = start(name, own, 0, *flags, SERVED_PORT=str(foreign), SERVED_ADDRESS=address)
        # Hypercorn's master exits with 0 after a worker has failed.
        assert process.wait() == 1 or name == "hypercorn"
        assert client.services.discover("served", statuses=["*"]) == []
    log = capfd.readouterr().err
    assert re.search(f"another process has port {foreign} .* port {own}:", log)
    assert "is registered" not in log


@pytest.mark.slow
@pytest.mark.parametrize("how", ["proxied", "unix socket", "unix socket of hypercorn"])
def test_the_port_of_a_proxy_is_registered(
    how: str, start: Any, server: CoordinatorProcess
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy, TemporaryDirectory() as folder:
        port = proxy.getsockname()[1]
        if how == "proxied":
            start("uvicorn", free_port(), 0, SERVED_PORT=str(port), SERVED_PROXIED="1")
        elif how == "unix socket":
            start("uvicorn", port, 0, "--uds", f"{folder}/socket")
        else:
            start("hypercorn-unbound", port, 0, "-b", f"unix:{folder}/socket")
        assert registered_port(server) == port


@pytest.mark.slow
@pytest.mark.parametrize("is_given", [False, True])
def test_an_inherited_socket_belongs_to_the_application(
    is_given: bool, repository: Path, server: CoordinatorProcess
) -> None:
    """As with socket activation, the parent has the port too."""
    with socket.create_server(("127.0.0.1", 0)) as inherited:
        port, descriptor = inherited.getsockname()[1], inherited.fileno()
        command = [sys.executable, "-m", "uvicorn", "tests.sdk.served:app", f"--fd={descriptor}"]
        variables = {"SERVED_PORT": str(port * is_given), "COORDINATOR_ENDPOINTS": server.url}
        with subprocess.Popen(
            command, cwd=repository, env=os.environ | variables, pass_fds=[descriptor]
        ) as process:
            try:
                assert registered_port(server) == port
            finally:
                process.kill()


@pytest.mark.parametrize(
    ("source", "target", "hosts", "leads_here"),
    [
        ("172.17.0.2", "10.0.0.5", [], True),  # A container's mapped port.
        ("10.0.0.5", "10.0.0.5", ["10.0.0.5"], True),
        ("10.0.0.5", "10.0.0.5", ["0.0.0.0"], True),
        ("10.0.0.5", "10.0.0.5", ["127.0.0.1"], False),
        ("10.0.0.5", "10.0.0.5", [], False),
        ("127.0.0.1", "127.0.1.1", [], False),
    ],
)
async def test_only_an_address_of_this_host_can_be_judged(
    source: str, target: str, hosts: list[str], leads_here: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    connection = MagicMock(getsockname=lambda: (source, 1), getpeername=lambda: (target, 80))
    connection.__enter__.return_value = connection
    monkeypatch.setattr(_served_port, "connect", AsyncMock(return_value=connection))
    assert await _served_port.leads_to("web-1", 80, hosts) == leads_here


# ---------------------------------------------------------------- replacing workers


async def wait_for_new_workers(client: Client, old: dict[int, int]) -> dict[int, int]:
    """Return the process ids of two workers by session, once no old worker has a session."""
    while True:
        sessions = await client.sessions.list()
        workers = {one.session: one.pid for one in sessions if one.pid != os.getpid()}
        if len(workers) == 2 and set(workers.values()).isdisjoint(old.values()):
            return workers
        await asyncio.sleep(0.05)


async def wait_for_two_registrations(capfd: pytest.CaptureFixture[str]) -> None:
    """Wait until both workers have logged their registration, which settles who owns it."""
    log: list[str] = []

    def have_both_registered() -> bool:
        log.append(capfd.readouterr().err)
        return "".join(log).count(" is registered\n") == 2

    await until(have_both_registered, interval=0.05)


async def wait_for_owner(client: Client, *, unlike: frozenset[int] = frozenset()) -> Instance:
    """Return the instance once a serving worker owns it, through none of these sessions."""
    async with client.services.watch("served") as lists:
        async for shown in lists:
            for instance in shown:
                if instance.session not in unlike and instance.status_reason not in (
                    _OFFERED,
                    _PARKED,
                ):
                    return instance
    raise AssertionError("the watch has ended")


@contextlib.asynccontextmanager
async def always_listed(client: Client) -> AsyncIterator[list[Instance]]:
    """Wait until the instance is registered, and fail if the instance ever leaves traffic."""
    seen: list[Instance] = []

    async def watch() -> None:
        async for shown in client.services.watch("served"):
            assert shown or not seen, "the service has no instance"
            seen.extend(shown)

    async with asyncio.TaskGroup() as group:
        watching = group.create_task(watch())
        await until(lambda: seen, interval=0.05)
        yield seen
        (last,) = await client.services.discover("served")
        await until(lambda: seen[-1].revision >= last.revision, interval=0.05)
        watching.cancel()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "variables"),
    [
        ("uvicorn-workers", {}),
        ("gunicorn", {}),
        ("gunicorn", {"SERVED_PORT": "0", "SERVED_METRICS": "1"}),
    ],
)
async def test_a_server_stays_listed_through_a_sigterm_and_a_reload(
    name: str, variables: dict[str, str], start: Any, server: CoordinatorProcess
) -> None:
    """Gunicorn stops all old workers before a new one is ready; uvicorn replaces them in turn."""
    async with Client(server.url) as client:
        # Gunicorn's workers can tell that their server continues, so they need not wait at all.
        flags, handover = ([], "0") if name == "gunicorn" else ([HEALTH_CHECK, "60"], "200")
        process = start(name, free_port(), 0.01, *flags, handover=handover, **variables)
        async with always_listed(client) as seen:
            old = await wait_for_new_workers(client, {})
            # The other worker may register just before the signal, and then nothing is offered.
            while not any(one.status_reason == _OFFERED for one in seen):
                owner = (await wait_for_owner(client)).session
                os.kill(old[owner], signal.SIGTERM)
                old = await wait_for_new_workers(client, {owner: old[owner]})
            process.send_signal(signal.SIGHUP)
            await wait_for_new_workers(client, old)
            await wait_for_owner(client, unlike=frozenset(old))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "flags"),
    [
        ("uvicorn-workers", ["--limit-max-requests", "5", HEALTH_CHECK, "10"]),
        ("gunicorn", ["--max-requests", "5"]),
    ],
)
async def test_calls_by_name_succeed_while_workers_are_recycled(
    name: str,
    flags: list[str],
    start: Any,
    server: CoordinatorProcess,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Both workers end before the first replacement has started, because that one is held back."""
    answered_by: set[str] = set()
    monkeypatch.setenv("SERVED_STAGES", str(tmp_path))
    hold = tmp_path / "startup.hold"

    async def release_once_parked(seen: list[Instance]) -> None:
        await until(lambda: any(one.status_reason == _PARKED for one in seen), interval=0.05)
        hold.unlink()

    async with Client(server.url) as client:
        start(name, free_port(), 60, *flags, handover="0")
        async with (
            always_listed(client) as seen,
            httpx.AsyncClient(transport=client.services.transport(), timeout=200) as http,
            asyncio.TaskGroup() as group,
        ):
            hold.touch()
            releasing = group.create_task(release_once_parked(seen))
            while len(answered_by) < 4 or not releasing.done():
                # A worker that stops drops the connections that it has only just accepted.
                with contextlib.suppress(
                    httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError
                ):
                    response = await http.get("http://served/", headers={"connection": "close"})
                    answered_by.add(response.headers["worker"])
            await wait_for_owner(client)


@pytest.mark.slow
async def test_a_stopping_gunicorn_is_drained_at_once_and_for_good(
    start: Any, server: CoordinatorProcess, capfd: pytest.CaptureFixture[str]
) -> None:
    """The owner waits for no other worker, and one that sees its signal late does not take over."""
    sessions: set[int] = set()
    has_left = asyncio.Event()

    async def watch() -> None:
        async for shown in client.services.watch("served", statuses=["*"]):
            sessions.update(one.session for one in shown)
            if all(one.status == "draining" for one in shown):
                has_left.set()
            if not shown:
                return

    async with Client(server.url) as client:
        process = start("gunicorn", free_port(), 2, handover="600")
        workers = await wait_for_new_workers(client, {})
        await wait_for_two_registrations(capfd)
        owner = (await wait_for_owner(client)).session
        (late,) = (pid for session, pid in workers.items() if session != owner)
        watching = asyncio.create_task(watch())
        await until(lambda: sessions, interval=0.05)
        os.kill(late, signal.SIGSTOP)
        process.terminate()
        await has_left.wait()
        os.kill(late, signal.SIGTERM)  # The master may not have sent its own yet.
        os.kill(late, signal.SIGCONT)
        await watching
        assert sessions == {owner}


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_a_stop_without_a_drain_waits_for_no_handover(
    number: int, start: Any, server: CoordinatorProcess
) -> None:
    """Uvicorn's parent keeps the port open, although no worker will accept a connection again."""
    async with Client(server.url) as client:
        process = start("uvicorn-workers", free_port(), 0, HEALTH_CHECK, "60", handover="600")
        await wait_for_new_workers(client, {})
        await wait_for_owner(client)
        os.killpg(process.pid, number)
        await asyncio.to_thread(process.wait)
        async for shown in client.services.watch("served", statuses=["*"]):
            if not shown:
                break


# ---------------------------------------------------------------- every server and event

TWO_WORKERS = {
    "uvicorn": (["uvicorn-workers", HEALTH_CHECK, "60"], "--limit-max-requests"),
    "gunicorn": (["gunicorn"], "--max-requests"),
    "hypercorn": (["hypercorn", "-w", "2"], "--max-requests"),
}
"""How to start each server, and its flag that recycles workers."""
MAIN_ROWS = {
    "uvicorn-stop-paired",
    "gunicorn-reload-paired",
    "hypercorn-stop-paired",
    "hypercorn-recycle-alone",
}
"""The other rows repeat these, or the tests above."""
ROWS = [
    f"{kind}-{event}-{company}"
    for kind in TWO_WORKERS
    for event in ("stop", "reload", "recycle")
    for company in ("alone", "paired")
]


async def exhaust_worker(port: int, *, spared: int) -> None:
    """Send requests to one of two workers, over one connection, until it closes that."""
    os.kill(spared, signal.SIGSTOP)
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
        while True:
            writer.write(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            await reader.readuntil(b"served")
            os.kill(spared, signal.SIGCONT)


async def chosen_ports(client: Client) -> set[int]:
    """Return the ports to which concurrent calls by name would go."""
    listed = {one.instance: one for one in await client.services.discover("served")}
    picker = Picker("served", lambda: listed)
    return {picker.pick().instance.port for _ in range(20) if listed}


@pytest.mark.slow
@pytest.mark.parametrize(
    "row", [pytest.param(row, marks=() if row in MAIN_ROWS else VARIANT) for row in ROWS]
)
async def test_workers_finish_their_shutdown_and_calls_go_where_they_are_served(
    row: str,
    start: Any,
    server: CoordinatorProcess,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    """A server without workers gets calls only if it is alone, and will have workers again."""
    kind, event, company = row.split("-")
    (name, *flags), limit_flag = TWO_WORKERS[kind]
    port = free_port()
    other_ports = {free_port()} if company == "paired" else set()
    keeps_a_worker = event == "recycle" or (kind, event) == ("uvicorn", "reload")
    # Hypercorn's workers cannot tell a reload from a stop.
    stays_listed = keeps_a_worker or (kind, event) == ("gunicorn", "reload")
    monkeypatch.setenv("SERVED_STAGES", str(tmp_path))
    if event == "recycle":
        flags += [limit_flag, "5"]

    async with Client(server.url) as client, contextlib.AsyncExitStack() as checks:
        # An owner that waited for a successor under hypercorn would never finish its shutdown.
        handover = "600" if keeps_a_worker or kind == "hypercorn" else "0"
        process = start(name, port, 0.5, *flags, handover=handover)
        await wait_for_two_registrations(capfd)
        ending = await wait_for_new_workers(client, {})
        owner = (await wait_for_owner(client)).session
        for other_port in other_ports:
            await client.services.register("served", address="127.0.0.1", port=other_port)
        if stays_listed and not other_ports:
            await checks.enter_async_context(always_listed(client))
        holds = [] if keeps_a_worker else [tmp_path / "startup.hold", tmp_path / "shutdown.hold"]
        for hold in holds:
            hold.touch()

        if event == "recycle":
            (standby,) = ending.keys() - {owner}
            await exhaust_worker(port, spared=ending.pop(standby))
        else:
            process.send_signal(signal.SIGTERM if event == "stop" else signal.SIGHUP)
        records = [tmp_path / f"shutdown.{pid}" for pid in ending.values()]
        await until(lambda: all(map(Path.exists, records)), interval=0.05)

        async def wait_for_calls_to(ports: set[int]) -> None:
            while await chosen_ports(client) != ports:  # noqa: ASYNC110 - it sets no event
                await asyncio.sleep(0.05)

        if not keeps_a_worker:
            async with asyncio.timeout(60):  # An expiry of the instance must not pass the test.
                await wait_for_calls_to(other_ports or ({port} if stays_listed else set()))
        for hold in holds:
            hold.unlink()
        if event == "stop":
            await asyncio.to_thread(process.wait)
        else:
            await wait_for_calls_to({port, *other_ports})


@pytest.mark.slow
@pytest.mark.parametrize("outcome", ["replaced", "stopped"])
async def test_hypercorns_last_worker_waits_for_a_successor_until_the_server_stops(
    outcome: str,
    start: Any,
    server: CoordinatorProcess,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    """Evenly loaded workers reach their limit together, before a replacement has started."""
    port, hold = free_port(), tmp_path / "startup.hold"
    monkeypatch.setenv("SERVED_STAGES", str(tmp_path))
    async with Client(server.url) as client:
        process = start("hypercorn", port, 0.5, "-w", "2", "--max-requests", "5", handover="600")
        await wait_for_two_registrations(capfd)
        workers = await wait_for_new_workers(client, {})
        owner = workers[(await wait_for_owner(client)).session]
        hold.touch()

        async with always_listed(client) as seen:
            await exhaust_worker(port, spared=owner)
            await exhaust_worker(port, spared=process.pid)
            await until(lambda: seen[-1].status_reason == _OFFERED, interval=0.05)
            await until(lambda: len(list(tmp_path.glob("startup.[0-9]*"))) > 2, interval=0.05)
            if outcome == "replaced":
                hold.unlink()
                await wait_for_owner(client, unlike=frozenset(workers))

        if outcome == "stopped":
            process.terminate()
        await until((tmp_path / f"shutdown.{owner}").exists, interval=0.05)
        assert bool(await client.services.discover("served")) == (outcome == "replaced")
