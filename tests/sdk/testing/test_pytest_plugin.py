"""The pytest fixtures, run in separate projects."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded
from tests.docs.blocks import blocks

pytestmark = pytest.mark.medium

pytest_plugins = ["pytester"]

SETTINGS = """
[pytest]
asyncio_mode = auto
asyncio_default_fixture_loop_scope = function
filterwarnings = error
"""


@pytest.fixture(scope="module", autouse=True)
def loaded() -> None:
    """Load all that the fixtures need: what is first imported in a run of `pytester` is dropped at
    its end, and compiled modules can't be loaded twice."""
    with embedded() as server, Client(server.url) as client:
        client.kv.get("a")


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    """An empty project, in which warnings are errors."""
    monkeypatch.delenv("COORDINATOR_ENDPOINTS", raising=False)
    pytester.makefile(".ini", pytest=SETTINGS)
    return pytester


def test_the_project_of_the_page_passes(project: pytest.Pytester, repository: Path) -> None:
    """The tests that the page shows pass in a fresh folder, without a conftest."""
    files = blocks(repository / "docs/building/testing.md")
    del files["pytest.ini"], files["test_shop.py"]  # See test_shared_server.py.
    del files["test_permissions.py"]  # See test_namespace_and_role.py.
    for name, text in files.items():
        (project.path / name).write_text(text)
    project.runpytest_inprocess("-p", "no:cacheprovider").assert_outcomes(passed=7)


def test_a_test_that_does_not_await_the_client_is_told_the_fix(project: pytest.Pytester) -> None:
    project.makepyfile(
        """
        from contextlib import closing

        def test_get(coordinator_client):
            with closing(coordinator_client.kv.get("a")) as stored:
                assert stored.value

        def test_other_failure(coordinator_client):
            assert 1 == 2
        """
    )
    for name, has_hint in (("test_get", True), ("test_other_failure", False)):
        result = project.runpytest_inprocess("-p", "no:cacheprovider", "-k", name)
        result.assert_outcomes(failed=1)
        assert ("use `coordinator_sync_client`" in result.stdout.str()) == has_hint


