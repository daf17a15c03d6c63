"""coordctl run: a server whose port is registered while it is open."""

from __future__ import annotations

import json
import logging
import os
import signal
import socket
import sys
import urllib.request
from inspect import signature
from pathlib import Path

import pytest

from coordinator.cli import coordctl
from coordinator.cli.domains.run_reports import STARTING, Reports
from coordinator.cli.domains.service import probe_of
from coordinator.cli.errors import CommandError
from coordinator_sdk import Client as AsyncClient
from coordinator_sdk.probes import Grpc, Http, Https, Tcp
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from coordinator_sdk.web import ServedPort, coordinated
from coordinator_sdk.web._run_channel import SOCKET_VARIABLE
from tests.support.ctl import Ctl
from tests.support.waiting import block_until, until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

SERVE = """
import http.server, os, signal, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
signal.signal(signal.SIGINT, lambda *_: sys.exit(8))
print("serves", os.environ["COORD_SERVICE"], flush=True)
address = ("127.0.0.1", int(sys.argv[1]))
server = http.server.HTTPServer(address, http.server.SimpleHTTPRequestHandler)
server.serve_forever()
"""


def test_a_server_is_drained_before_it_gets_the_signal(
    ctl: Ctl, server: CoordinatorProcess
) -> None:
    """Its port is registered, and still open when the instance has been drained; a second SIGTERM
    changes nothing, Ctrl-C ends it at once, and coordctl returns its exit code."""
    port = str(free_port())
    serve = ("--", sys.executable, "-c", SERVE, port)
    with Client(server.url) as client:

        def statuses() -> list[str]:
            return [shown.status for shown in client.services.discover("web", statuses=["*"])]

        flags = ("--port", port, "--tag", "blue")
        running = ctl.start("run", "web", *flags, "--drain", "1m", *serve)
        block_until("its registration", lambda: statuses() == ["passing"])
        assert client.services.discover("web")[0].tags == ["blue"]
        running.send(signal.SIGTERM)
        block_until("its draining", lambda: statuses() == ["draining"])
        running.send(signal.SIGTERM)
        assert urllib.request.urlopen(f"http://127.0.0.1:{port}/").status == 200
        assert running.interrupt() == 8
        assert running.stdout == "serves web\n"
        assert statuses() == []

        running = ctl.start("run", "web", *flags, "--drain", "10ms", *serve)
        block_until("its registration", statuses)
        assert running.interrupt(signal.SIGTERM) == 7
        assert statuses() == []


def test_a_failing_check_command_makes_the_instance_critical(
    ctl: Ctl, server: CoordinatorProcess, tmp_path: Path
) -> None:
    """While the `--check` command fails, the instance is critical, with its output as the
    reason."""
    sick, port = tmp_path / "sick", str(free_port())
    command = f"test ! -e {sick} || {{ echo looks bad; echo no disk; exit 4; }}"
    check = ("--check", command, "--every", "2s", "--failures", "1")
    serve = ("--", sys.executable, "-c", SERVE, port)
    with Client(server.url) as client:

        def until_status(service: str, status: str, reason: str) -> None:
            for shown in client.services.watch(service, statuses=["*"]):
                if [(one.status, one.status_reason) for one in shown] == [(status, reason)]:
                    return

        running = ctl.start("run", "checked", "--port", port, *check, *serve)
        until_status("checked", "passing", "")
        sick.touch()
        until_status("checked", "critical", "ExitStatus: 4, no disk")
        assert running.interrupt() == 8
        ctl.start("service", "register", "sick", "127.0.0.1:80", *check)
        until_status("sick", "critical", "ExitStatus: 4, no disk")


@pytest.mark.parametrize(
    ("text", "probe"),
    [
        ("http:/healthz", Http("/healthz", every=7)),
        ("http", Http("/", every=7)),
        ("https:/up", Https("/up", every=7)),
        ("tcp", Tcp(every=7)),
        ("grpc:shop.Orders", Grpc("shop.Orders", every=7)),
        ("ping", None),
    ],
)
def test_the_probe_flag_is_parsed(text: str, probe: object) -> None:
    """`--probe` takes a protocol and a target, and rejects anything else."""
    words = ["service", "register", "web", "[::1]:80", "--probe", text, "--every", "7s"]
    flags = coordctl.build_parser().parse_args(words)
    if probe is None:
        with pytest.raises(CommandError, match="invalid probe 'ping'; expected http:/healthz"):
            probe_of(flags)
    else:
        assert probe_of(flags) == probe


def test_the_options_of_a_probe_are_parsed() -> None:
    """Each flag reaches the probe, and is refused with a probe that it does not apply to."""
    words = ["service", "register", "web", "[::1]:80", "--probe-header", "X-Key=a=b"]
    words += ["--probe-insecure", "--probe-server-name", "web", "--successes", "4", "--probe"]
    parse = coordctl.build_parser().parse_args
    probe = Https(every=5, successes=4, headers={"X-Key": "a=b"}, verify=False, server_name="web")
    assert probe_of(parse([*words, "https"])) == probe
    for kind in ("http", "tcp"):
        with pytest.raises(CommandError, match="https --probe"):
            probe_of(parse([*words, kind]))


