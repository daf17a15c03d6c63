"""A member's notifications to systemd, and its status while it waits for peers."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator.cli.server.systemd import Systemd, reporting_startup
from coordinator.config import resolve
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.node import Node
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.node.bootstrap.booting import booted, closed
from tests.support.platforms import needs_linux, socket_folder


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    """The socket of a service systemd."""
    with socket_folder() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as one:
        one.bind(f"{folder}/notify")
        one.settimeout(30)
        yield one


@pytest.mark.medium
@pytest.mark.process
def test_a_unit_of_the_type_notify_becomes_ready(listener: socket.socket, tmp_path: Path) -> None:
    """A member sends READY=1 once it serves, watchdog pings if they are wanted, and a notice when
    it stops."""
    variables = {"NOTIFY_SOCKET": listener.getsockname(), "WATCHDOG_USEC": "60000000"}
    printed: list[str] = []
    with CoordinatorProcess(tmp_path / "data", environment=variables) as server:
        while not any("READY=1" in one for one in printed):
            printed.append(listener.recv(4096).decode())
        assert f"STATUS=Serving {server.url}" in printed[-1]
        assert "WATCHDOG=1" in printed
    assert listener.recv(4096).decode().startswith("STOPPING=1\n")


@needs_linux("abstract sockets")
def test_an_abstract_notify_socket_works() -> None:
    """A name that starts with @ is an abstract socket, outside the file system."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as one:
        one.bind(f"\0coordinator-{os.getpid()}")
        Systemd({"NOTIFY_SOCKET": f"@coordinator-{os.getpid()}"}).notify(READY=1, STATUS="a\nb")
        assert one.recv(4096) == b"READY=1\nSTATUS=a b"


@pytest.mark.medium
async def test_a_waiting_member_names_its_missing_peer(
    listener: socket.socket, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch
) -> None:
    """The first of two members names the one that it waits for, and asks systemd for more time."""
    own, other = sorted(f"http://127.0.0.1:{free_port()}" for _ in range(2))
    flags = {
        "name": "a",
        "data-dir": str(tmp_path / "a"),
        "listen-peer-urls": own,
        "initial-cluster": f"a={own},b={other}",
    }
    await closed(await booted(resolve(flags, {})))
    node = Node(resolve(flags, {}), [], RaftEngine())
    systemd = Systemd({"NOTIFY_SOCKET": listener.getsockname()})
    monkeypatch.setattr("coordinator.cli.server.systemd.FIRST_SECONDS", 0.001)
    wanted = f"majority of the members is needed, and there is no link to {other}"
    with caplog.at_level(logging.INFO):
        starting = asyncio.create_task(node.start())
        async with reporting_startup(node, systemd):
            while wanted not in caplog.text:  # noqa: ASYNC110 - the log tells nobody
                await asyncio.sleep(0.001)
    printed = listener.recv(4096)
    starting.cancel()
    await asyncio.gather(starting, return_exceptions=True)
    await node.stop()
    assert b"EXTEND_TIMEOUT_USEC=" in printed


def test_a_missing_notify_socket_is_harmless(tmp_path: Path) -> None:
    """A member runs normally without systemd, or when its socket is gone."""
    Systemd({"NOTIFY_SOCKET": ""}).notify(READY=1)
    Systemd({"NOTIFY_SOCKET": str(tmp_path / "gone")}).notify(READY=1)
    assert Systemd({"WATCHDOG_USEC": "1", "WATCHDOG_PID": "1"}).watchdog_s == 0
