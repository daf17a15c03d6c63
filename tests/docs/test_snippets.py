"""The programs on the pages of docs/ run as they are printed.

A fenced block whose info string is ``python NAME.py`` is a file. The files of a page lie in one
folder; a server on a free port is named by ``COORDINATOR_ENDPOINTS``.
"""

import json
import os
import re
import subprocess
import sys
import threading
import urllib.request
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.docs.blocks import blocks
from tests.docs.programs import Background, run
from tests.support.waiting import block_until

DEFAULT_ADDRESS = "127.0.0.1:2379"
EXAMPLES = (
    "/v1/kv//app/x",
    "/v1/kv/%2Fapp/x",
    "/v1/locks/jobs%2Ftickets%2F5",
    "/v1/locks/jobs/tickets/5",
)
"""Paths on the pages that have a name in the place of a parameter."""
AGENT_PATHS = ("/v1/agent/reload",)
"""Paths on the pages that the agent serves, not a member."""

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def environment(server: CoordinatorProcess, repository: Path) -> dict[str, str]:
    path = os.pathsep.join((str(repository / "sdk"), str(repository)))
    return {**os.environ, "COORDINATOR_ENDPOINTS": server.url, "PYTHONPATH": path}


def files_of(page: Path, folder: Path, url: str = f"http://{DEFAULT_ADDRESS}") -> list[str]:
    """Write the files of a page into a folder; gives their names in the page's order.

    Where a program names the address that `make run` serves, it gets ``url`` in its place.
    """
    files = blocks(page)
    for name, text in files.items():
        (folder / name).write_text(text.replace(DEFAULT_ADDRESS, url.removeprefix("http://")))
    return list(files)


