"""The command `coordinator`: what it prints, refuses, and how its process starts and stops."""

from __future__ import annotations

import errno
import gc
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import httpx
import pytest

from coordinator import __version__
from coordinator.cli import serve
from coordinator.cli.serve import build_parser, main
from coordinator.config import resolve, setting_fields
from coordinator.server.http import pages
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.chaos import broken
from tests.support.processes import START_SECONDS

pytestmark = pytest.mark.timeout(120)

ROOT = Path(__file__).resolve().parent.parent.parent


def test_the_version_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    """The version is printed."""
    with pytest.raises(SystemExit) as done:
        main(["--version"])
    assert done.value.code == 0
    assert capsys.readouterr().out == f"coordinator {__version__}\n"


def test_help_shows_first_steps_and_defaults(capsys: pytest.CaptureFixture[str]) -> None:
    """The help shows the first steps, and that of serve every setting with its default."""
    with pytest.raises(SystemExit):
        main(["--help"])
    text = capsys.readouterr().out
    assert "curl -X PUT" in text
    assert "COORDINATOR_DATA_DIR" in text
    with pytest.raises(SystemExit):
        main(["serve", "--help"])
    text = capsys.readouterr().out
    assert [flag for flag in setting_fields() if f"--{flag} " not in text] == []


def test_a_missing_dashboard_is_reported(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The startup line also says that there is no dashboard."""
    node: Any = SimpleNamespace(name="a", member_id=1)
    with caplog.at_level("INFO"):
        for folder in ("web/dist", "plain"):
            monkeypatch.setattr(pages, "page_folder", partial(Path, folder))
            serve._announce(resolve({}, {}), node)
    assert ["no dashboard: the page at /" in line for line in caplog.messages] == [False, True]


@pytest.mark.medium
def test_garbage_collections_stay_small_as_the_heap_grows() -> None:
    """As long-lived objects accumulate, each collection scans a small part, so pauses stay
    short."""
    former, looked_at = gc.get_threshold(), []

    def note(phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            generations = range(info["generation"] + 1)
            looked_at.append(sum(len(gc.get_objects(generation)) for generation in generations))

    serve._tune_collector()
    gc.callbacks.append(note)
    try:
        kept = [[number] for number in range(300_000)]
    finally:
        gc.callbacks.remove(note)
        gc.set_threshold(*former)
    assert len(kept) / 300 < max(looked_at) < len(kept) / 75


def test_abbreviated_flags_are_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    """Flags must be spelled out; an unknown one is rejected."""
    for wrong in (["serve", "--data", "x"], ["serve", "--nothing"], ["fly"], []):
        with pytest.raises(SystemExit) as done:
            build_parser().parse_args(wrong)
        assert done.value.code == 2
    capsys.readouterr()


@pytest.mark.medium
def test_config_show(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Every setting is shown, with its origin if asked for."""
    monkeypatch.setenv("COORDINATOR_MAX_TXN_OPS", "64")
    assert main(["config", "show", "--origin", "--name", "m1", "--insecure-open"]) == 0
    lines = {line.split()[0]: line for line in capsys.readouterr().out.splitlines()}
    assert set(lines) == set(setting_fields())
    assert re.fullmatch(r"name +m1  # flag", lines["name"])
    assert lines["insecure-open"].endswith("true  # flag")
    assert lines["max-txn-ops"].endswith("64  # environment COORDINATOR_MAX_TXN_OPS")
    assert lines["data-dir"].endswith("m1.coordinator  # default")
    assert main(["config", "show"]) == 0
    assert "#" not in capsys.readouterr().out


def test_all_problems_are_printed(capsys: pytest.CaptureFixture[str]) -> None:
    """All invalid settings are reported, one per line, and the exit status is 2."""
    status = main(
        ["serve", "--listen-client-urls", "http://0.0.0.0:2379", "--election-timeout", "1"]
    )
    assert status == 2
    lines = capsys.readouterr().err.splitlines()
    assert len(lines) == 2
    assert all(line.startswith("coordinator: --") for line in lines)


@pytest.mark.parametrize("flag", ["listen-client-urls", "listen-peer-urls"])
def test_an_open_member_logs_a_warning_before_it_listens(
    flag: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The start is interrupted, so that the test never opens such a port."""
    monkeypatch.setattr(serve, "signal", Mock())
    monkeypatch.setattr(serve, "log_lines", Mock())
    monkeypatch.setattr(serve, "fit_connections", Mock(side_effect=InterruptedError))
    url = "http://192.0.2.1:1"
    with pytest.raises(InterruptedError):
        serve.serve(resolve({flag: url, "insecure-open": "true"}, {}))
    assert any("--insecure-open" in text and url in text for text in caplog.messages)


def test_migrate_needs_a_data_directory(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """migrate needs a directory, and leaves one without a member's data untouched."""
    assert main(["migrate", "--data-dir", str(tmp_path / "none")]) == 2
    assert "no such directory" in capsys.readouterr().err
    folder = tmp_path / "data"
    folder.mkdir(mode=0o700)
    for _ in range(2):
        assert main(["migrate", "--data-dir", str(folder)]) == 0
        assert "nothing to migrate" in capsys.readouterr().out
    assert not list(folder.glob("*.db"))


# ---------------------------------------------------------------- real processes

process = pytest.mark.process


class Served:
    """A process of the server."""

    def __init__(self, folder: Path, port: int, *flags: str) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.process = subprocess.Popen(
            [
                *(sys.executable, "-m", "coordinator", "serve"),
                *("--data-dir", str(folder), "--listen-client-urls", self.url, *flags),
            ],
            stderr=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            env={**os.environ, "PYTHONPATH": f"{ROOT / 'sdk'}:{ROOT}"},
        )
        self.lines: list[str] = []

    def line(self, pattern: str) -> str:
        """Wait for a line of the log."""
        assert self.process.stderr is not None
        while True:
            line = self.process.stderr.readline()
            assert line, (self.process.poll(), self.lines)
            self.lines.append(line)
            if re.search(pattern, line):
                return line

    def get(self, path: str) -> bytes:
        """Ask it something."""
        with urllib.request.urlopen(self.url + path, timeout=10) as answer:
            body: bytes = answer.read()
            return body

    def rest(self) -> str:
        """Wait for its end; give what else it said."""
        _, text = self.process.communicate(timeout=30)
        return text


@contextmanager
def served(folder: Path, port: int, *flags: str) -> Iterator[Served]:
    """Run a server."""
    process = Served(folder, port, *flags)
    try:
        yield process
    finally:
        process.process.kill()
        process.process.communicate()


@process
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.slow
def test_serve_prints_one_line_and_stops_cleanly(tmp_path: Path, number: signal.Signals) -> None:
    """serve prints its address in one line, and exits with status 0 when asked to stop."""
    # The port for peers that nobody chose may be taken, which would be a line more.
    peers = ("--listen-peer-urls", "http://127.0.0.1:0")
    with served(tmp_path / "data", free_port(), *peers) as one:
        line = one.line("serving http")
        assert one.url in line
        assert str(tmp_path / "data") in line
        assert "ready in" in line
        assert one.get("/health") == b'{"health":"true"}'
        one.process.send_signal(number)
        assert "stopped" in one.rest()
        assert one.process.returncode == 0
        assert len(one.lines) == 1


@process
@pytest.mark.slow
def test_data_survives_a_kill_and_a_migration(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Written data is still there after a kill, a migration and a restart."""
    port = free_port()
    with served(tmp_path / "data", port) as one:
        one.line("serving http")
        request = urllib.request.Request(f"{one.url}/v1/kv/a", b"1", method="PUT")
        urllib.request.urlopen(request, timeout=10).close()
        assert main(["migrate", "--data-dir", str(tmp_path / "data")]) == 1
        assert "in use" in capsys.readouterr().err
        one.process.kill()
        one.process.wait()
    assert main(["migrate", "--data-dir", str(tmp_path / "data")]) == 0
    assert __version__ in capsys.readouterr().out
    with served(tmp_path / "data", port) as again:
        again.line("serving http")
        assert again.get("/v1/kv/a?raw=true") == b"1"


@process
@pytest.mark.medium
def test_a_failed_sync_ends_the_process(tmp_path: Path) -> None:
    """The write fails, and the member exits with status 1, so that its supervisor notices."""
    mark = tmp_path / "broken"
    member = CoordinatorProcess(tmp_path / "data", environment={broken.VARIABLE: str(mark)})
    member.command = [sys.executable, "-m", broken.__name__, "serve"]
    try:
        member.start(START_SECONDS)
        mark.touch()
        with pytest.raises(httpx.HTTPError):
            httpx.put(f"{member.url}/v1/kv/a", content="1", trust_env=False).raise_for_status()
        assert member.wait_until_ended(START_SECONDS) == 1
        assert os.strerror(errno.EIO) in member.output()
    finally:
        member.kill()


@process
@pytest.mark.slow
def test_a_port_in_use_is_reported(tmp_path: Path) -> None:
    """A port in use is reported in one line that says what to do; the data is not touched."""
    with closing(socket.socket()) as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with served(tmp_path / "data", port) as one:
            text = one.rest()
        assert one.process.returncode == 1
        (line,) = text.splitlines()
        assert f"cannot listen on http://127.0.0.1:{port}" in line
        assert "--listen-client-urls" in line
        assert not (tmp_path / "data").exists()


@process
@pytest.mark.slow
def test_a_data_directory_in_use_is_rejected(tmp_path: Path) -> None:
    """A second process on a data directory is refused in one line."""
    with served(tmp_path / "data", free_port()) as one:
        one.line("serving http")
        with served(tmp_path / "data", free_port()) as second:
            text = second.rest()
        assert second.process.returncode == 1
        assert len(text.splitlines()) == 1
        assert one.get("/livez") == b"ok\n"


@process
@pytest.mark.slow
def test_second_signal_ends_at_once(tmp_path: Path) -> None:
    """A second signal ends the process immediately."""
    with served(tmp_path / "data", free_port()) as one:
        one.line("serving http")
        with closing(socket.create_connection(("127.0.0.1", int(one.url.rsplit(":", 1)[1])))) as c:
            c.sendall(b"GET /v1/watch?key=a HTTP/1.1\r\nhost: localhost\r\n\r\n")
            assert c.recv(100).startswith(b"HTTP/1.1 200")
            os.kill(one.process.pid, signal.SIGSTOP)
            one.process.send_signal(signal.SIGTERM)
            one.process.send_signal(signal.SIGINT)
            os.kill(one.process.pid, signal.SIGCONT)
            one.rest()
        assert one.process.returncode in (128 + signal.SIGTERM, 128 + signal.SIGINT, 0)


@process
@pytest.mark.slow
def test_a_member_listens_on_several_addresses(tmp_path: Path) -> None:
    """A member listens on every address of the list."""
    first, second = free_port(), free_port()
    urls = f"http://127.0.0.1:{first},http://localhost:{second}"
    with served(tmp_path / "data", first, "--listen-client-urls", urls) as one:
        one.line("serving http")
        assert one.get("/livez") == b"ok\n"
        with urllib.request.urlopen(f"http://127.0.0.1:{second}/livez", timeout=10) as answer:
            assert answer.read() == b"ok\n"


LEAN = """
import os, signal, sys
from coordinator.operations import health
from coordinator.api.http.lazy_routes import lazy_endpoints
from coordinator.cli.serve import serve
from coordinator.config import resolve
from coordinator.all_domains import apis

def announce(config, node):
    routers = [health.router, *(router for api in apis() for router in api.routers)]
    endpoints = [endpoint for router in routers for endpoint in lazy_endpoints(router.routes)]
    print(len(endpoints), sum(endpoint.is_described for endpoint in endpoints))
    print(*sys.modules)
    os.kill(os.getpid(), signal.SIGTERM)

urls = {f"listen-{kind}-urls": "http://127.0.0.1:0" for kind in ("client", "peer")}
sys.exit(serve(resolve({"data-dir": sys.argv[1], **urls}, {}), announce))
"""
UNUSED = {"alembic", "mako", "pytest", "httpx", "jose", "cryptography"}
"""What only migrating, testing, TLS or other programs need."""


@pytest.mark.slow
def test_startup_loads_nothing_optional(tmp_path: Path) -> None:
    """A member started on an empty directory has loaded nothing optional, and described no
    route."""
    found = subprocess.run(
        [sys.executable, "-c", LEAN, str(tmp_path / "data")],
        capture_output=True,
        text=True,
        check=True,
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": f"{ROOT / 'sdk'}:{ROOT}"},
    )
    counts, modules = found.stdout.splitlines()
    routes, described = map(int, counts.split())
    assert routes > 100
    assert described == 0
    assert UNUSED & set(modules.split()) == set()


HANGING_UP = """
import importlib, os, signal, sys, tomllib

def hang_up(event, arguments):
    if event == "import" and arguments[0] == "coordinator.config" or event == "socket.bind":
        os.kill(os.getpid(), signal.SIGHUP)

signal.signal(signal.SIGHUP, signal.SIG_DFL)
sys.addaudithook(hang_up)
with open("pyproject.toml", "rb") as file:
    module, name = tomllib.load(file)["project"]["scripts"][sys.argv.pop(1)].split(":")
sys.exit(getattr(importlib.import_module(module), name)())
"""


@process
@pytest.mark.slow
@pytest.mark.parametrize("program", ["coordinator serve", "coordinator-etcd"])
def test_sighup_never_stops_a_member(tmp_path: Path, program: str) -> None:
    """The installed programs survive it while they import, start, serve and stop."""
    url = f"http://127.0.0.1:{free_port()}"
    command = [sys.executable, "-c", HANGING_UP, *program.split(), f"--data-dir={tmp_path}"]
    command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    command += [f"--listen-peer-urls=http://127.0.0.1:{free_port()}"]
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as member:
        try:
            assert member.stderr is not None
            assert any("ready " in line for line in member.stderr)
            member.send_signal(signal.SIGHUP)
            with urllib.request.urlopen(f"{url}/livez", timeout=30) as answer:
                assert answer.status == 200
            member.terminate()
            for _ in member.stderr:
                member.send_signal(signal.SIGHUP)
            assert member.wait() == 0
        finally:
            member.kill()


def test_only_a_new_lone_server_refuses_etcds_member_list(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The variables that `member add` prints do not lead to a separate cluster silently."""
    members, command = "default=http://127.0.0.1:2380", ["serve", f"--data-dir={tmp_path}"]
    monkeypatch.setenv("ETCD_INITIAL_CLUSTER", members)
    monkeypatch.setattr(serve, "serve", Mock(return_value=0))
    assert main(command) == 2
    assert main([*command, f"--initial-cluster={members}"]) == 0
    (tmp_path / "state.db").touch()
    assert main(command) == 0