def test_tests_are_isolated_from_each_other(
    project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A test sees no keys, locks or clients of an earlier one, nor the user's credentials; options
    are applied."""
    monkeypatch.setenv("COORDINATOR_USER", "somebody:secret")
    project.makepyfile(
        """
        import pytest
        from coordinator_sdk import InvalidRequest, ops
        from coordinator_sdk.sync import Client

        left = []

        @pytest.fixture
        def coordinator_options():
            return ["--max-txn-ops", "2"]

        @pytest.mark.coordinator_may_hold
        @pytest.mark.parametrize("time", [1, 2])
        def test_it(coordinator_sync_client, time):
            assert coordinator_sync_client.kv.get("a") is None
            assert coordinator_sync_client.locks.list() == []
            left.append(Client().connect())
            left[-1].kv.put("a", "1")
            left[-1].locks.lock("a").acquire()
            with pytest.raises(InvalidRequest):
                coordinator_sync_client.kv.txn(success=[ops.get("a")] * 3)

        def test_end():
            for client in left:
                client.close()
        """
    )
    project.runpytest_inprocess().assert_outcomes(passed=3)


@pytest.mark.slow
def test_a_leaked_grant_fails_the_test(project: pytest.Pytester) -> None:
    """Locks, leaderships, permits and registrations are named with the line that took them."""
    project.makepyfile(
        """
        import asyncio, pytest

        def test_lock(coordinator_sync_client):
            coordinator_sync_client.locks.lock("sync").acquire()

        async def test_leadership(coordinator_client):
            await coordinator_client.elections.lead("async").campaign()

        async def test_registration(coordinator_client):
            await coordinator_client.services.register("service")

        @pytest.mark.coordinator_may_hold("allowed")
        def test_some(coordinator_sync_client):
            coordinator_sync_client.locks.lock("allowed").acquire()
            coordinator_sync_client.locks.semaphore("not allowed", limit=2).acquire()

        def test_another_failure(coordinator_sync_client):
            coordinator_sync_client.locks.lock("hidden").acquire()
            assert False, "the real reason"

        @pytest.fixture
        def tidy(coordinator_sync_client):
            with coordinator_sync_client.locks.lock("tidy"):
                yield

        @pytest.fixture
        def untidy(coordinator_sync_client):
            coordinator_sync_client.locks.lock("untidy").acquire()
            yield

        async def test_tidy(tidy, coordinator_server, coordinator_client):
            begun = asyncio.Event()
            await coordinator_client.connect()

            @coordinator_client.schedules.every("1h", "runs on")
            async def run(run):
                begun.set()
                await asyncio.Event().wait()

            await coordinator_client.schedules.ready()
            coordinator_server.clock.advance(3600)
            await begun.wait()

        def test_untidy(untidy):
            pass
        """
    )
    result = project.runpytest_inprocess()
    result.assert_outcomes(failed=5, passed=2, errors=1)
    result.stdout.fnmatch_lines_random(
        [
            "*still holds lock 'sync', acquired at *test_a_leaked_grant_fails_the_test.py:4",
            "*still holds leadership 'async', acquired at *.py:7",
            "*still holds registration service/*, acquired at *.py:10",
            "*still holds semaphore 'not allowed', acquired at *.py:15",
            "*the real reason*",
            "*ERROR at teardown of test_untidy*",
            "*still holds lock 'untidy', acquired at *.py:28",
        ]
    )
    result.stdout.no_fnmatch_line("*still holds*hidden*")


LASTING_APPLICATION = """
import asyncio, contextlib, threading
import pytest
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Route
from starlette.testclient import TestClient
from coordinator_sdk import sync
from coordinator_sdk.testing import free_port
from coordinator_sdk.web import coordinated

KINDS = ["leader", "declared", "task", "thread", "handler"]
may_acquire = {kind: threading.Event() for kind in [*KINDS, "job"]}
holds = {kind: threading.Event() for kind in may_acquire}
is_over = threading.Event()
client = sync.Client(grace=0)

async def hold(kind):
    while not may_acquire[kind].is_set():
        await asyncio.sleep(0.01)
    async with orders.client.locks.lock(kind):
        holds[kind].set()
        await asyncio.Event().wait()

def hold_in_thread(kind):
    may_acquire[kind].wait()
    with client.locks.lock(kind):
        holds[kind].set()
        is_over.wait()

orders = coordinated(
    service="orders", port=free_port(), grace=0, leader_only={"l": lambda: hold("leader")}
)

@orders.handler("declared", group="declared", start="earliest")
async def declared(message):
    await hold("declared")

@client.topics.handler("handler", group="handler", start="earliest")
def handler(message):
    hold_in_thread("handler")

@contextlib.asynccontextmanager
async def lifespan(app):
    async with orders(app):
        task = asyncio.create_task(hold("task"))
        yield
        task.cancel()

async def leak(request):
    await orders.client.locks.lock("route").acquire()
    return Response()

jobs = []

async def start_job(request):
    may_acquire["job"].set()
    jobs.append(asyncio.create_task(hold("job")))
    return Response()

@pytest.fixture(scope="module")
def browser():
    thread = threading.Thread(target=hold_in_thread, args=["thread"], daemon=True)
    routes = [Route("/", leak), Route("/job", start_job)]
    with client, TestClient(Starlette(routes=routes, lifespan=lifespan)) as browser:
        thread.start()
        yield browser
        is_over.set()
        thread.join()

@pytest.mark.parametrize("kind", KINDS)
def test_background(browser, kind):
    client.topics.publish(kind, "")
    may_acquire[kind].set()
    holds[kind].wait()

def test_a_request_starts_a_job(browser):
    browser.get("/job")
    holds["job"].wait()

@pytest.fixture(scope="module")
def factory(browser):
    with contextlib.ExitStack() as clients:
        def register(name):
            clients.enter_context(sync.Client()).services.register(name, port=1, address="a")
        yield register

@pytest.fixture(scope="module")
def cleanup(browser):
    with contextlib.ExitStack() as stack:
        yield stack

def test_fixtures_release_later(factory, cleanup):
    factory("made")
    cleanup.enter_context(client.locks.lock("kept"))
    cleanup.callback(client.services.register("kept", port=1, address="a").deregister)

def test_a_finalizer_releases_later(browser, request):
    request.addfinalizer(client.locks.lock("finalized").acquire().release)

def test_leak_in_a_test_with_such_fixtures(factory, cleanup):
    client.locks.lock("plain").acquire()

def test_leak_in_a_route(browser):
    browser.get("/")

def test_leak_in_a_thread(browser):
    thread = threading.Thread(target=client.locks.lock("own thread").acquire)
    thread.start()
    thread.join()

@pytest.fixture(scope="module")
def registration(browser):
    with client.services.register("lasting", port=1, address="127.0.0.1", ttl=77) as registration:
        yield registration

def test_registering_again(registration, coordinator_server):
    with client.services.watch("lasting") as lists:
        (before,) = next(lists)
        client.sessions.end(before.session)
        while [one.session for one in next(lists)] in ([], [before.session]):
            pass
    registration.update(weight=2)
"""

LASTING_ASYNC_APPLICATION = """
import asyncio, pytest, pytest_asyncio
from coordinator_sdk import Client
from coordinator_sdk.testing import free_port
from coordinator_sdk.web import coordinated

pytestmark = {mark}

@pytest.fixture(scope="module")
def anyio_backend():
    return "asyncio"

@{fixture}
async def application():
    leads = asyncio.Event()

    async def lead():
        leads.set()
        await asyncio.Event().wait()

    orders = coordinated(service="orders", port=free_port(), leader_only=[lead])
    async with Client() as rival:
        term = rival.elections.lead("orders/lead")
        await term.campaign()
        async with orders():
            yield orders, term, leads

async def test_background(application):
    _, term, leads = application
    await term.resign()
    await leads.wait()

async def test_leak_in_a_task(application):
    await asyncio.create_task(application[0].client.locks.lock("own task").acquire())
"""
SHARED = ("-o", "coordinator_shared_server=true", "-W", "default")


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_an_application_that_outlives_the_test_is_no_leak(project: pytest.Pytester) -> None:
    """Its work acquires things during a test, but only the test's own leaks are reported."""
    project.makepyfile(
        test_test_client=LASTING_APPLICATION,
        test_anyio=LASTING_ASYNC_APPLICATION.format(
            mark="pytest.mark.anyio", fixture='pytest.fixture(scope="module")'
        ),
        test_asyncio=LASTING_ASYNC_APPLICATION.format(
            mark='pytest.mark.asyncio(loop_scope="module")',
            fixture='pytest_asyncio.fixture(scope="module", loop_scope="module")',
        ),
    )
    result = project.runpytest_subprocess(*SHARED, "-o", "asyncio_mode=strict", "-rf")
    result.assert_outcomes(passed=11, failed=5)
    failed = [line for line in result.outlines if line.startswith("FAILED")]
    assert all("::test_leak_in_a" in line for line in failed)
    for name in ("plain", "route", "own thread", "own task"):
        result.stdout.fnmatch_lines([f"the test has ended and still holds lock '{name}'*"])


def test_anyio_runs_the_tests(project: pytest.Pytester) -> None:
    """The asynchronous client works in the event loops of anyio, in fixtures and in tests."""
    project.makefile(".ini", pytest="[pytest]\nfilterwarnings = error\n")
    project.makepyfile(
        """
        import pytest

        pytestmark = pytest.mark.anyio

        @pytest.fixture
        def anyio_backend():
            return "asyncio"

        @pytest.fixture
        async def lock(coordinator_client):
            async with coordinator_client.locks.lock("l") as lock:
                yield lock

        async def test_alone(coordinator_client):
            await coordinator_client.kv.put("a", "1")

        async def test_with_a_fixture(lock, coordinator_client):
            await coordinator_client.kv.put("a", "1", guard=lock)
        """
    )
    project.runpytest_inprocess("-p", "no:asyncio").assert_outcomes(passed=2)


def test_one_client_serves_several_event_loops(project: pytest.Pytester) -> None:
    """A test without a plugin for asyncio may call `asyncio.run` as often as it likes."""
    project.makefile(".ini", pytest="[pytest]\nfilterwarnings = error\n")
    project.makepyfile(
        """
        import asyncio

        def test_it(coordinator_client):
            async def work():
                async with coordinator_client.locks.lock("l") as lock:
                    await coordinator_client.kv.put("a", "1", guard=lock)

            asyncio.run(work())
            asyncio.run(work())
        """
    )
    result = project.runpytest_inprocess("-p", "no:asyncio", "-p", "no:anyio")
    result.assert_outcomes(passed=1)


@pytest.mark.slow
@pytest.mark.timeout(300)  # each worker loads the server
def test_xdist_workers_are_isolated(project: pytest.Pytester) -> None:
    """Tests that run side by side have coordinators of their own."""
    project.makepyfile(
        """
        import pytest

        @pytest.mark.parametrize("number", range(8))
        def test_it(coordinator_sync_client, number):
            with coordinator_sync_client.locks.lock("l", timeout=0):
                assert coordinator_sync_client.kv.get("a") is None
                coordinator_sync_client.kv.put("a", "1")
        """
    )
    project.runpytest_subprocess("-n", "2").assert_outcomes(passed=8)


def test_the_plugin_loads_neither_client_nor_server() -> None:
    """The plugin alone loads neither the client nor the server."""
    program = (
        "import sys, coordinator_sdk.pytest_plugin; "
        "print({'coordinator', 'coordinator_sdk.client', 'msgspec', 'websockets'} & {*sys.modules})"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "set()\n", done.stderr
