"""`Elections.run` in both clients."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import subprocess
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import pytest

from coordinator_sdk import (
    AcquireTimeout,
    Client,
    ClientClosed,
    CoordinatorError,
    InvalidRequest,
    Leadership,
    LockLost,
    SessionLost,
    sync,
)
from coordinator_sdk._base.work import Work
from coordinator_sdk._grants import campaigns, cancel_on_loss
from coordinator_sdk._grants.handover import LeaveRequest
from coordinator_sdk._parts import timeouts as sdk_timeouts
from coordinator_sdk.protocol.tickets import _TICKET_AFTER_FAILURE
from coordinator_sdk.testing import CoordinatorProcess, free_port
from coordinator_sdk.web import coordinated
from tests.sdk.streams.conftest import VARIANT
from tests.simulation.clock import VirtualLoop
from tests.support import processes
from tests.support.waiting import block_until, poll, until

pytestmark = [pytest.mark.process, pytest.mark.medium]


async def value_of(term: Leadership) -> bytes:
    return term.value


async def candidates(client: Client) -> int:
    return (await client.elections.get("a")).waiting


async def test_it_returns_the_result_and_resigns(client: Client) -> None:
    assert await client.elections.run("a", value_of, value="me", timeout=0) == b"me"
    assert (await client.elections.get("a")).leader is None


def test_the_function_runs_in_the_calling_thread(sync_client: sync.Client) -> None:
    result = sync_client.elections.run("a", lambda term=None: (term.held, threading.get_ident()))
    assert result == (True, threading.get_ident())
    with pytest.raises(SystemExit):
        sync_client.elections.run("a", lambda term: sys.exit())
    assert sync_client.elections.get("a").leader is None


async def test_it_campaigns_again_after_a_loss_and_a_hand_over(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    terms: asyncio.Queue[Leadership] = asyncio.Queue()

    async def lead(term: Leadership) -> None:
        terms.put_nowait(term)
        await term.asked_to_leave.wait()

    running = asyncio.create_task(client.elections.run("a", lead))
    await client.sessions.end((await terms.get()).session.id)
    await terms.get()
    successor = asyncio.create_task(client.elections.run("a", value_of))
    await poll(lambda: candidates(client))
    await client.elections.hand_over("a")
    await successor
    assert (await terms.get()).held
    running.cancel()
    await asyncio.wait([running])
    assert (await client.elections.get("a")).leader is None
    assert "will restart" not in caplog.text


async def test_returning_after_a_withdrawn_hand_over_is_not_finishing(client: Client) -> None:
    tokens = []

    async def lead(term: Leadership) -> int:
        tokens.append(term.token)
        if len(tokens) == 1:
            successor = asyncio.create_task(client.elections.lead("a").campaign())
            await poll(lambda: candidates(client))
            await client.elections.hand_over("a", within=1)
            await term.asked_to_leave.wait()
            successor.cancel()
            await until(lambda: not term.asked_to_leave, interval=0.01)
        return len(tokens)

    assert await client.elections.run("a", lead) == 2


def test_returning_after_a_loss_is_not_finishing(sync_client: sync.Client) -> None:
    tokens = []

    def lead(term: sync.Leadership) -> int:
        tokens.append(term.token)
        if len(tokens) == 1:
            sync_client.sessions.end(term.guard().session)
            term.lost.wait()
        return len(tokens)

    assert sync_client.elections.run("a", lead) == 2


async def test_failures_are_logged_and_paced(
    client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """That includes the SDK's own errors, if they are not about this election."""
    monkeypatch.setattr(campaigns, "RESTART_SECONDS", 0.001)
    errors = [ValueError(), InvalidRequest(), LockLost(), ClientClosed()]

    marks = []

    async def fail(term: Leadership) -> None:
        ticket = (await client.elections.get("a")).leader.ticket
        marks.append(ticket.startswith(_TICKET_AFTER_FAILURE))
        if errors:
            raise errors.pop()

    await client.elections.run("a", fail)
    pauses = [each.args[1] for each in caplog.records if each.levelno == logging.ERROR]
    assert pauses == [0.001, 0.002, 0.004, 0.008]
    assert marks == [False, True, True, True, True]


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": ""},
        {"name": 7},
        {"ttl": -1},
        {"timeout": -1},
        {"value": bytes(100_000)},
        {"function": None},
    ],
    ids=lambda wrong: next(iter(wrong)),
)
async def test_an_invalid_argument_raises(
    client: Client, sync_client: sync.Client, wrong: dict[str, Any]
) -> None:
    with pytest.raises(InvalidRequest):
        await client.elections.run(**{"name": "a", "function": value_of, **wrong})
    with pytest.raises(InvalidRequest):
        sync_client.elections.run(**{"name": "a", "function": repr, **wrong})


