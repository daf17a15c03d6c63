"""Quick checks that imitate the restrictions of Windows. test_windows.py runs under Wine."""

import ast
import asyncio
import os
import re
import selectors
import subprocess
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from coordinator_sdk import Client, ConnectFailed, _green, testing
from coordinator_sdk._blocking import native
from coordinator_sdk._connection import websocket
from coordinator_sdk.cluster import _backup_target
from coordinator_sdk.testing import _embedded
from tests.sdk.server import fake_server

ROOT = Path(__file__).resolve().parents[2]
SDK = ROOT / "sdk/coordinator_sdk"
SCRIPTS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
WINDOWS = SimpleNamespace(platform="win32")
ADVICE = "WSL or a container"

POSIX_ONLY = re.compile(
    r"""(fcntl|grp|pty|pwd|resource|termios|tty)(\.\w+)?
    |os\.(O_(CLOEXEC|DIRECTORY|NOFOLLOW|NONBLOCK)|fchmod|f?chown|fdatasync|fork|gete?[gu]id|killpg
        |memfd_create|pread|pwrite|register_at_fork|set_blocking|setsid|statvfs|sysconf|uname)
    |signal\.(SIG(?!INT|TERM|_)\w+|alarm|pthread_\w+|setitimer)
    |socket\.(AF_UNIX|MSG_DONTWAIT|SO_REUSEPORT|SOCK_NONBLOCK|TCP_USER_TIMEOUT)
    |asyncio\.\w+_unix_\w+
    |select\.e?poll|time\.(clock_gettime|CLOCK_\w+)|tempfile\.NamedTemporaryFile
    |\w*\.add_(reader|writer|signal_handler)""",
    re.VERBOSE,
)
"""Common names that Windows lacks, or that do not work there as they do elsewhere."""
NOT_REACHED_ON_WINDOWS = {
    "_blocking/unconnected.py": {"os.register_at_fork"},
    "_connection/process.py": {"os.register_at_fork", "os.sysconf"},
    "_workers/sigterm.py": {
        "loop.add_reader",
        "os.register_at_fork",
        "signal.pthread_kill",
        "signal.pthread_sigmask",
    },
    "cluster/_backup_target.py": {"os.O_NONBLOCK", "os.set_blocking"},
    "testing/__init__.py": {"signal.SIGSTOP", "signal.SIGCONT"},
    "web/_run_channel.py": {"asyncio.open_unix_connection"},
}


def unportable_uses(node: ast.AST) -> list[str]:
    """Return the POSIX-only names in a node, or its use of the locale's encoding."""
    match node:
        case ast.Call(ast.Attribute(attr="read_text" | "write_text")):
            has_encoding = any(keyword.arg == "encoding" for keyword in node.keywords)
            return [] if has_encoding else [ast.unparse(node)]
        case ast.Attribute(value, attribute):
            names = [f"{getattr(value, 'id', '')}.{attribute}"]
        case ast.Import(aliases):
            names = [alias.name for alias in aliases]
        case ast.ImportFrom(module, aliases):
            names = [f"{module}.{alias.name}" for alias in aliases]
        case _:
            return []
    return list(filter(POSIX_ONLY.fullmatch, names))


@pytest.mark.medium
def test_the_sdk_avoids_what_windows_lacks() -> None:
    """The SDK uses POSIX-only names only in the listed places, which Windows does not reach."""
    found: dict[str, set[str]] = {}
    for file in SDK.rglob("*.py"):
        for node in ast.walk(ast.parse(file.read_bytes())):
            for use in unportable_uses(node):
                found.setdefault(file.relative_to(SDK).as_posix(), set()).add(use)
    assert found == NOT_REACHED_ON_WINDOWS


def test_a_backup_opens_no_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A backup is saved without POSIX-only flags, and without opening its folder."""
    real_open = os.open

    def open_file(path: str, *arguments: int) -> int:
        assert not os.path.isdir(path)
        return real_open(path, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "win32")
        patch.setattr(os, "open", open_file)
        patch.delattr(os, "O_CLOEXEC")
        with _backup_target.opened(tmp_path / "b.db", lambda: False) as file:
            file.write(b"backup")
    assert (tmp_path / "b.db").read_bytes() == b"backup"


async def test_a_socket_is_not_treated_as_a_file(monkeypatch: pytest.MonkeyPatch) -> None:
    """An abandoned connection ends without `os.dup2`, which would replace an unrelated file."""
    monkeypatch.setattr(websocket, "sys", WINDOWS, raising=False)
    monkeypatch.setattr(websocket, "os", SimpleNamespace(urandom=os.urandom))
    async with fake_server() as server, Client(server.url) as client:
        socket = client._connection._socket
        assert socket is not None
        socket.sever()
        await asyncio.wait([socket.lost])


def test_a_refusal_wakes_the_loop_under_gevent(monkeypatch: pytest.MonkeyPatch) -> None:
    """The loop notices a failed connection, which Windows reports only in select's third list."""
    modules = SimpleNamespace(select=lambda readers, writers, errors, timeout: ([], [], errors))
    monkeypatch.setattr(_green, "original", lambda module, name: getattr(modules, name))
    with native._native_selector() as selector:
        key = selector.register(1, selectors.EVENT_WRITE)
        assert selector.select(0) == [(key, selectors.EVENT_WRITE)]


def test_the_test_servers_say_what_they_need(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The test servers do not advise installing a server that cannot run."""
    monkeypatch.setattr(_embedded, "sys", WINDOWS, raising=False)
    monkeypatch.setattr(testing, "_is_server_importable", lambda: False)
    monkeypatch.setenv("PATH", str(tmp_path))
    for start in (testing.embedded, testing.running):
        with pytest.raises(ConnectFailed, match=ADVICE), start():
            pass


@pytest.mark.process
@pytest.mark.parametrize(
    "start",
    [
        *(f"pkgutil.resolve_name({entry!r})()" for entry in SCRIPTS.values()),
        *(
            f"runpy.run_module({module!r}, run_name='__main__')"
            for module in ("coordinator", "coordinator.cli.coordctl", "coordinator.cli.etcd")
        ),
    ],
)
def test_the_programs_say_what_they_need(start: str) -> None:
    """Each console script and `python -m` form exits with one line of advice."""
    program = f"import pathlib, pkgutil, runpy, sys; sys.platform = 'win32'; {start}"
    done = subprocess.run(
        [sys.executable, "-c", program, "--version"], cwd=ROOT, capture_output=True, text=True
    )
    (line,) = done.stderr.splitlines()
    assert ADVICE in line
    assert done.returncode == 1