APPLICATION = """
import asyncio, os, sys
from coordinator_sdk.web import coordinated

port, folder = int(sys.argv[1]), sys.argv[2]
os.environ["COORDINATOR_ENDPOINTS"] = sys.argv[3]

async def until(name):
    while not os.path.exists(f"{folder}/{name}"):
        await asyncio.sleep(0.01)

async def migrate():
    await until("migrated")

async def main():
    await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", port)
    await until("loaded")
    check = lambda: not os.path.exists(f"{folder}/sick")
    described = dict(zone="eu-1", version="1", tags=["app"], weight=3, instance="mine")
    async with coordinated(
        service="app", port=port, once=[migrate], check=check, every=0.2, failures=1, **described
    )():
        await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.slow
def test_the_arguments_of_a_coordinated_application_apply(
    ctl: Ctl, server: CoordinatorProcess, tmp_path: Path
) -> None:
    """Its startup, check and description count, although its port opened first, as under gunicorn;
    flags take precedence."""
    port = str(free_port())
    flags = ("--port", port, "--tag", "flag", "--service-version", "2", "--instance", "given")
    command = (sys.executable, "-c", APPLICATION, port, str(tmp_path), server.url)
    running = ctl.start("run", "app", *flags, "--", *command)
    with Client(server.url) as client:

        def until_shown(*wanted: str) -> None:
            for shown in client.services.watch("app", statuses=["*"]):
                if [(one.zone, one.status, one.status_reason) for one in shown] == [wanted]:
                    return

        until_shown("", "passing", "")
        (tmp_path / "loaded").touch()
        until_shown("eu-1", "critical", "the application is starting")
        (tmp_path / "migrated").touch()
        until_shown("eu-1", "passing", "")
        (tmp_path / "sick").touch()
        until_shown("eu-1", "critical", "it returned False")
        (tmp_path / "sick").unlink()
        until_shown("eu-1", "passing", "")
        (one,) = client.services.discover("app", statuses=["*"])
    assert (one.instance, one.tags, one.version, one.weight) == ("given", ["flag", "app"], "2", 3)
    running.interrupt()


IDENTIFIED = """
import asyncio, json, sys
from coordinator_sdk import Client
from coordinator_sdk.web import coordinated

port, url, arguments = int(sys.argv[1]), sys.argv[2], json.loads(sys.argv[3])

async def main():
    await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", port)
    async with coordinated(service="named", port=port, client=lambda: Client(url), **arguments)():
        await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.parametrize(("name", "value"), [("address", "localhost"), ("instance", "mine")])
def test_an_argument_that_only_a_flag_can_apply_stops_the_application(
    ctl: Ctl, server: CoordinatorProcess, name: str, value: str
) -> None:
    """Callers must not get another address than the application has named; the remedy works."""
    port = str(free_port())
    arguments = json.dumps({name: value, "zone": "eu-1", "ttl": 5})
    command = ("--", sys.executable, "-c", IDENTIFIED, port, server.url, arguments)
    words = ("run", "named", "--port", port, "--drain", "0")
    done = ctl.run(*words, *command)
    assert done.returncode == 128
    assert f"pass --{name} {value} to coordctl run" in done.stderr
    with Client(server.url) as client:
        assert client.services.discover("named", statuses=["*"]) == []
        running = ctl.start(*words, f"--{name}", value, *command)
        block_until("its report", lambda: client.services.discover("named", zone="eu-1"))
    running.interrupt()
    assert "cannot be applied" not in running.stderr
    assert "has the --ttl of coordctl run, 10 s" in running.stderr


@pytest.mark.slow
def test_the_command_is_stopped_when_coordctl_is_killed(
    ctl: Ctl, server: CoordinatorProcess
) -> None:
    """After `kill -9`, no server keeps the port without being listed."""
    port = free_port()
    command = (sys.executable, "-c", SERVE, str(port))
    running = ctl.start("run", "orphan", "--port", str(port), "--", *command)
    with Client(server.url) as client:
        block_until("its registration", lambda: client.services.discover("orphan"))
    running.send(signal.SIGKILL)

    def is_closed() -> bool:
        with socket.socket() as connection:
            return connection.connect_ex(("127.0.0.1", port)) != 0

    block_until("the end of the command", is_closed)


