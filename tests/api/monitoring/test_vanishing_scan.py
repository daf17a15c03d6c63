"""Services and elections that lose their last process, with a driven clock."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.api.monitoring.monitor import VANISHED_MAX
from coordinator.cli.cluster.doctor import _reported
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionResign
from coordinator_sdk.protocol.monitoring import ClusterFindings, FindingProcess
from coordinator_sdk.protocol.namespaces import NamespaceAdd, NamespaceRemove
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

PROCESS = FindingProcess("worker.py", "host-7", 42, "127.0.0.1", "")
KINDS = "election_vanished", "service_vanished"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def start(member: Monitored, name: str, owner: str = "a") -> int:
    """Join the service and the election of a name, and return the session."""
    session = await member.session()
    await member.call(ServiceRegister(NS, name, session, owner, address="10.0.0.5", port=80))
    await member.call(ElectionCampaign(NS, name, session, owner))
    return session


async def vanished(member: Monitored, user: str = "") -> list[tuple[str, str]]:
    answer = await member.call(ClusterFindings(), user)
    return sorted((each.domain, each.name) for each in answer.vanished)


async def test_a_crash_is_listed_at_once_and_then_reported(member: Monitored) -> None:
    """The findings name the last process, also after a restart, and are warnings in doctor."""
    for session in [await start(member, "cron", owner) for owner in ("first", "last")]:
        assert await vanished(member) == []
        await member.node.expire([session])
    lost_ms = member.node.machine.clock_ms
    assert await vanished(member) == [("elections", "cron"), ("services", "cron")]
    assert await member.found() == []
    await member.wait(30)
    for is_restarted in (False, True):
        if is_restarted:
            await member.restart()
            while len(await member.found()) < 2:
                await member.wait(1)
                await asyncio.sleep(0.01)  # The history is read from disk, in a thread.
        service, election = await member.findings()
        assert "worker.py on host-7 (pid 42, last)" in election.found
        assert "'last' at 10.0.0.5:80" in service.found
        assert election.process == service.process == PROCESS
        assert election.since_ms == pytest.approx(lost_ms, abs=1000)
        for row in _reported([election, service]):
            assert row.level == "warn"
            assert "worker.py on host-7 (pid 42) at 127.0.0.1" in str(row)
    await member.call(SessionClose(await start(member, "cron")))
    assert await vanished(member) == []
    await member.wait(7)
    assert await member.found() == []


async def test_an_orderly_end_is_not_reported(member: Monitored) -> None:
    """Neither a resignation nor an exit is a loss, even after a crash of another process."""
    session = await member.session()
    term = await member.call(ElectionCampaign(NS, "resigned", session, "a"))
    await member.call(ElectionResign(NS, "resigned", session, "a", term.token))
    await member.node.expire([session])
    crashed, successor = [await start(member, "closed", owner) for owner in "ab"]
    await member.node.expire([crashed])
    await member.call(SessionClose(successor))
    await member.wait(30)
    assert await vanished(member) == []
    await member.assert_never_reported(*KINDS)


async def test_a_loss_is_listed_for_an_hour(member: Monitored) -> None:
    await member.node.expire([await start(member, "cron")])
    await member.wait(3000, step=100)
    assert await member.found() == []
    assert len(await vanished(member)) == 2
    await member.wait(700, step=100)
    assert await vanished(member) == []


async def test_many_losses_do_not_displace_those_of_another_namespace(member: Monitored) -> None:
    await member.node.expire([await start(member, "cron")])
    session = await member.session()
    names = [f"shard-{number}" for number in range(VANISHED_MAX)]
    await asyncio.gather(
        *(member.call(ElectionCampaign("team", name, session, "a")) for name in names)
    )
    await member.node.expire([session])
    elections = [name for domain, name in await vanished(member) if domain == "elections"]
    assert "cron" in elections
    assert len(elections) == VANISHED_MAX


async def test_losses_end_with_their_namespace(member: Monitored) -> None:
    """A new namespace of the same name has only its own losses, also after a restart."""

    async def add_and_crash(name: str) -> None:
        await member.call(NamespaceAdd("team"))
        session = await member.session()
        await member.call(ServiceRegister("team", name, session, "a"))
        await member.call(ElectionCampaign("team", name, session, "a"))
        await member.node.expire([session])
        await member.wait(30)
        assert await member.found() == [(kind, name) for kind in KINDS]

    await add_and_crash("old")
    await member.call(NamespaceRemove("team"))
    await member.wait(15)
    assert await member.found() == await vanished(member) == []
    await add_and_crash("new")
    await member.restart()
    while len(await member.found()) < 2:
        await member.wait(1)
        await asyncio.sleep(0.01)  # The history is read from disk, in a thread.
    assert await vanished(member) == [("elections", "new"), ("services", "new")]


async def test_a_user_learns_only_what_it_may_read(member: Monitored) -> None:
    """An object needs the right to read it, and its process the right to read the session."""
    await member.node.expire([await start(member, name) for name in ("mine", "theirs")])
    rights = {
        "voter": [("election:read", NS, "mine")],
        "caller": [("service:read", NS, "mine"), ("session:read", "*", "other.py")],
        "operator": [("service:read", NS, "mine"), ("session:read", "*", "worker.py")],
        "stranger": [("election:read", "team", "*"), ("cluster:read", "*", "*")],
    }
    for user, permissions in rights.items():
        await member.node.execute(auth.UserAdd(user, password_hash="hash"))
        await member.node.execute(auth.RoleAdd(user))
        await member.node.execute(auth.UserGrantRole(user, user))
        for each in permissions:
            await member.node.execute(auth.RoleGrant(user, domain=auth.DomainPermission(*each)))
    await member.call(auth.AuthInit("correct horse battery staple"))
    await member.wait(30)
    for user, domains, process, secrets in (
        ("voter", ["elections"], None, ("theirs", "10.0.0.5", "127.0.0.1")),
        ("caller", ["services"], None, ("theirs", "worker.py", "host-7", "127.0.0.1")),
        ("operator", ["services"], PROCESS, ("theirs",)),
        ("stranger", [], None, ("mine", "theirs", "worker.py")),
    ):
        assert await vanished(member, user) == [(domain, "mine") for domain in domains]
        found = [(each.domain, each.process) for each in await member.findings(user)]
        assert found == [(domain, process) for domain in domains]
        seen = repr([await member.call(ClusterFindings(), user), await member.events(user=user)])
        assert [secret for secret in secrets if secret in seen] == [], user
