"""Totals of what is stored, as Prometheus reads them."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageTake
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.jobs import JobAbandon, JobFinish, JobStart
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.services import ServiceDeregister, ServiceRegister, ServiceSetStatus
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.api.people import caller
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")
NS = "default"
STATES = ("unread", "under_way", "waiting", "dead")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


async def do(member: Running, body: Any) -> Any:
    """Perform an operation."""
    return (await member.serving.dispatcher.call(body, caller(member, "")))[1]


async def scraped(member: Running, target: str = "/metrics") -> dict[str, float]:
    """Read the metrics: the value of each series."""
    answer = await member.request("GET", target)
    assert answer.status == 200
    lines = [line for line in answer.body.decode().splitlines() if not line.startswith("#")]
    return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines)}


async def grown(member: Running, before: dict[str, float]) -> dict[str, float]:
    """Tell by how much each of our series has grown, of those that have."""
    after = await scraped(member)
    return {
        name: value - before.get(name, 0)
        for name, value in after.items()
        if value != before.get(name, 0) and name in TOTALS
    }


TOTALS = {
    *(f'coordinator_instances{{status="{name}"}}' for name in ("passing", "critical")),
    "coordinator_services",
    "coordinator_services_unserved",
    "coordinator_services_unavailable",
    "coordinator_sessions",
    "coordinator_topics",
    "coordinator_messages_published_total",
    'coordinator_holders{domain="locks"}',
    'coordinator_waiters{domain="locks"}',
    'coordinator_wait_seconds_count{domain="locks"}',
    'coordinator_waits_given_up_total{domain="locks"}',
    'coordinator_holders{domain="elections"}',
    'coordinator_waiters{domain="elections"}',
    *(f'coordinator_runs_total{{domain="jobs",outcome="{x}"}}' for x in ("done", "failed", "lost")),
}


async def test_instances_are_counted_by_status(member: Running) -> None:
    """An instance counts under the status that it has, until it is gone; so does its service."""
    session = (await do(member, SessionOpen(60_000))).session
    before = await scraped(member)
    await do(member, ServiceRegister(NS, "orders", session, "a"))
    await do(member, ServiceRegister(NS, "orders", session, "b"))
    passing, critical = (f'coordinator_instances{{status="{s}"}}' for s in ("passing", "critical"))
    assert await grown(member, before) == {passing: 2, "coordinator_services": 1}
    await do(member, ServiceSetStatus(NS, "orders", "a", "critical"))
    assert await grown(member, before) == {passing: 1, critical: 1, "coordinator_services": 1}
    await do(member, ServiceDeregister(NS, "orders", "b"))
    unserved = {critical: 1, "coordinator_services": 1, "coordinator_services_unserved": 1}
    assert await grown(member, before) == unserved | {"coordinator_services_unavailable": 1}
    await do(member, ServiceSetStatus(NS, "orders", "a", "maintenance"))
    assert "coordinator_services_unavailable" not in await grown(member, before)
    largest = await scraped(member, "/v1/cluster/largest?count=5")
    name = 'domain="services",what="instances out of service",namespace="default",name="orders"'
    assert largest[f"coordinator_largest{{{name}}}"] == 1
    await do(member, SessionClose(session))
    assert await grown(member, before) == {"coordinator_sessions": -1}


@pytest.mark.medium
async def test_holders_and_waiters_are_counted(member: Running) -> None:
    """Lock holders, waiters and finished waits are counted."""
    sessions = [(await do(member, SessionOpen(60_000))).session for _ in range(3)]
    before = await scraped(member)
    held, waiting, waits, given_up = (
        f'coordinator_{name}{{domain="locks"}}'
        for name in ("holders", "waiters", "wait_seconds_count", "waits_given_up_total")
    )
    first = await do(member, LockAcquire(NS, "a", sessions[0], "me"))
    for session in sessions[1:]:
        await do(member, LockAcquire(NS, "a", session, "me"))
    assert await grown(member, before) == {held: 1, waiting: 2, waits: 1}
    largest = await scraped(member, "/v1/cluster/largest")
    name = 'domain="locks",what="waiters",namespace="default",name="a"'
    assert largest[f"coordinator_largest{{{name}}}"] == 2
    await do(member, LockRelease(NS, "a", sessions[0], "me", first.token))
    assert await grown(member, before) == {held: 1, waiting: 1, waits: 2}
    await do(member, SessionClose(sessions[2]))
    after = await grown(member, before)
    assert after == {held: 1, waits: 2, given_up: 1, "coordinator_sessions": -1}
    await do(member, SessionClose(sessions[1]))
    assert held not in await grown(member, before)


@pytest.mark.medium
async def test_runs_are_counted_by_outcome(member: Running) -> None:
    """A job's run counts as done, failed, or lost if it had no outcome."""
    session = (await do(member, SessionOpen(60_000))).session
    before = await scraped(member)
    for name, error in (("a", None), ("b", "no")):
        token = (await do(member, JobStart(NS, name, session, "me"))).token
        await do(member, JobFinish(NS, name, session, "me", token, error=error))
    await do(member, JobStart(NS, "c", session, "me"))
    await do(member, JobAbandon(NS, "c", session, "me"))
    runs = 'coordinator_runs_total{domain="jobs",outcome="%s"}'
    assert await grown(member, before) == {runs % one: 1 for one in ("done", "failed", "lost")}


