"""The examples of 'Other languages' run as printed, and survive what the page says."""

import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.support.nodejs import install_client, node
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]
Script = Callable[..., "subprocess.Popen[str]"]
WORK = ("bash", "-c", "echo $FENCING_TOKEN; sleep 100; echo finished")
"""Its child keeps the output open, so the end of the output proves that both were stopped."""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[CoordinatorProcess]:
    """A member that the test may kill."""
    with CoordinatorProcess(tmp_path / "member") as member:
        yield member


@pytest.fixture
def page(server: CoordinatorProcess, repository: Path, tmp_path: Path) -> Path:
    """A folder with the files of the page, which use the test's member."""
    for name, text in blocks(repository / "docs/building/browser.md").items():
        (tmp_path / name).write_text(text.replace("http://127.0.0.1:2379", server.url))
    return tmp_path


@pytest.fixture
def script(page: Path) -> Iterator[Script]:
    """Start a script of the page."""
    if not (shutil.which("curl") and shutil.which("jq")):
        pytest.skip("curl or jq is not installed")
    started: list[subprocess.Popen[str]] = []

    def start(*arguments: str) -> "subprocess.Popen[str]":
        process = subprocess.Popen(
            ["bash", *arguments],
            cwd=page,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        started.append(process)
        return process

    yield start
    for process in started:
        with process, suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)


def line(process: "subprocess.Popen[str]") -> str:
    """Read the next line of a script's output."""
    assert process.stdout is not None
    return process.stdout.readline().strip()


def test_the_instance_is_registered_again(server: CoordinatorProcess, script: Script) -> None:
    """It returns after its session has ended, and leaves with the script."""
    with Client(server.url) as client:
        loop = script("register.sh")
        (first,) = block_until("the instance", lambda: client.services.discover("orders"))
        client.sessions.end(first.session)
        block_until("its return", lambda: client.services.discover("orders"))
        loop.terminate()
        loop.wait()
        assert client.services.discover("orders") == []


def test_work_runs_only_under_the_lock(server: CoordinatorProcess, script: Script) -> None:
    """The second script waits; a forced release kills the work of the first."""
    with Client(server.url) as client:
        first = script("lock.sh", "backup", *WORK)
        assert int(line(first)) == client.locks.get("backup").holders[0].token
        second = script("lock.sh", "backup", "bash", "-c", "exit 3")
        block_until("the waiter", lambda: client.locks.get("backup").waiting)
        client.locks.force_release("backup", reason="stuck")
        assert (first.communicate()[0], first.returncode) == ("", 75)
        assert second.wait() == 3
        assert client.locks.get("backup").holder is None


def test_a_stopped_command_does_not_keep_the_lock(script: Script) -> None:
    """A job is stopped when it reads the terminal."""
    assert script("lock.sh", "deploy", "sh", "-c", "kill -STOP $$").wait() == 1
    assert script("lock.sh", "deploy", "true").wait() == 0


def test_any_name_is_locked_as_it_is(server: CoordinatorProcess, script: Script) -> None:
    """Characters with a meaning in URLs do not select another lock; a bad name fails."""
    name = "a/../b c?d[1-2]#%41"
    assert line(script("lock.sh", name, *WORK))
    with Client(server.url) as client:
        assert [lock.name for lock in client.locks.list()] == [name]
    assert script("lock.sh", "x" * 300, "true").wait() == 1


def test_a_wait_outlasts_a_proxy(server: CoordinatorProcess, page: Path, script: Script) -> None:
    """The script keeps asking, however often a proxy ends its wait or fails a confirmation."""
    wait_timeouts, read_timeouts = iter(range(6)), iter(range(1))

    class Proxy(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            answer = httpx.Response(504)
            timeouts = read_timeouts if self.command == "GET" else wait_timeouts
            if "/locks/" not in self.path or next(timeouts, None) is None:
                url, headers = server.url + self.path, {"content-type": "application/json"}
                answer = httpx.request(
                    self.command, url, content=body, headers=headers, trust_env=False
                )
            self.send_response_only(answer.status_code)
            self.end_headers()
            self.wfile.write(answer.content)

        do_GET = do_POST = do_DELETE = forward

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        path, url = page / "lock.sh", f"http://127.0.0.1:{proxy.server_port}"
        path.write_text(path.read_text().replace(server.url, url))
        status = script("lock.sh", "backup", "true").wait()
        proxy.shutdown()
    assert status == 0


def test_work_stops_without_a_member(server: CoordinatorProcess, script: Script) -> None:
    """A lock that can't be confirmed counts as lost."""
    holder = script("lock.sh", "backup", *WORK)
    assert line(holder)
    server.kill()
    assert (holder.communicate()[0], holder.returncode) == ("", 75)


def test_a_repeated_request_publishes_once(server: CoordinatorProcess, script: Script) -> None:
    """The message's ID makes the second run harmless."""
    assert [script("publish.sh").wait() for _ in range(2)] == [0, 0]
    with Client(server.url) as client:
        (message,) = client.topics.read("builds.finished").messages
    assert message.payload == b"build 1"


def test_the_subscriber_resumes(server: CoordinatorProcess, script: Script) -> None:
    """It prints each message once across a restart of the member."""
    subscriber = script("subscribe.sh")
    with Client(server.url) as client:
        client.topics.publish("builds.finished", "one")
    assert line(subscriber) == "one"
    server.kill()
    server.start()
    with Client(server.url) as client:
        client.topics.publish("builds.finished", "two")
    assert line(subscriber) == "two"


def test_the_typescript_programs(page: Path) -> None:
    """Each prints its result, and exits by itself."""
    install_client(page)
    printed = {
        program.name: subprocess.check_output([node(), program], text=True, timeout=60)
        for program in page.glob("*.mts")
    }
    assert printed.pop("lock.mts").startswith("done with token ")
    assert printed == {
        "register.mts": "10.0.0.5:8080\n",
        "subscribe.mts": "builds.finished build 1\n",
    }
