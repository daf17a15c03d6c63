"""What a process holds is given up when it lets go, even if its permission was revoked."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass

import pytest

from coordinator_sdk import Client, Password, PermissionDenied, sync
from coordinator_sdk.protocol.limits import LimitCancel, LimitGet, LimitSettle, LimitTake
from coordinator_sdk.protocol.schedules import (
    DONE,
    ScheduleCancel,
    ScheduleFinish,
    ScheduleJoin,
    ScheduleSet,
    ScheduleTicket,
)
from coordinator_sdk.protocol.services import ServiceDeregister
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from coordinator_sdk.testing import CoordinatorProcess, running

pytestmark = [
    pytest.mark.medium,
    pytest.mark.production,
    pytest.mark.own_authentication,
    pytest.mark.process,
    pytest.mark.timeout(120),
]

SECRET = "hunter2-and-more"
ACTIONS = ("job:run", "limit:take", "schedule:serve", "service:register")


@dataclass
class Users:
    """Root, a user who may use everything called ``name``, and one without permissions."""

    root: Client
    holder: Client
    stranger: Client
    name: str

    async def revoke(self) -> None:
        """Take the holder's permissions away; its sessions stay."""
        for action in ACTIONS:
            await self.root.auth.disallow(self.name, action, "default", self.name)


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    """A coordinator with authentication on."""
    with running(options=["--password-cost", "10"]) as process:
        with sync.Client(process.url) as client:
            client.auth.init(SECRET)
        with sync.Client(process.url, auth=Password("root", SECRET)) as root:
            root.auth.add_user("stranger", SECRET)
        yield process


@pytest.fixture
async def users(server: CoordinatorProcess, request: pytest.FixtureRequest) -> AsyncIterator[Users]:
    """The clients of one test."""
    name = request.node.name[:60]
    async with Client(server.url, auth=Password("root", SECRET)) as root:
        await root.auth.add_user(name, SECRET)
        await root.auth.add_role(name)
        await root.auth.grant_role(name, name)
        await root.auth.allow(name, "session:open")
        for action in ACTIONS:
            await root.auth.allow(name, action, "default", name)
        async with (
            Client(server.url, auth=Password(name, SECRET)) as holder,
            Client(server.url, auth=Password("stranger", SECRET)) as stranger,
        ):
            yield Users(root, holder, stranger, name)


async def _until(holds: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(5):
        while not await holds():
            pass


async def test_an_instance_is_deregistered(users: Users) -> None:
    async with users.holder.services.register(users.name, instance="one") as registration:
        await users.revoke()
        assert registration.session is not None
        removal = ServiceDeregister("default", users.name, "one", registration.session.id)
        with pytest.raises(PermissionDenied):
            await users.stranger._connection.call(removal)
    assert not await users.root.services.discover(users.name)


async def test_a_job_is_abandoned_and_gets_no_outcome(users: Users) -> None:
    async def again() -> str:
        return "again"

    with pytest.raises(PermissionDenied):
        await users.holder.jobs.once(users.name, users.revoke)
    assert await users.root.jobs.once(users.name, again, timeout=5) == "again"


async def test_a_batch_is_settled_and_a_waiter_leaves(users: Users) -> None:
    link, name = users.holder._connection, users.name
    session = (await users.holder.sessions.open()).id

    def take(owner: str) -> LimitTake:
        pace = {"rate": 1, "per_ms": 3_600_000, "burst": 5, "units": 5}
        return LimitTake("default", name, session, owner, ticket=owner, **pace)  # type: ignore[arg-type]

    batch = await link.call(take("first"))
    assert (await link.call(take("second"))).state == QUEUED
    await users.revoke()
    for request in (
        LimitCancel("default", name, "second"),
        LimitSettle("default", name, session, "first", batch.token, 1),
    ):
        with pytest.raises(PermissionDenied):
            await users.stranger._connection.call(request)
        await link.call(request)
    limit = await users.root._connection.call(LimitGet("default", name))
    assert not limit.holders
    assert not limit.queue


async def test_a_scheduled_run_is_finished(users: Users) -> None:
    users.holder.schedules.every("@yearly", users.name)(users.revoke)
    await users.holder.schedules.ready()
    await users.root.schedules.run(users.name)

    async def is_done() -> bool:
        return [run.state for run in (await users.root.schedules.get(users.name)).runs] == [DONE]

    await _until(is_done)


async def test_a_waiting_worker_leaves(users: Users) -> None:
    users.holder.schedules.every("@yearly", users.name)(users.revoke)
    await users.holder.schedules.ready()
    assert (await users.root.schedules.get(users.name)).workers
    await users.revoke()

    async def has_left() -> bool:
        return not (await users.root.schedules.get(users.name)).workers

    await _until(has_left)


async def test_an_offer_can_only_be_passed_on(users: Users) -> None:
    """Finishing it would use up a run that has not begun."""
    link, name = users.holder._connection, users.name
    session = (await users.holder.sessions.open()).id
    await link.call(ScheduleSet("default", name, "@yearly"))
    await link.call(ScheduleJoin("default", name, session, "worker", "ticket", confirms=True))
    await users.revoke()
    await users.root.schedules.run(name)
    offer = await users.root._connection.call(ScheduleTicket("default", name, "ticket"))
    assert offer.state == GRANTED
    with pytest.raises(PermissionDenied):
        await link.call(ScheduleFinish("default", name, session, "worker", offer.token, DONE, ""))
    await link.call(ScheduleCancel("default", name, "ticket"))
