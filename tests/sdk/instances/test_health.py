"""In-process health checks, and their effect on instances, leaders and locks."""

# ruff: noqa: PT012 - what raises is the end of `async with`

from __future__ import annotations

import asyncio
import functools
import subprocess
import threading
from typing import Any

import pytest

from coordinator_sdk import AcquireTimeout, Client, InvalidRequest, LeadershipLost
from coordinator_sdk._base.health import HealthCheck
from coordinator_sdk.web import ServedPort
from tests.sdk.server import FakeServer
from tests.support.waiting import until

SOON = 0.001
LATE = 60.0


class Database:
    """Something that answers or does not."""

    def __init__(self) -> None:
        self.trouble: Exception | None = None
        self.asked = 0

    async def answers(self) -> None:
        """A health check."""
        self.asked += 1
        if self.trouble is not None:
            raise self.trouble


@pytest.fixture
def database() -> Database:
    """A database that answers."""
    return Database()


def statuses(server: FakeServer) -> list[tuple[str, str]]:
    """Every status that the cluster was told, with its reason."""
    log = server.cluster.service_log
    return [(one.status, one.status_reason) for change in log for one in change.changed]


async def fails() -> None:
    """Fail with a text."""
    raise ConnectionError("refused by db1")


async def denies() -> bool:
    """Fail without one."""
    return False


async def test_a_check_fails_if_it_raises_or_returns_false() -> None:
    """A check's exception is the reason; so is a return value of False."""
    for check, reason in (
        (fails, "ConnectionError: refused by db1"),
        (denies, "it returned False"),
        (lambda: None, ""),
        (lambda: denies(), "it returned False"),
        (lambda: [][0], "IndexError: list index out of range"),
    ):
        assert await HealthCheck(check, LATE, 1).run() == reason


async def test_a_plain_function_runs_in_a_thread() -> None:
    """A synchronous check does not block the event loop."""
    threads: list[int] = []
    await HealthCheck(lambda: threads.append(threading.get_ident()), LATE, 1).run()
    assert threads != [threading.get_ident()]


async def test_a_check_that_hangs_has_failed() -> None:
    """A check that hangs fails, and is not called again before it has ended."""
    is_over, calls = threading.Event(), list[None]()

    def hang() -> None:
        calls.append(None)
        is_over.wait()

    check = HealthCheck(hang, SOON, 1)
    assert [await check.run() for _ in range(3)] == ["no answer within 0.0005 s"] * 3
    while not calls:  # noqa: ASYNC110 - its thread may be late
        await asyncio.sleep(0)
    assert len(calls) == 1
    is_over.set()
    check.timeout = LATE
    while await check.run():
        pass
    assert len(calls) == 2


@pytest.mark.parametrize("is_lambda", [False, True])
async def test_an_asynchronous_check_that_hangs_is_cancelled(is_lambda: bool) -> None:
    """It counts as one failure, however long its cancellation takes, and is called again."""
    hangs = [True]

    async def check() -> None:
        while hangs:
            hangs.pop()
            await asyncio.gather(asyncio.Event().wait(), asyncio.Event().wait())

    health = HealthCheck((lambda: check()) if is_lambda else check, SOON, 1)
    while hangs:  # The thread of a lambda may be late.
        assert "no answer" in await health.run()
    health.timeout = LATE
    assert not await health.run()


async def test_a_check_may_wait_for_an_asynchronous_function() -> None:
    """A decorator that runs a coroutine to its end makes an ordinary function of it."""

    @functools.wraps(denies)
    def check() -> bool:
        return asyncio.run(denies())

    assert await HealthCheck(check, LATE, 1).run() == "it returned False"


@pytest.mark.parametrize(
    ("arguments", "field"),
    [
        ({"check": 1}, "check"),
        ({"check": lambda run: None}, "check"),
        ({"check": fails, "every": 0}, "every"),
        ({"check": fails, "failures": 0}, "failures"),
        ({"check": fails, "failures": 1.5}, "failures"),
    ],
)
async def test_an_invalid_health_check_is_rejected(
    client: Client, arguments: dict[str, Any], field: str
) -> None:
    """An invalid health check is rejected at once, wherever it is passed."""
    for ask in (
        lambda **given: client.services.register("web", **given),
        lambda **given: client.elections.lead("l", **given),
        lambda **given: client.locks.lock("l", **given),
        lambda **given: client.locks.all("l", **given),
        lambda **given: ServedPort(client, "web", 80, **given),
    ):
        with pytest.raises(InvalidRequest) as refused:
            ask(**arguments)
        assert refused.value.details["field"] == field


