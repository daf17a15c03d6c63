"""An application that the SDK stops runs its cleanup, and exits with a status of failure."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from coordinator_sdk import Client
from coordinator_sdk._grants import campaigns
from coordinator_sdk.testing import free_port, running
from coordinator_sdk.web import coordinated
from tests.sdk.stopping.cells import AS_PROCESS_1, end_session
from tests.support.waiting import PATIENCE_SECONDS, block_until, until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

APPLICATION = """
import asyncio, atexit, contextlib
from starlette.applications import Starlette
from coordinator_sdk.web import coordinated

async def returns_at_once():
    pass

orders = coordinated(service="{name}", port={port}, drain={drain}, leader_only=[returns_at_once])

@contextlib.asynccontextmanager
async def lifespan(app):
    print("started")
    atexit.register(print, "exited")
    try:
        async with orders(app):
            yield
    finally:
        await asyncio.sleep(0.01)
        print("cleaned")

app = Starlette(lifespan=lifespan)
"""
UVICORN = "uvicorn app:app --port {port}"
slow = pytest.mark.slow


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with running() as member:
        yield member.url


@pytest.mark.parametrize(
    ("server", "drain", "wrapper"),
    [
        (UVICORN, 0.1, []),
        pytest.param(f"{UVICORN} --loop asyncio", 0, [], marks=slow),
        pytest.param(UVICORN, 0.1, AS_PROCESS_1, marks=slow),
        pytest.param("hypercorn app:app --bind 127.0.0.1:{port} -w 0", 0.1, [], marks=slow),
    ],
)
def test_a_leader_that_returns_at_once_fails_its_server(
    url: str, tmp_path: Path, server: str, drain: float, wrapper: list[str]
) -> None:
    if wrapper and subprocess.run([*wrapper, "true"], check=False).returncode:
        pytest.skip("this user cannot create a PID namespace")
    port = free_port()
    (tmp_path / "app.py").write_text(APPLICATION.format(name=uuid4().hex, port=port, drain=drain))
    done = subprocess.run(
        [*wrapper, sys.executable, "-m", *server.format(port=port).split()],
        cwd=tmp_path,
        env={**os.environ, "COORDINATOR_ENDPOINTS": url},
        capture_output=True,
        text=True,
        timeout=PATIENCE_SECONDS,
        check=False,
    )
    assert (done.returncode, done.stdout.split()) == (1, ["started", "cleaned", "exited"]), (
        done.stderr
    )


@slow
@pytest.mark.parametrize(
    "server", ["hypercorn", "gunicorn -k uvicorn.workers.UvicornWorker", "gunicorn -k asgi"]
)
def test_a_server_with_workers_replaces_the_one_that_has_failed(
    url: str, tmp_path: Path, server: str
) -> None:
    """It must neither keep that worker, nor end with a status that means success."""
    port, log = free_port(), tmp_path / "log"
    (tmp_path / "app.py").write_text(APPLICATION.format(name=uuid4().hex, port=port, drain=0.1))
    command = [sys.executable, "-um", *server.split(), "app:app", "--bind", f"127.0.0.1:{port}"]
    variables = {**os.environ, "COORDINATOR_ENDPOINTS": url, "PYTHONUNBUFFERED": "1"}
    with log.open("w") as output:
        master = subprocess.Popen(
            command, cwd=tmp_path, env=variables, stdout=output, start_new_session=True
        )
    try:
        block_until("a second worker", lambda: log.read_text().count("started") > 1)
    finally:
        end_session(master)
    assert log.read_text().split()[:4] == ["started", "cleaned", "exited", "started"]


async def test_a_leader_that_returns_later_resigns_and_is_restarted(
    url: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    tokens: set[int] = set()
    real_now = campaigns.now
    monkeypatch.setattr(campaigns, "RESTART_SECONDS", 0.001)
    monkeypatch.setattr(campaigns, "now", lambda: real_now() + len(tokens) * 10)

    async def follow_stream(term) -> None:
        tokens.add(term.token)
        if len(tokens) == 3:
            await asyncio.Event().wait()

    app = coordinated(
        service=uuid4().hex, port=1, leader_only=[follow_stream], client=lambda: Client(url)
    )
    async with app():
        await until(lambda: len(tokens) == 3, interval=0.01)
    assert caplog.text.count("will restart") == 2