def test_a_registered_command_is_drained_while_it_stops(
    ctl: Ctl, server: CoordinatorProcess
) -> None:
    """While a command of `service register` shuts down, it gets no new traffic."""
    stays = (
        "import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('runs', flush=True)"
    )
    command = (sys.executable, "-c", f"{stays}; signal.pause()")
    running = ctl.start("service", "register", "slow", "127.0.0.1:80", "--", *command)
    running.shows("runs")
    running.send(signal.SIGTERM)
    with Client(server.url) as client:
        for instances in client.services.watch("slow", statuses=["*"]):
            if instances[0].status == "draining":
                break
    assert running.interrupt() != 0


def test_a_server_that_never_listens_is_reported(ctl: Ctl) -> None:
    """A command that exits before its port is open is reported, and its exit code is returned."""
    command = (sys.executable, "-c", "raise SystemExit(3)")
    done = ctl.run("run", "web", "--port", str(free_port()), "--", *command)
    assert done.returncode == 3
    assert "exited before port" in done.stderr


def test_a_server_runs_without_the_cluster_unless_required(ctl: Ctl) -> None:
    """Without a cluster the command runs all the same; with --required it is not started."""
    away = ("--endpoints", f"127.0.0.1:{free_port()}", "--dial-timeout", "100ms")
    command = ("--port", str(free_port()), "--", sys.executable, "-c", "print('runs')")
    done = ctl.run(*away, "run", "web", *command)
    assert (done.returncode, done.stdout) == (0, "runs\n")
    done = ctl.run(*away, "run", "web", "--required", *command)
    assert (done.returncode, done.stdout) == (2, "")


def test_the_drain_time_matches_the_sdks() -> None:
    """A server takes the same time to stop under coordctl as with the SDK."""
    flags = coordctl.build_parser().parse_args(["run", "web", "--port", "80"])
    assert flags.drain == signature(coordinated).parameters["drain"].default


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("web", "--port", "80"), "then -- and the command"),
        (("web", "--", "true"), "needs --port"),
        (("web", "--port", "70000", "--", "true"), "port: must be an integer from 1 to 65535"),
        (("web", "--port", "80", "--drain", "soon", "--", "true"), "'soon' is not a duration"),
    ],
)
def test_wrong_arguments_start_nothing(
    words: tuple[str, ...],
    message: str,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Missing or invalid arguments are reported before the command starts."""
    log = logging.getLogger("coordinator_sdk")
    monkeypatch.setattr(log, "handlers", log.handlers.copy())
    assert coordctl.main(["run", *words]) != 0
    assert message in capsys.readouterr().err


SHOW = 'echo "in $COORDINATOR_NAMESPACE and $COORDCTL_NAMESPACE"'
WITH_CHILD = {
    "run": ("run", "web", "--port", "1"),
    "register": ("service", "register", "web", "10.0.0.5:1"),
    "lock": ("lock", "passed"),
    "elect": ("elect", "passed", "me"),
    "once": ("once", "passed"),
    "consumer": ("consumer", "run", "passed", "passed"),
}


@pytest.mark.parametrize("command", WITH_CHILD)
def test_a_child_gets_the_namespace_of_the_flag(
    server: CoordinatorProcess, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COORDINATOR_NAMESPACE", "one")
    monkeypatch.setenv("COORDCTL_NAMESPACE", "another")
    with Client(server.url, namespace="staging") as client:
        client.topics.publish("passed", "1")
    flags = ["--endpoints", server.url, "--namespace", "staging"]
    flags += [*WITH_CHILD[command], *["--count", "1"] * (command == "consumer")]
    assert coordctl.main([*flags, "--", "sh", "-c", f"{SHOW} > {tmp_path}/shown"]) == 0
    assert (tmp_path / "shown").read_text() == "in staging and staging\n"
    assert (os.environ["COORDINATOR_NAMESPACE"], os.environ["COORDCTL_NAMESPACE"]) == (
        "one",
        "another",
    )


@pytest.mark.parametrize("command", ["run", "register"])
def test_an_application_in_another_namespace_than_its_registration_is_refused(
    ctl: Ctl, server: CoordinatorProcess, command: str
) -> None:
    words = [word.replace("web", "named") for word in WITH_CHILD[command]]
    application = (sys.executable, "-c", IDENTIFIED, str(free_port()), server.url, "{}")
    done = ctl.run(*words, "--", "env", "COORDINATOR_NAMESPACE=staging", *application)
    assert done.returncode == 1
    assert "registers named in 'default', but its client uses 'staging'" in done.stderr


async def test_the_report_of_a_process_that_has_already_failed_counts(
    server: CoordinatorProcess,
) -> None:
    """Its server may keep the port open, and start one failing worker after another."""
    served = ServedPort(AsyncClient(server.url), "web", 1)
    async with Reports(served, "web", {}, lambda: None) as reports:
        with socket.socket(socket.AF_UNIX) as worker:
            worker.connect(reports.environment[SOCKET_VARIABLE])
            worker.sendall(b'{"service": "web", "options": {}}\n')
        await until(lambda: served._failures == {"application": STARTING}, deadline=10)