async def test_an_instance_is_critical_while_its_check_fails(
    server: FakeServer, client: Client, database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    """Only status changes are sent to the cluster, with the reason of the failure."""
    caplog.set_level("INFO", "coordinator_sdk")
    check: dict[str, Any] = {"check": database.answers, "every": SOON, "failures": 2}
    async with client.services.register("web", instance="one", **check) as registration:
        await until(lambda: database.asked > 5)
        assert statuses(server) == [("passing", "")]
        database.trouble = OSError("no route")
        await until(lambda: registration.status == "critical")
        asked = database.asked
        await until(lambda: database.asked > asked + 5)
        database.trouble = None
        await until(lambda: registration.status == "passing")
        asked = database.asked
        await until(lambda: database.asked > asked + 5)
    assert statuses(server) == [("passing", ""), ("critical", "OSError: no route"), ("passing", "")]
    events = [record.__dict__.get("event") for record in caplog.records]
    assert events[-2:] == ["check_failed", "check_passed"]
    asked = database.asked
    await client.cluster.ping()
    assert database.asked == asked


async def test_an_unhealthy_instance_is_critical_from_the_start(
    server: FakeServer, client: Client, database: Database
) -> None:
    """An instance that has never passed its check gets no traffic."""
    database.trouble = OSError("no route")
    check: dict[str, Any] = {"check": database.answers, "every": SOON}
    async with client.services.register("web", **check) as registration:
        assert statuses(server)[0][0] == "critical"
        database.trouble = None
        await until(lambda: registration.status == "passing")


async def test_a_check_leaves_other_statuses_alone(
    server: FakeServer, client: Client, database: Database
) -> None:
    """An instance that is drained stays so, whether its check passes or fails."""
    check: dict[str, Any] = {"check": database.answers, "every": SOON, "failures": 1}
    async with client.services.register("web", **check) as registration:
        database.trouble = OSError("no route")
        await until(lambda: registration.status == "critical")
        await registration.drain()
        for database.trouble in (None, OSError("no route")):
            asked = database.asked
            await until(lambda asked=asked: database.asked > asked + 2)  # type: ignore[misc]
        assert statuses(server)[-1][0] == "draining"
        await registration.passing()
        await until(lambda: registration.status == "critical")


async def test_an_unhealthy_leader_steps_down(
    server: FakeServer, client: Client, database: Database
) -> None:
    """The next candidate leads, and the former leader's body is cancelled."""
    check: dict[str, Any] = {"check": database.answers, "every": SOON, "failures": 2}
    successor = client.elections.lead("l")
    with pytest.raises(LeadershipLost, match="its health check failed: OSError: no route"):
        async with client.elections.lead("l", **check):
            campaign = asyncio.create_task(successor.campaign())
            await until(lambda: len(server.cluster.queue("elections", "l").places) == 2)
            database.trouble = OSError("no route")
            await asyncio.Event().wait()
    await campaign
    assert successor.held
    await successor.resign()


async def test_an_unhealthy_process_neither_queues_nor_campaigns(
    server: FakeServer, client: Client, database: Database
) -> None:
    """A process that fails its check asks for no lock or leadership until it passes."""
    database.trouble = OSError("no route")
    check: dict[str, Any] = {"check": database.answers, "every": SOON}
    lock = client.locks.lock("l", timeout=0, **check)
    with pytest.raises(AcquireTimeout, match="its health check is failing: OSError: no route"):
        await lock.acquire()
    assert not await lock.try_acquire()
    campaign = asyncio.create_task(client.elections.lead("l", **check).campaign())
    asked = database.asked
    await until(lambda: database.asked > asked + 2)
    assert not server.cluster.queue("elections", "l").places
    database.trouble = None
    term = await campaign
    await term.resign()


@pytest.mark.parametrize("status", [0, 3])
async def test_a_finished_process_is_judged_by_its_exit_status(status: int) -> None:
    command = ["sh", "-c", f"exit {status}"]

    def waited_for() -> subprocess.Popen[bytes]:
        with subprocess.Popen(command) as process:
            return process

    async def awaited() -> asyncio.subprocess.Process:
        process = await asyncio.create_subprocess_exec(*command)
        await process.wait()
        return process

    reason = f"its command exited with status {status}" if status else ""
    for check in (lambda: subprocess.run(command, check=False), waited_for, awaited):
        assert await HealthCheck(check, LATE, 1).run() == reason
