"""The refusal of a request that a client sends by itself is logged once."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import PermissionDenied
from coordinator_sdk.protocol.auth import DomainPermission, RoleRevoke
from coordinator_sdk.protocol.semaphores import SemaphoreGet, SemaphoreInfo
from tests.sdk.privileges.programs import TTL, in_node
from tests.sdk.privileges.scene import NAME, NAMESPACE, USER, Scene, scene_with
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]


def warnings_about(operation: str, caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the SDK's messages that name an operation."""
    messages = [each.getMessage() for each in caplog.records if each.name == "coordinator_sdk"]
    return [each for each in messages if operation in each]


async def refuse_renewals(scene: Scene) -> None:
    """Revoke the permission of an open session, and wait until several renewals are refused."""
    await scene.received("leases.keepalive")
    await scene.as_root(RoleRevoke(USER, domain=DomainPermission("session:open")))
    await until(lambda: len(scene.refusals) >= 3, interval=0.01)


async def test_refused_renewals_are_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The warning names the missing permission."""
    async with scene_with(tmp_path, ["session:open"]) as scene, scene.client() as client:
        await client.sessions.shared(TTL)
        await refuse_renewals(scene)
    [warning] = warnings_about("leases.keepalive", caplog)
    assert scene.refusals[0] in warning


async def test_refused_renewals_are_logged_once_in_typescript(tmp_path: Path) -> None:
    """The warning names the missing permission."""
    async with scene_with(tmp_path, ["session:open"]) as scene:
        async with in_node(scene, "session") as warnings:
            await refuse_renewals(scene)
        [warning] = [each for each in warnings if "leases.keepalive" in each]
        assert scene.refusals[0] in warning


async def test_refused_charges_are_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """No caller waits for the answer to the charge for excess units."""
    permissions = ["limit:take", "session:open"]
    async with scene_with(tmp_path, permissions) as scene, scene.client() as client:
        budget = client.limits.rate(NAME, 100)
        async with budget.take() as first, budget.take() as second:
            permission = DomainPermission("limit:take", NAMESPACE, NAME)
            await scene.as_root(RoleRevoke(USER, domain=permission))
            first.actual(200)
            second.actual(200)
        await until(lambda: len(scene.refusals) >= 2, interval=0.01)
        await client.cluster.ping()
    assert len(warnings_about("limits.charge", caplog)) == 1


async def test_a_refusal_that_the_program_gets_is_not_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Nor does the cleanup after it cause a warning."""
    async with scene_with(tmp_path, ["session:open"]) as scene, scene.client() as client:
        calls = (
            client.kv.get(NAME),
            client.locks.lock(NAME).acquire(),
            client.services.register(NAME),
            client.jobs.once(NAME, lambda: asyncio.sleep(0)),
        )
        for call in calls:
            with pytest.raises(PermissionDenied):
                await call
    assert len(scene.refusals) == len(calls)
    assert warnings_about("", caplog) == []


async def test_a_holder_may_read_only_the_limit_of_a_semaphore(tmp_path: Path) -> None:
    """The read that the SDK makes by itself reveals no holder, and no other semaphore."""
    permissions = ["lock:acquire", "session:open"]
    async with (
        scene_with(tmp_path, permissions) as scene,
        scene.client() as client,
        client.locks.semaphore(NAME, limit=3),
    ):
        call = client._connection.call
        limit = await call(SemaphoreGet(NAMESPACE, NAME, limit_only=True))
        assert limit == SemaphoreInfo(NAMESPACE, NAME, limit=3)
        for request in (
            SemaphoreGet(NAMESPACE, NAME),
            SemaphoreGet(NAMESPACE, "other", limit_only=True),
        ):
            with pytest.raises(PermissionDenied):
                await call(request)
