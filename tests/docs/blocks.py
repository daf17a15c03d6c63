"""Takes named blocks out of the pages, and runs those that start members from a shell."""

from __future__ import annotations

import fcntl
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest


def blocks(page: Path) -> dict[str, str]:
    """Return a page's blocks that have a file name, and then the examples that it links by name."""
    text = page.read_text(encoding="utf-8")
    printed = re.findall(r"^```\w+ ([\w.]+)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    linked = re.findall(r"\[`([\w.]+)`\]\((\S+/examples/\S+/\1)\)", text)
    return dict(printed) | {name: (page.parent / path).read_text("utf-8") for name, path in linked}


def tls_members(repository: Path) -> str:
    """Return commands that start three members with the TLS guide's certificates and settings."""
    ports = {"a": 14379, "b": 24379, "c": 34379}
    members = ",".join(f"{name}=https://127.0.0.1:{port + 1}" for name, port in ports.items())
    return blocks(repository / "docs/operating/security.md")["tls.sh"] + "".join(
        f".venv/bin/coordinator serve --config-file .data/tls.toml --initial-cluster {members}"
        f" --name {name} --data-dir .data/tls-{name}"
        f" --listen-client-urls https://127.0.0.1:{port}"
        f" --listen-peer-urls https://127.0.0.1:{port + 1} &\n"
        for name, port in ports.items()
    )


def is_taken(port: int) -> bool:
    """Tell whether something listens on a port of this machine."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def need_free(ports: Iterable[int]) -> None:
    """Skip the test if a port that a page prints is in use."""
    for port in ports:
        if is_taken(port):
            pytest.skip(f"port {port} is in use: the page's block can't be run as printed")


@contextmanager
def own_ports(ports: Iterable[int]) -> Iterator[None]:
    """Reserve the ports that a page prints: parallel tests take turns.

    The test skips if another program has one of them.
    """
    ports = sorted(set(ports))  # Pages share some ports; one order of locking avoids deadlocks.
    with ExitStack() as stack:
        for port in ports:
            path = Path(tempfile.gettempdir(), f"coordinator-page-{port}")
            # Another user's run may have left the file, and a lock needs only read access.
            with suppress(FileExistsError):
                path.touch(exist_ok=False)
            fcntl.flock(stack.enter_context(path.open()), fcntl.LOCK_EX)
        need_free(ports)
        yield


@contextmanager
def started(block: str, folder: Path, ports: Iterable[int]) -> Iterator[None]:
    """Run a shell block that starts members in the background, and end them after the body.

    Args:
        ports: Where the members serve clients; each has that for its peers one above.

    What the members print is a note of whatever the body raises.
    """
    ports = [port + step for port in ports for step in (0, 1)]
    with own_ports(ports), _running(block, folder, ports):
        yield


@contextmanager
def _running(block: str, folder: Path, ports: Sequence[int]) -> Iterator[None]:
    (folder / ".venv").mkdir()
    (folder / ".venv/bin").symlink_to(Path(sys.executable).parent)
    log = folder / "log"
    with log.open("wb") as output:
        shell = subprocess.Popen(
            ["bash", "-eu", "-c", f"{block}\nwait"],
            cwd=folder,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    try:
        yield
    except BaseException as error:
        error.add_note(log.read_text())
        raise
    finally:
        os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
        while any(map(is_taken, ports)):
            time.sleep(0.02)
