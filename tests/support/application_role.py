"""The user and the role of an application, and changes of members."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from coordinator_sdk import Client, NotApplied, Password
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.support.processes import START_SECONDS, start
from tests.support.waiting import poll

USER = "orders"
PASSWORD = "a password for tests"
ROOT = Password("root", PASSWORD)


async def add_application(url: str, namespace: str = "shop") -> dict[str, Any]:
    """Create the user, enable authentication, and return the application's client options."""
    async with Client(url, connect_timeout=START_SECONDS) as setup:
        await setup.namespaces.add(namespace)
        await setup.auth.add_user(USER, PASSWORD)
        await setup.auth.grant_role(USER, f"{namespace}-app")
        await setup.auth.init(PASSWORD)
    return {"auth": Password(USER, PASSWORD), "namespace": namespace}


async def when_healthy(change: Callable[[], Awaitable[object]]) -> None:
    """Repeat a change of members, which the leader refuses while it has not heard from them."""

    async def is_accepted() -> bool:
        try:
            await change()
        except NotApplied:
            return False
        return True

    await poll(is_accepted, interval=0.5, deadline=START_SECONDS)


async def grow(cluster: ClusterProcess, root: Client, to: int) -> None:
    """Add members one by one; each becomes a voter by itself once it has caught up."""

    async def all_vote() -> bool:
        return not any(each.is_learner for each in await root.cluster.members())

    while len(cluster.members) < to:
        joiner = cluster.joiner()
        add = partial(root.cluster.add_member, [joiner.peer_url], promote_when_ready=True)
        await when_healthy(add)
        await start(joiner)
        await poll(all_vote, interval=0.05, deadline=START_SECONDS)


async def id_of(client: Client, member: CoordinatorProcess) -> int:
    """Find the ID of a member by its name."""
    [found] = [each for each in await client.cluster.members() if each.name == member.name]
    return found.member


async def remove_newest_as_leader(cluster: ClusterProcess, root: Client) -> None:
    """Make the newest member the leader, remove it, and wait until it has ended by itself.

    The first member is left for the test to kill: a removal would tell its clients of the others.
    """
    member = cluster.members[-1]
    id = await id_of(root, member)
    await root.cluster.move_leader(id)
    await when_healthy(partial(root.cluster.remove_member, id))
    await asyncio.to_thread(member.wait_until_ended, START_SECONDS)
    assert "was removed from the cluster" in member.output()
    cluster.remove(member)