@pytest.mark.medium
async def test_topics_and_messages_are_counted(member: Running) -> None:
    """A topic counts once it has a message, and every message does."""
    before = await scraped(member)
    for topic in ("a", "b", "b"):
        await do(member, TopicPublish(NS, topic, b"x"))
    assert await grown(member, before) == {
        "coordinator_topics": 2,
        "coordinator_messages_published_total": 3,
    }
    largest = await scraped(member, "/v1/cluster/largest?count=1")
    assert 'coordinator_largest{domain="topics",what="messages",namespace="default",name="b"}' in (
        largest
    )


async def test_consumer_groups_are_counted(member: Running) -> None:
    """A group's unread and in-flight messages are counted, and it is listed among the largest."""
    session = (await do(member, SessionOpen(60_000))).session
    await do(member, ConsumerGroupSet(NS, "billing", "bills"))
    for _ in range(3):
        await do(member, TopicPublish(NS, "bills", b"x"))
    await do(member, MessageTake(NS, "billing", session))
    now = await scraped(member)
    counted = {state: now[f'coordinator_consumer_messages{{state="{state}"}}'] for state in STATES}
    assert counted == {"unread": 2, "under_way": 1, "waiting": 0, "dead": 0}
    assert now["coordinator_consumer_groups"] == 1
    largest = await scraped(member, "/v1/cluster/largest")
    name = 'domain="topics",what="messages not taken",namespace="default",name="billing"'
    assert largest[f"coordinator_largest{{{name}}}"] == 2


@pytest.mark.parametrize("count", ["0", "101", "x"])
async def test_the_list_of_the_largest_has_a_size_limit(member: Running, count: str) -> None:
    """A request for more names than Prometheus should have to store is rejected."""
    refused = await member.request("GET", f"/v1/cluster/largest?count={count}")
    assert (refused.status, refused.error["details"]["field"]) == (400, "count")


@pytest.mark.medium
async def test_existing_records_are_counted(tmp_path: Path) -> None:
    """A member that is restarted, or first scraped late, counts what was stored before."""
    async with running(tmp_path, domains=apis()) as member:
        session = (await do(member, SessionOpen(3_600_000))).session
        for number in range(30):
            await do(member, ServiceRegister(NS, f"s{number % 3}", session, f"{number}"))
        await do(member, LockAcquire(NS, "a", session, "me"))
        await do(member, ElectionCampaign(NS, "a", session, "me"))
        now = await scraped(member)
        wanted = {
            'coordinator_instances{status="passing"}': 30,
            "coordinator_services": 3,
            "coordinator_sessions": 1,
            'coordinator_holders{domain="locks"}': 1,
            'coordinator_holders{domain="elections"}': 1,
        }
        assert {name: now[name] for name in wanted} == wanted
    async with running(tmp_path, domains=apis()) as member:
        now = await scraped(member)
        assert {name: now[name] for name in wanted} == wanted


@pytest.mark.medium
async def test_scrape_cost_does_not_grow_with_the_store(member: Running) -> None:
    """A scrape makes as many calls with a thousand instances as with a few."""
    session = (await do(member, SessionOpen(3_600_000))).session

    def calls() -> int:
        """Count the calls that writing the metrics takes."""
        made = 0

        def note(frame: object, event: str, argument: object) -> None:
            nonlocal made
            made += event in ("call", "c_call")

        sys.setprofile(note)
        try:
            member.app.state.metrics.render()
        finally:
            sys.setprofile(None)
        return made

    await scraped(member)
    await do(member, ServiceRegister(NS, "few", session, "0"))  # An operation has times of its own.
    await scraped(member)
    few, taken = calls(), member.app.state.totals.taken
    registrations = [
        ServiceRegister(NS, f"many{number % 100}", session, f"{number}") for number in range(1000)
    ]
    await asyncio.gather(*(do(member, body) for body in registrations))
    assert (await scraped(member))["coordinator_services"] >= 100
    assert abs(calls() - few) < 50
    assert member.app.state.totals.taken - taken == len(registrations)
