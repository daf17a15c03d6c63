"""The small programs of examples/, several of each at once, with restarts and kills."""

import contextlib
import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

import httpx
import pytest

from coordinator_sdk import AnswerFailed
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

Start = Callable[..., "subprocess.Popen[bytes]"]


@pytest.fixture
def start(server: CoordinatorProcess, repository: Path) -> Iterator[Start]:
    """Start programs that know where the coordinator is; what still runs at the end is ended."""
    with contextlib.ExitStack() as started:

        def start_one(*command: str, **variables: str) -> "subprocess.Popen[bytes]":
            environment = {**os.environ, "COORDINATOR_ENDPOINTS": server.url, **variables}
            process = subprocess.Popen(
                [sys.executable, "-m", *command], cwd=repository, env=environment
            )
            started.callback(process.wait)
            started.callback(process.kill)
            return process

        yield start_one


def order(port: int) -> int:
    """Order honey; tell the status of the answer, 0 for none."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}/orders/honey", method="POST")
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            assert answer.read() == b'{"item":"honey","to_pay":9}'
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return 0


def test_a_service_is_called_by_name_while_it_is_replaced(
    server: CoordinatorProcess, start: Start
) -> None:
    """No order fails while the two instances of the catalog are stopped and replaced in turn."""

    def serve(name: str) -> "tuple[subprocess.Popen[bytes], int]":
        port = free_port()
        with Client(server.url) as client:
            process = start("uvicorn", f"examples.{name}:app", f"--port={port}", PORT=str(port))
            block_until(
                f"{name} at {port}",
                lambda: any(one.port == port for one in client.services.discover(name)),
            )
        return process, port

    instances = [serve("catalog")[0] for _ in range(2)]
    _, port = serve("orders")
    answers = []
    for instance in instances:
        serve("catalog")
        instance.send_signal(signal.SIGTERM)
        while instance.poll() is None:
            answers.append(order(port))
        answers += [order(port) for _ in range(10)]
    assert len(answers) > 20
    assert set(answers) == {200}


def test_no_planned_time_is_missed_when_workers_are_killed(
    server: CoordinatorProcess, start: Start
) -> None:
    """Three processes have the same schedule. The one that served last is killed, twice; no planned
    time is left out."""
    processes = {one.pid: one for one in (start("examples.counter", EVERY="1s") for _ in range(3))}
    with Client(server.url) as client:

        def served() -> dict[str, int]:
            entries = client.kv.range(prefix="counted/").kvs
            return {one.key.decode()[len("counted/") :]: int(one.value) for one in entries}

        block_until("three workers", lambda: [one.ready for one in client.schedules.list()] == [3])

        def until_served(runs: int) -> None:
            block_until(f"{runs} runs", lambda: len(served()) >= runs)

        for runs in (2, 5):
            until_served(runs)
            newest = max(served().items())
            processes[newest[1]].kill()
        until_served(12)
        times = [datetime.fromisoformat(one) for one in sorted(served())]
    assert {b - a for a, b in zip(times, times[1:], strict=False)} == {timedelta(seconds=1)}


def test_price_requests_are_answered_while_one_process_is_left(
    server: CoordinatorProcess, start: Start
) -> None:
    """Two processes share the requests for prices. One is killed: the other answers them all."""
    processes = [start("examples.quotes") for _ in range(2)]
    with Client(server.url) as client, client.topics.listen("quote.*") as listener:
        served = "coordinator_topic_requests_servers 2"
        block_until("two processes", lambda: served in httpx.get(f"{server.url}/metrics").text)
        assert float(next(listener).payload) > 0
        processes[0].kill()
        processes[0].wait()
        served = "coordinator_topic_requests_servers 1"
        block_until("one process", lambda: served in httpx.get(f"{server.url}/metrics").text)
        assert all(float(client.topics.request("price", "honey").payload) for _ in range(10))
        with pytest.raises(AnswerFailed, match="KeyError: 'milk'"):
            client.topics.request("price", "milk")


def test_no_money_is_lost_between_threads_and_processes(
    server: CoordinatorProcess, start: Start
) -> None:
    """Two processes of eight threads each move money between the same accounts."""
    for process in [start("examples.transfers") for _ in range(2)]:
        assert process.wait(120) == 0
    with Client(server.url) as client:
        balances = [int(one.value) for one in client.kv.range(prefix="accounts/").kvs]
    assert len(balances) == 4
    assert sum(balances) == 400
    assert min(balances) >= 0
