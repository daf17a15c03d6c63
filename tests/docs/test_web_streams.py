"""The manual's chat rooms and its event stream run as they are printed, on real web servers."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import ClientConnection, connect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(180), pytest.mark.process, pytest.mark.slow]


@contextmanager
def serving(program: str, command: str, folder: Path, url: str) -> Iterator[str]:
    """Run a web server for ``program:app`` on an inherited socket, and yield its address."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        (folder / "program.py").write_text(program.replace("8002", str(port)))
        with subprocess.Popen(
            [sys.executable, "-m", *command.format(listener.fileno()).split(), "program:app"],
            cwd=folder,
            env={**os.environ, "COORDINATOR_ENDPOINTS": url},
            pass_fds=[listener.fileno()],
        ) as process:
            try:
                yield f"127.0.0.1:{port}"
            finally:
                process.terminate()


def test_chat_rooms(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """Users hear only the rooms that they are in, and leave no subscription behind."""

    def send(user: ClientConnection, do: str, room: str, text: str = "") -> None:
        user.send(json.dumps({"do": do, "room": room, "text": text}))

    def heard(user: ClientConnection) -> str:
        return json.loads(user.recv())["text"]

    program = blocks(repository / "docs/building/browser.md")["chat.py"]
    with (
        serving(program, "uvicorn --fd {}", tmp_path, server.url) as address,
        Client(server.url) as client,
    ):
        url = f"ws://{address}/chat"
        with connect(url, open_timeout=None) as first, connect(url) as second:
            send(first, "join", "tea")
            send(first, "say", "tea", "alone")
            assert heard(first) == "alone"
            send(second, "join", "tea")
            send(second, "say", "tea", "together")
            assert heard(first) == heard(second) == "together"
            send(first, "leave", "tea")
            send(first, "say", "tea", "goodbye")
            send(first, "join", "coffee")
            send(first, "say", "coffee", "elsewhere")
            assert (heard(first), heard(second)) == ("elsewhere", "goodbye")
            send(first, "join", ">")
            with pytest.raises(ConnectionClosed):
                first.recv()
        for _ in range(10):  # These users leave before their commands have been handled.
            with connect(url, close_timeout=0) as hasty:
                send(hasty, "join", "tea")
                for _ in range(10):
                    send(hasty, "say", "tea", "bye")
        block_until("no subscribers", lambda: not client.topics.subscribers("rooms.tea"))
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize(
    "browsers", [8, pytest.param(100, marks=[pytest.mark.nightly, pytest.mark.variant])]
)
def test_closed_event_streams_free_their_threads(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, browsers: int
) -> None:
    """Four threads serve any number of browsers that come and go on a quiet topic."""
    program = blocks(repository / "docs/building/web-frameworks.md")["news.py"]
    with (
        serving(program, "gunicorn --threads 4 -b fd://{}", tmp_path, server.url) as address,
        httpx.Client(base_url=f"http://{address}", timeout=60) as http,
        Client(server.url) as client,
    ):
        for _ in range(browsers):
            with http.stream("GET", "/news") as response:
                assert next(response.iter_lines()) == "retry: 1000"
        seen = client.topics.publish("news", "seen").sequence
        client.topics.publish("news", "two\nlines")
        with http.stream("GET", "/news", headers={"Last-Event-ID": str(seen)}) as response:
            lines = (line for line in response.iter_lines() if line.startswith(("id", "data")))
            assert [next(lines), next(lines)] == [f"id: {seen + 1}", r'data: "two\nlines"']
        block_until("no subscribers", lambda: not client.topics.subscribers("news"))
