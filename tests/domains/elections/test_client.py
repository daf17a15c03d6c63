"""Planned hand-over through the client, against a real coordinator."""

from __future__ import annotations

import asyncio
import platform
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from coordinator_sdk import Client, InvalidRequest, LeadershipLost, NotFound, sync
from coordinator_sdk.elections import Leadership

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]

Stand = Callable[[str, str], Awaitable[None]]


@pytest.fixture
async def stand(client: Client, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stand]:
    """Stands for an election behind others, as a process of some host would."""
    candidacies: list[asyncio.Task[Leadership]] = []

    async def stand(name: str, host: str) -> None:
        monkeypatch.setattr(platform, "node", lambda: host)
        term = client.elections.lead(name, session=await client.sessions.open(), owner=host)
        candidacies.append(asyncio.create_task(term.campaign()))
        while not term.position:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.001)

    yield stand
    for candidacy in candidacies:
        candidacy.cancel()
    await asyncio.gather(*candidacies, return_exceptions=True)


async def test_a_hand_over_elects_the_named_host(client, stand):
    """The leader sees the request and its reason; no other candidate leads in between."""
    async with client.elections.lead("planned") as term:
        assert not term.asked_to_leave
        for host in ("host-2", "host-3"):
            await stand("planned", host)
        asked = await client.elections.hand_over("planned", to="host-3", reason="deploy")
        assert (asked.token, asked.host) == (term.token, "host-3")
        await term.asked_to_leave.wait()
        assert term.asked_to_leave
        assert term.asked_to_leave.reason == "deploy"
        leader = (await client.elections.get("planned")).leader
        assert (leader.token, leader.asked_to_leave) == (term.token, "deploy")
        await client.kv.put("work", "the last", guard=term)
    leader = (await client.elections.get("planned")).leader
    assert (leader.owner, leader.asked_to_leave) == ("host-3", "")


async def test_a_leader_that_ignores_a_hand_over_is_replaced(client, stand):
    """Its body is cancelled as if its leadership had been lost, and it gets the reason."""

    async def stay() -> None:
        async with client.elections.lead("stubborn"):
            await stand("stubborn", "host-2")
            await client.elections.hand_over("stubborn", within=0.05, reason="deploy")
            await asyncio.Event().wait()

    with pytest.raises(LeadershipLost, match="did not leave in time when asked to: deploy"):
        await stay()
    leader = (await client.elections.get("stubborn")).leader
    assert leader.owner == "host-2"


async def test_an_impossible_hand_over_is_rejected(client):
    """Without a successor the leader is not asked to leave, and an invalid argument is named."""
    async with client.elections.lead("lonely") as term:
        with pytest.raises(NotFound, match="nobody waits for 'lonely'"):
            await client.elections.hand_over("lonely")
        with pytest.raises(InvalidRequest, match="within"):
            await client.elections.hand_over("lonely", within=0)
        assert not term.asked_to_leave


def test_the_sync_client_hands_over_a_lock(server):
    """The sync client can hand over too; the next holder is not asked to leave."""
    with sync.Client(server.url) as client, ThreadPoolExecutor(1) as pool:
        lock, successor = client.locks.lock("plain"), client.locks.lock("plain", owner="next")
        with lock:
            assert not lock.asked_to_leave
            granted = pool.submit(successor.acquire)
            while not successor.position:
                time.sleep(0.001)
            assert client.locks.hand_over("plain", reason="deploy").successor == "next"
            assert lock.asked_to_leave.wait(30)
            assert lock.asked_to_leave
            assert lock.asked_to_leave.reason == "deploy"
        assert not granted.result().asked_to_leave
        successor.release()
        with lock:
            assert not lock.asked_to_leave