async def test_what_cannot_succeed_raises(client: Client) -> None:
    with pytest.raises(InvalidRequest, match="cannot be awaited"):
        await client.elections.run("a", lambda term: 7)
    async with client.elections.lead("a"):
        with pytest.raises(AcquireTimeout):
            await client.elections.run("a", value_of, timeout=0.05)
    session = await client.sessions.open()
    await client.sessions.end(session.id)
    with pytest.raises(SessionLost):
        await client.elections.run("a", value_of, session=session)


async def test_closing_the_client_ends_every_stage(
    client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """One call leads, one is a candidate, one is unhealthy, and one pauses after a failure."""
    monkeypatch.setattr(campaigns, "RESTART_SECONDS", 3600)
    monkeypatch.setattr(campaigns, "RESTART_SECONDS_MAX", 3600)
    run = client.elections.run
    runs = asyncio.gather(
        run("a", lambda term: asyncio.Event().wait()),
        run("a", lambda term: asyncio.Event().wait()),
        run("b", value_of, check=lambda: False),
        run("c", lambda term: 1 / 0),
        return_exceptions=True,
    )
    await until(lambda: "c failed" in caplog.text)
    await client.close()
    assert [type(error) for error in await runs] == [ClientClosed] * 4
    with pytest.raises(ClientClosed):
        await run("a", value_of)


def test_closing_the_client_ends_every_thread(
    sync_client: sync.Client, caplog: pytest.LogCaptureFixture
) -> None:
    with ThreadPoolExecutor(3) as pool:
        run = sync_client.elections.run
        runs = [pool.submit(run, "a", lambda term: term.lost.wait()) for _ in range(2)]
        runs.append(pool.submit(run, "c", lambda term: 1 / 0))
        block_until("the failure", lambda: "c failed" in caplog.text)
        sync_client.close()
    assert [type(each.exception()) for each in runs] == [ClientClosed] * 3


async def test_the_pause_after_a_failure_does_not_count_against_the_timeout(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The pause is longer than the timeout, all of which must remain for the next term."""
    clock = VirtualLoop()
    timeouts = []

    class Term:
        name, _connection, _session_or_ttl = "a", client._connection, 10

        def __init__(self, timeout: float) -> None:
            timeouts.append(timeout)
            self.lost, self.asked_to_leave = asyncio.Event(), LeaveRequest()

        async def __aenter__(self) -> None:
            pass

        async def __aexit__(self, *exc: object) -> None:
            pass

    async def fail_twice() -> None:
        if len(timeouts) < 3:
            raise ValueError

    monkeypatch.setattr(sdk_timeouts, "now", clock.time)
    campaign = campaigns.Campaign(Work(fail_twice, is_async=True), Term, client._connection, 0.5)
    with contextlib.closing(clock):
        await asyncio.to_thread(clock.run_until_complete, campaign.run())
    assert timeouts == pytest.approx([0.5] * 3)


async def test_anyio_lets_shielded_cleanup_finish(client: Client) -> None:
    """As in a ``lead`` block, it keeps interrupting the cleanup that is not shielded."""

    async def lead(term: Leadership) -> None:
        try:
            tasks.cancel_scope.cancel()
            await anyio.sleep_forever()
        finally:
            with anyio.CancelScope(shield=True):
                await client.kv.put(client.namespace, "clean", guard=term)
                finished.append(term.held)
            await anyio.sleep_forever()

    finished: list[bool] = []
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(client.elections.run, "a", lead)
    assert finished == [True]
    assert (await client.elections.get("a")).leader is None


async def test_a_second_cancellation_interrupts_the_cleanup(client: Client) -> None:
    stages: asyncio.Queue[None] = asyncio.Queue()

    async def lead(term: Leadership) -> None:
        try:
            stages.put_nowait(None)
            await asyncio.Event().wait()
        finally:
            stages.put_nowait(None)
            await asyncio.Event().wait()

    running = asyncio.create_task(client.elections.run("a", lead))
    for _ in range(2):
        await stages.get()
        running.cancel()
    await asyncio.wait([running])
    assert running.cancelled()


@pytest.mark.parametrize("function", [time.sleep, lambda: None])
async def test_a_blocking_leader_is_not_sent_to_a_thread(client: Client, function: Any) -> None:
    """That thread would outlive its term."""
    with pytest.raises(InvalidRequest) as raised:
        await client.elections.run("a", function)
    assert "to_thread" not in str(raised.value)


def decorated(function: Any) -> Any:
    def wrapper(*args: Any, **options: Any) -> Any:
        return function(*args, **options)

    return wrapper


class Scheduler:
    def start(self, *args: Any) -> Any:
        return args and args[0]


@pytest.mark.parametrize(
    ("function", "gets_term"),
    [
        (lambda term=None: term, True),
        (lambda anything: anything, True),
        (lambda paused=False: paused, False),
        (lambda config=None: config, False),
        (lambda *args: args[0], True),
        (decorated(lambda term: term), True),
        (Scheduler().start, False),
    ],
)
def test_an_optional_parameter_gets_the_term_only_if_it_is_meant_for_it(
    sync_client: sync.Client, function: Any, gets_term: bool
) -> None:
    assert isinstance(sync_client.elections.run("a", function), sync.Leadership) == gets_term


async def test_a_term_that_closing_prevents_causes_no_warning(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An unused term warns only if it is collected in the line that created it."""
    lead, terms = client.elections.lead, []

    def collect_and_lead(*args: Any, **options: Any) -> Leadership:
        terms[:] = terms.clear(), gc.collect(), lead(*args, **options)
        return terms[-1]

    monkeypatch.setattr(client.elections, "lead", collect_and_lead)
    client._connection.closing = True  # As while `close` waits for the sessions to end.
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for _ in range(3):
            with contextlib.suppress(ClientClosed):
                await client.elections.run("a", value_of)
    assert not [each for each in caught if each.category is RuntimeWarning]


def test_a_holder_is_named_after_its_thread(sync_client: sync.Client) -> None:
    with ThreadPoolExecutor(1, thread_name_prefix="billing") as pool:
        owner = pool.submit(sync_client.elections.run, "a", lambda term: term.owner).result()
    assert owner.startswith("billing_0#")


FORKING_LEADER = """
import _signal, multiprocessing, signal, sys
from coordinator_sdk.sync import Client

def has_handler():
    return callable(_signal.getsignal(signal.SIGTERM))

def lead():
    child = multiprocessing.get_context("fork").Process(target=lambda: print(has_handler()))
    print(has_handler(), flush=True)
    child.start()
    child.join()

with Client(sys.argv[1], namespace=sys.argv[2]) as client:
    client.elections.run("a", lead)
    print(has_handler())
"""


def test_a_forked_child_of_a_leader_has_no_signal_handler(member, sync_client: sync.Client) -> None:
    """A handler would keep `Process.terminate` from ending a long call into C code.

    The leader has its own process, because the workers of other clients would keep the handler.
    """
    command = [sys.executable, "-c", FORKING_LEADER, member.url, sync_client.namespace]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["True", "False", "False"], done.stderr


def test_a_thread_is_not_blamed_while_it_waits_for_the_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A second thread, which does ignore its loss, shows that the time for a report has passed."""
    monkeypatch.setattr(cancel_on_loss, "CLEANUP_SECONDS", 0.2)
    is_over = threading.Event()

    def hold(name: str, wait: Any) -> None:
        with contextlib.suppress(CoordinatorError), client.elections.lead(name, ttl=2) as term:
            entered.wait()
            stopped.wait()
            wait(term)

    entered, stopped = threading.Barrier(3), threading.Event()
    with (
        CoordinatorProcess(tmp_path / "data") as member,
        ThreadPoolExecutor(2) as pool,
        sync.Client(member.url, timeout=None) as client,
    ):
        pool.submit(hold, "waiting", lambda term: client.kv.put("a", "b", guard=term))
        pool.submit(hold, "ignoring", lambda term: is_over.wait())
        entered.wait()
        member.kill()
        stopped.set()
        try:
            block_until("the report", lambda: "still running" in caplog.text)
            client.close()
        finally:
            is_over.set()
    reports = [each.message for each in caplog.records if "still running" in each.message]
    assert ["'ignoring'" in report for report in reports] == [True]


async def test_a_leader_only_function_that_returns_stops_the_application(
    member: CoordinatorProcess, client: Client
) -> None:
    """Its term is left to expire, because a scheduler that it has started may still run."""
    make = partial(Client, member.url, namespace=client.namespace)
    app = coordinated(service="s", port=free_port(), leader_only=[value_of], client=make)

    async def serve() -> None:
        async with app():
            await asyncio.Event().wait()

    with pytest.raises(InvalidRequest):
        await asyncio.create_task(serve())
    election = await client.elections.get("s/value_of")
    assert election.leader is not None


class Leaders:
    """Records who is inside the function of one election, and whether two ever were."""

    def __init__(self) -> None:
        self.terms: list[Any] = []
        self.overlaps = 0

    def _enter(self, term: Any) -> None:
        self.terms.append(term)
        self.overlaps += sum(each.held for each in self.terms.copy()) > 1

    async def lead(self, term: Leadership) -> None:
        self._enter(term)
        try:
            await asyncio.Event().wait()
        finally:
            self.terms.remove(term)

    def lead_in_thread(self, term: sync.Leadership) -> None:
        self._enter(term)
        try:
            term.lost.wait()
        finally:
            self.terms.remove(term)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("outages", [3, pytest.param(20, marks=VARIANT)])
async def test_outages_end_with_one_leader(tmp_path: Path, outages: int) -> None:
    """Two candidates of each client start without the cluster, which then fails again and again."""
    timeout = 2.0
    elections = {"tasks": Leaders(), "threads": Leaders()}

    async def has_recovered() -> bool:
        assert not [each for each in runs if each.done()]
        for name, leaders in elections.items():
            election = await judge.elections.get(name)
            tokens = [term.token for term in leaders.terms.copy()]
            if not (election.leader and election.waiting and tokens == [election.leader.token]):
                return False
        return True

    async with (
        processes.running(tmp_path) as cluster,
        Client(cluster.url, timeout=None) as judge,
    ):
        cluster.kill()
        clients = [Client(cluster.url, timeout=timeout, connect_timeout=0) for _ in range(2)]
        threaded = [
            sync.Client(cluster.url, timeout=timeout, connect_timeout=0.5) for _ in range(2)
        ]
        calls = [
            (await each.connect()).elections.run("tasks", elections["tasks"].lead, ttl=2)
            for each in clients
        ]
        lead = elections["threads"].lead_in_thread
        calls += [
            asyncio.to_thread(each.elections.run, "threads", lead, ttl=2) for each in threaded
        ]
        runs = [asyncio.create_task(call) for call in calls]
        try:
            for number in range(outages):
                await processes.outage(cluster, 1 + (2 * timeout - 1) * number / (outages - 1))
                await poll(has_recovered)
        finally:
            for each, other in zip(clients, threaded, strict=True):
                await each.close()
                other.close()
            await asyncio.gather(*runs, return_exceptions=True)
    assert [leaders.overlaps for leaders in elections.values()] == [0, 0]