def test_a_service_is_called_by_name(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The program gets its answer from the instance that is registered."""

    class Payments(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"100 at {self.path}".encode())

    files_of(repository / "docs/guide/services.md", tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), Payments) as http, Client(server.url) as client:
        threading.Thread(target=http.serve_forever, daemon=True).start()
        port = http.server_address[1]
        with client.services.register("payments", address="127.0.0.1", port=port):
            assert run(tmp_path, environment, "balance.py") == "100 at /v1/balance\n"
        http.shutdown()


def test_a_grpc_channel_survives_the_death_of_an_instance(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The gRPC program is answered by both instances, and then by the one that is left."""
    files_of(repository / "docs/building/services.md", tmp_path)
    first, second = free_port(), free_port()
    with ExitStack() as stack:

        def start(*arguments: str) -> Background:
            return stack.enter_context(Background(tmp_path, environment, *arguments))

        def serve(port: int) -> Background:
            register = ("run", "payments", "--port", str(port), "--drain", "100ms", "--")
            command = (sys.executable, "payments.py", str(port))
            running = start("-m", "coordinator.cli.coordctl", *register, *command)
            stack.callback(running.stop)
            return running

        instance = serve(first)
        serve(second)
        with Client(server.url) as client:
            block_until("both instances", lambda: len(client.services.discover("payments")) == 2)
        program = start("follow_balance.py")
        program.until(f"{first} has 100")
        program.until(f"{second} has 100")
        instance.stop()
        for _ in range(20):
            program.until(f"{second} has 100")


def test_a_program_reads_its_local_copy_without_the_cluster(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """While the cluster does not answer, the program reads from disk what it read live before."""
    files_of(repository / "docs/building/services.md", tmp_path)
    with Client(server.url) as client:
        client.kv.put("config/limit", "5")
        with client.services.register("payments", address="10.0.0.5", ttl=60):
            assert run(tmp_path, environment, "near.py") == "live b'5' ['10.0.0.5']\n"
            server.pause()
            try:
                assert run(tmp_path, environment, "near.py") == "disk b'5' ['10.0.0.5']\n"
            finally:
                server.resume()


def test_a_program_follows_its_configuration(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The program starts with its defaults, and prints each change; its own type checks them."""
    files_of(repository / "docs/extras/config.md", tmp_path)
    with Background(tmp_path, environment, "checkout.py") as program:
        program.until("50 without")
        put = ("-m", "coordinator.cli.coordctl", "config", "put", "checkout")
        document = '{"max_items": 80, "new_flow": true}'
        run(tmp_path, environment, *put, document, "--model", "checkout:Checkout")
        program.until("80 with")


def test_the_program_about_semaphores_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The program about semaphores serves a large request, then a small one."""
    assert files_of(repository / "docs/extras/semaphores.md", tmp_path) == ["semaphore.py"]
    assert run(tmp_path, environment, "semaphore.py").splitlines() == [
        "large holds 4 of 4 permits (4 in use)",
        "small holds 1 of 4 permits (1 in use)",
    ]


def test_the_program_about_shared_locks_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Two readers enter while the writer still has the lock, and see what it wrote."""
    files = files_of(repository / "docs/building/locks.md", tmp_path)
    assert files == ["readers.py", "transfer.py", "handover.py"]
    lines = run(tmp_path, environment, "readers.py").splitlines()
    assert sorted(lines) == ["one reads b'new prices'", "two reads b'new prices'"]


def test_the_program_about_deadlocks_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Of two transfers that lock in opposite order one completes, and the other learns why it
    cannot."""
    assert "transfer.py" in files_of(repository / "docs/building/locks.md", tmp_path)
    done, refused = run(tmp_path, environment, "transfer.py").splitlines()
    assert done.endswith(": done")
    assert refused.startswith("waiting for lock ")
    assert refused.count(" holds lock ") == 1


def test_the_programs_about_groups_run(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Each of four members gets a rank, and all finish; two processes that share parts have half
    each, and the one that stays gets them all."""
    files = files_of(repository / "docs/extras/groups.md", tmp_path)
    assert files == ["group.py", "shards.py"]
    printed = run(tmp_path, environment, "group.py").splitlines()
    assert sorted(printed) == [f"rank {rank} of 4 is done" for rank in range(4)]
    everything = f"mine: {' '.join(map(str, range(8)))}\n"
    with Background(tmp_path, environment, "shards.py") as first:
        first.until(everything)
        with Background(tmp_path, environment, "shards.py") as second:
            kept, taken = first.until("mine:").split()[1:], list[str]()
            while len(taken) < 4:  # It may get one after the other.
                taken = second.until("mine: ").splitlines()[-1].split()[1:]
            assert sorted(kept + taken) == [str(number) for number in range(8)]
        first.until(everything)


def test_the_program_about_latches_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The waiter continues when all three are warm."""
    assert files_of(repository / "docs/extras/latches.md", tmp_path) == ["latch.py"]
    assert run(tmp_path, environment, "latch.py") == "warm: a b c\n"


def test_the_program_about_rate_limits_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """A call takes tokens, and returns those it did not use."""
    assert files_of(repository / "docs/extras/rate-limits.md", tmp_path) == ["budget.py"]
    printed = run(tmp_path, environment, "budget.py")
    assert printed == "used 200 of 1200 tokens\n"


def test_the_program_about_keys_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The program about keys reads the past, compares before it writes, and watches."""
    assert files_of(repository / "docs/building/keys.md", tmp_path) == ["keys.py", "follow.py"]
    assert run(tmp_path, environment, "keys.py").splitlines() == [
        "was b'red' is b'blue'",
        "changed: True",
        "['shop/color', 'shop/open', 'shop/size']",
        "put b'shop/color' b'red'",
    ]


def test_replicas_migrate_once(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Of three replicas of the service that start together one migrates; all three serve with what
    that returned, and so does one that starts later."""
    assert "service.py" in files_of(repository / "docs/extras/jobs.md", tmp_path)
    ports = [free_port() for _ in range(4)]
    with ExitStack() as stack:

        def start(port: int) -> Background:
            arguments = ("-m", "uvicorn", "service:app", "--port", str(port))
            return stack.enter_context(Background(tmp_path, environment, *arguments))

        replicas = [start(port) for port in ports[:3]]
        printed = [replica.until("Uvicorn running") for replica in replicas]
        printed.append(start(ports[3]).until("Uvicorn running"))
        answers = []
        for port in ports:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/schema") as answer:
                answers.append(json.load(answer))
    (migrated,) = re.findall(r"migrated by (\d+)", "".join(printed))
    assert answers == [{"schema": 7, "migrated_by": int(migrated)}] * 4


def test_a_blocking_migration_is_rejected_with_advice(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """A service that passes a synchronous function as its migration does not start, and says what
    to pass instead."""
    files_of(repository / "docs/extras/jobs.md", tmp_path)
    service = tmp_path / "service.py"
    mistaken = service.read_text().replace(", work, ", ", migrate, ")
    assert "migrate, timeout" in mistaken
    service.write_text(mistaken)
    with Background(
        tmp_path, environment, "-m", "uvicorn", "service:app", "--port", "0"
    ) as replica:
        printed = replica.until("startup failed")
    assert "pass `lambda: asyncio.to_thread(migrate)`" in printed


def test_every_route_on_the_pages_exists(server: CoordinatorProcess, repository: Path) -> None:
    """Every route that a page names exists, with that method."""
    with urllib.request.urlopen(f"{server.url}/openapi.json") as answer:
        paths = json.load(answer)["paths"]
    unknown = [
        f"{page.name}: {method} {path}"
        for page in repository.glob("docs/**/*.md")
        for method, path in re.findall(r"`(GET|PUT|POST|DELETE) (/v1/[^`?]+)", page.read_text())
        if method.lower() not in paths.get(path, {}) and path not in EXAMPLES + AGENT_PATHS
    ]
    assert unknown == []


def test_every_linked_address_of_a_member_is_served(
    server: CoordinatorProcess, repository: Path
) -> None:
    """Every address of a member that a page links to is served."""
    pages = [repository / "README.md", *repository.glob("docs/**/*.md")]
    paths = {
        path
        for page in pages
        for path in re.findall(rf"<http://{DEFAULT_ADDRESS}([^>]*)>", page.read_text())
    }
    assert "/docs" in paths
    for path in sorted(paths - {""}):
        with urllib.request.urlopen(server.url + path) as answer:
            assert answer.status == 200, path


def test_without_a_server_the_error_says_what_to_do(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """With no server, the first programs name the URL they tried and how to start one."""
    url = f"http://127.0.0.1:{free_port()}"
    environment["COORDINATOR_ENDPOINTS"] = url
    files_of(repository / "README.md", tmp_path)
    files_of(repository / "docs/getting-started.md", tmp_path)
    for name in ("quickstart.py", "order.py"):
        done = subprocess.run(
            [sys.executable, name], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        assert done.returncode != 0
        last = done.stderr.strip().splitlines()[-1]
        assert "ConnectFailed" in last
        assert url in last
        assert "make run" in last


def test_the_first_program_of_the_concepts_runs(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """It reads the key that it has written."""
    files_of(repository / "docs/concepts.md", tmp_path)
    assert run(tmp_path, environment, "hello.py") == "b'hello'\n"


def test_the_subscriber_resumes_after_a_crash(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """Its next run begins with the message that was published while it was down."""
    files_of(repository / "docs/guide/topics.md", tmp_path)
    with Client(server.url) as client, client.kv.watch("audit/checkpoint") as saves:
        client.topics.publish("payments.received", "first")
        with Background(tmp_path, environment, "audit.py") as program:
            program.until("first")
            next(saves)  # It saves once the subscription is open, and then after the message.
            next(saves)
        client.topics.publish("payments.received", "second")
        with Background(tmp_path, environment, "audit.py") as program:
            assert program.until("second") == "second\n"


def test_a_synchronous_route_writes_under_its_lock(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The dependency holds the lock while the route runs."""
    files_of(repository / "docs/building/web-frameworks.md", tmp_path)
    port = free_port()
    arguments = ("-m", "uvicorn", "restock:app", "--port", str(port))
    with Background(tmp_path, environment, *arguments) as service, Client(server.url) as client:
        service.until("Uvicorn running")
        urllib.request.urlopen(f"http://127.0.0.1:{port}/restock", data=b"").close()
        stock = client.kv.get("stock/7")
        assert stock is not None
        assert stock.value == b"10"


def test_the_cron_job_runs_once(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The cron job works on its first start and not on its second."""
    names = files_of(repository / "docs/extras/jobs.md", tmp_path)
    assert names == ["service.py", "nightly.py"]
    working, written = run(tmp_path, environment, "nightly.py").splitlines()
    assert working == "writing the report"
    assert run(tmp_path, environment, "nightly.py").splitlines() == [written]


def test_a_waiting_host_takes_over_the_cron_job(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The day's run is not lost if its host is killed after another host has started."""
    files_of(repository / "docs/extras/jobs.md", tmp_path)
    # The server is shared with other tests, so the job needs another name.
    program = (tmp_path / "nightly.py").read_text().replace("nightly-report", "killed-report")
    (tmp_path / "nightly.py").write_text(program)
    hung = program.replace("return socket.gethostname()", "__import__('signal').pause()")
    assert hung != program
    (tmp_path / "hung.py").write_text(hung)
    with Background(tmp_path, environment, "-u", "hung.py") as first:
        first.until("writing the report")
        with Background(tmp_path, environment, "-u", "nightly.py") as second:
            first.kill()
            assert "writing the report" in second.until("report written by")


def test_the_schedule_runs(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The scheduled program waits, and writes its report when it is asked to run now."""
    files_of(repository / "docs/extras/schedules.md", tmp_path)
    with Background(tmp_path, environment, "scheduled.py") as program:
        program.until("ready")
        with Client(server.url) as client:
            planned = client.schedules.run("nightly-report")
            program.until("written: report of ")
            last = client.kv.get("reports/last")
            assert last is not None
            there = planned.astimezone(ZoneInfo("Europe/Berlin"))
            assert last.value.decode() == f"report of {there:%Y-%m-%d}"


def test_the_service_drains_on_sigterm(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The draining service drains and deregisters on SIGTERM, and exits cleanly."""
    assert "drain.py" in files_of(repository / "docs/building/services.md", tmp_path)
    with Background(tmp_path, environment, "drain.py") as service:
        service.until("registered")
        assert service.stop() == "draining\nderegistered\n"
        assert service.status == 0


def test_a_leadership_is_handed_over(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The leader that is asked to leave resigns, and the waiting candidate leads."""
    assert "handover.py" in files_of(repository / "docs/building/locks.md", tmp_path)
    assert run(tmp_path, environment, "handover.py").splitlines() == [
        "first leaves: deploy",
        "second leads",
    ]


def test_a_deposed_leader_campaigns_again(
    server: CoordinatorProcess, repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The program about elections leads again after its session has ended."""
    files_of(repository / "docs/guide/elections.md", tmp_path)
    script = tmp_path / "scheduler.py"  # Other tests use the page's name on the same server.
    script.write_text(script.read_text().replace('"scheduler"', '"deposed"'))
    with Background(tmp_path, environment, script.name) as program, Client(server.url) as client:
        program.until("leading")
        leader = client.elections.get("deposed").leader
        assert leader is not None
        assert leader.value == b"host-7"
        client.sessions.end(leader.session)
        program.until("leading")
        successor = client.elections.get("deposed").leader
        assert successor is not None
        assert successor.token > leader.token


def test_the_watch_resumes_where_it_stopped(
    repository: Path, tmp_path: Path, environment: dict[str, str]
) -> None:
    """The watch resumes where it stopped, the last revision included."""
    assert "follow.py" in files_of(repository / "docs/building/keys.md", tmp_path)
    printed = run(tmp_path, environment, "follow.py")
    assert re.findall(r"b'[\w/]*'", printed) == [
        *("b'config/colour'", "b'red'"),
        *("b'config/colour'", "b'blue'"),
        *("b'config/end'", "b''"),
    ]


def test_getting_started(repository: Path, tmp_path: Path, environment: dict[str, str]) -> None:
    """The service registers itself, takes an order, and the second worker follows the first."""
    names = files_of(repository / "docs/getting-started.md", tmp_path)
    assert names == ["orders.py", "order.py", "console.js", "worker.py"]
    assert "curl.sh" in files_of(repository / "docs/reference/http.md", tmp_path)
    environment["PORT"] = str(port := free_port())
    with (
        Background(tmp_path, environment, "orders.py") as service,
        Background(tmp_path, environment, "worker.py") as first,
    ):
        first.until("holds the lock with token")
        service.until("Uvicorn running")
        with Client(environment["COORDINATOR_ENDPOINTS"]) as client:
            block_until("the service", lambda: client.services.discover("orders"))
        assert run(tmp_path, environment, "order.py") == '{"item":"bread","sequence":1}\n'
        first.until("processed 1 bread")
        with Background(tmp_path, environment, "worker.py") as second:
            second.until("is waiting for the lock")
            first.kill()
            run(tmp_path, environment, "order.py")
            assert "processed 1" not in second.until("processed 2 bread")
        listed = subprocess.check_output(["bash", "-eu", "curl.sh"], cwd=tmp_path, env=environment)
        assert [one["port"] for one in json.loads(listed)["instances"]] == [port]
        page = (repository / "docs/getting-started.md").read_text(encoding="utf-8")
        printed = [
            run(tmp_path, environment, "-m", "coordinator.cli.coordctl", *command.split())
            for command in re.findall(r"^\$ coordctl (.+)$", page, re.MULTILINE)
        ]
        expected = (str(port), "session expired", "orders/position\n2", "bread")
        assert all(part in text for part, text in zip(expected, printed, strict=True)), printed
        assert "Finished" in service.stop()
