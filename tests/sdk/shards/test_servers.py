"""Shards and shares under `coordinated`, in real servers."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from coordinator_sdk.web import ServedPort
from tests.docs.blocks import blocks
from tests.shape.source import ROOT
from tests.support.ctl import Ctl, environment
from tests.support.waiting import poll, until

pytestmark = [pytest.mark.process, pytest.mark.slow]

EXAMPLE = "examples.sharded.counters:app"
LOOP = """
import asyncio, contextlib
from fastapi import FastAPI
from coordinator_sdk.web import coordinated

gateway = coordinated(service="counters", drain=600)

async def drive():
    async with gateway.client.groups.share("counters", 32) as share:
        async for parts in share:
            await parts.changed.wait()

@contextlib.asynccontextmanager
async def lifespan(app):
    async with gateway(app):
        task = asyncio.create_task(drive())
        yield

app = FastAPI(lifespan=lifespan)
"""
UVICORN = "uvicorn {app} --port {port}"
UNDER_COORDCTL = "coordinator.cli.coordctl run counters --port {port} --drain 600s -- {python} -m "
GUNICORN = "gunicorn {app} -b 127.0.0.1:{port} -k uvicorn.workers.UvicornWorker"

Start = Callable[..., "subprocess.Popen[bytes]"]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[CoordinatorProcess]:
    with CoordinatorProcess(tmp_path / "data") as member:
        yield member


@pytest.fixture
async def client(server: CoordinatorProcess) -> AsyncIterator[Client]:
    async with Client(server.url) as connected:
        yield connected


@pytest.fixture
def start(server: CoordinatorProcess, tmp_path: Path) -> Iterator[Start]:
    (tmp_path / "loop.py").write_text(LOOP)
    variables = environment(server.url) | {"COORDINATOR_ENDPOINTS": server.url}
    variables["PYTHONPATH"] = str(tmp_path)

    def kill(process: subprocess.Popen[bytes]) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def start_one(command: str, app: str = EXAMPLE) -> subprocess.Popen[bytes]:
        words = command.format(app=app, port=free_port(), python=sys.executable).split()
        with (tmp_path / "log").open("a") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", *words],
                cwd=ROOT,
                env=variables,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        started.callback(kill, process)
        return process

    with contextlib.ExitStack() as started:
        yield start_one


def test_the_manual_shows_the_example() -> None:
    shown = blocks(ROOT / "docs/building/shards.md")
    for name in ("counters.py", "caller.py"):
        assert (ROOT / "examples/sharded" / name).read_text().endswith(shown[name])


async def holding(client: Client, parts: int) -> None:
    async def is_reached() -> bool:
        return len(await client.locks.list("counters/")) == parts

    await poll(is_reached)


async def test_the_example_counts(start: Start, tmp_path: Path) -> None:
    start(UVICORN + " --log-level error")
    for _ in range(2):
        assert await asyncio.to_thread(start("examples.sharded.caller visits").wait) == 0
    assert (tmp_path / "log").read_text() == "1\n2\n"


@pytest.mark.parametrize("command", [UVICORN, UNDER_COORDCTL + UVICORN], ids=["alone", "coordctl"])
async def test_a_loop_hands_its_parts_over_when_the_drain_begins(
    start: Start, client: Client, command: str
) -> None:
    process = start(command, "loop:app")
    await holding(client, 32)
    await poll(lambda: client.services.discover("counters"))
    async with client.groups.share("counters", 32) as successor:
        async for parts in successor:
            if len(parts) == 16:
                break
        process.terminate()
        async for parts in successor:
            if len(parts) == 32:
                break
    assert process.poll() is None


@pytest.mark.parametrize("app", [EXAMPLE, "loop:app"])
async def test_draining_a_host_releases_its_parts(
    start: Start, client: Client, server: CoordinatorProcess, app: str
) -> None:
    start(UVICORN, app)
    await holding(client, 32)
    await poll(lambda: client.services.discover("counters"))
    host = (await client.locks.get("counters/0")).holder.host
    assert "can be stopped" in await asyncio.to_thread(Ctl(server.url).ok, "drain", host)
    await asyncio.to_thread(Ctl(server.url).ok, "drain", host, "--off")
    await holding(client, 32)


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (UVICORN + " --workers 2", "needs one process for each instance"),
        (GUNICORN + " --workers 2", "needs one process for each instance"),
        (UNDER_COORDCTL + UVICORN, "needs the application to register itself"),
    ],
    ids=["uvicorn", "gunicorn", "coordctl"],
)
async def test_an_owner_that_calls_could_not_reach_is_refused(
    start: Start, tmp_path: Path, command: str, error: str
) -> None:
    start(command)
    message = f"the application is stopping: serve() {error}"
    await until(lambda: message in (tmp_path / "log").read_text(), interval=0.1)


def test_hypercorn_ends_instead_of_replacing_refused_workers(start: Start, tmp_path: Path) -> None:
    start("hypercorn {app} -b 127.0.0.1:{port} --workers 2").wait()
    assert "serve() needs one process for each instance" in (tmp_path / "log").read_text()


async def test_the_programs_own_metadata_is_no_announcement(server: CoordinatorProcess) -> None:
    async with contextlib.AsyncExitStack() as stack:
        port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        workers = []
        for _ in range(2):
            client = await stack.enter_async_context(Client(server.url))
            served = ServedPort(client, "web", port, metadata={"shards:count": "4"})
            workers.append(await stack.enter_async_context(served))
            await until(lambda: workers[-1].registration)
        first = workers[0].registration
        await until(lambda: first.state == "standby" and first._listed)
        assert not workers[0]._has_unreachable_parts(first)
        # The owner is the first to make an update that every worker makes.
        await workers[1].registration.update(metadata={"shards:loaded": "12", "leader:zone": "a"})
        await until(lambda: "shards:loaded" in first._listed.metadata)
        assert not workers[0]._has_unreachable_parts(first)
