"""Work sharing (`groups.share`) through the client, against a real coordinator."""

from __future__ import annotations

import asyncio
import itertools
import threading

import pytest

from coordinator_sdk import Client, GuardFailed, InvalidRequest, LimitDiffers, sync
from coordinator_sdk.groups._shares import division
from coordinator_sdk.protocol.locks import LockCancel
from coordinator_sdk.shares import OwnParts, Share
from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.interrupting import Interrupter

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]


async def has(share: Share, count: int) -> OwnParts:
    """Go on until this process has so many parts."""
    async for parts in share:
        if len(parts) == count:
            return parts
    raise AssertionError("it has ended")


async def test_parts_are_divided_among_the_current_members(client: Client) -> None:
    """The first member has all parts; with a second each has half; they return when it leaves."""
    async with client.groups.share("shards", 8) as first:
        assert [*await anext(first)] == [*range(8)]
        second = client.groups.share("shards", 8)
        waiting = asyncio.create_task(has(second, 4))
        kept = await anext(first)
        assert len(kept) == 4
        assert kept.changed.is_set(), "what has to go is given back with the next step"
        assert not waiting.done()
        following = asyncio.create_task(anext(first))
        taken = await waiting
        assert sorted([*kept, *taken]) == [*range(8)]
        number, part = next(iter(taken.items()))
        await client.kv.put(f"shards/{number}", "mine", guard=part)
        assert (await client.locks.get(f"shards/{number}")).holder is not None
        guard = part.guard()
        await second.close()
        assert await anext(second, None) is None
        assert len(await following) in (4, 8)
        await has(first, 8)
        with pytest.raises(GuardFailed):
            await client.kv.put(f"shards/{number}", "mine", guard=guard)
    assert await client.locks.list("shards") == []
    assert await client.groups.list("shards") == []


@pytest.mark.medium
async def test_parts_of_a_lost_process_go_to_the_others(server: CoordinatorProcess) -> None:
    """When a process's session ends, its parts go to the others; it then gets a new share."""
    async with Client(server.url) as lost, Client(server.url) as other:
        first, second = lost.groups.share("lost", 6), other.groups.share("lost", 6)
        async with first, second:
            await has(first, 6)
            taking = asyncio.create_task(has(second, 3))
            parts = await has(first, 3)
            keeping = asyncio.create_task(anext(first))
            await taking
            part = next(iter((await keeping).values()))
            following = asyncio.create_task(has(second, -1))
            assert part.session is not None
            await part.session.close()
            assert len(await anext(first)) < 3
            await has(first, 3)
            assert parts.changed.is_set()
            following.cancel()


async def test_parts_of_a_removed_process_go_to_the_others(client: Client) -> None:
    """A hung process is removed: its parts are denied to it and go to the others at once."""
    async with (
        client.groups.share("hung", 4) as hung,
        client.groups.share("hung", 4) as other,
    ):
        parts = await has(hung, 4)
        joining = asyncio.create_task(has(other, 4))
        await parts.changed.wait()
        guard = parts[3].guard()
        members = (await client.groups.get("hung")).places
        await client.groups.remove("hung", members[0].ticket, "it hangs")
        async with asyncio.timeout(20):
            await joining
        with pytest.raises(GuardFailed):
            await client.kv.put("hung/3", "late", guard=guard)
        await parts[3].lost.wait()
        assert parts[3].reason_lost == "it hangs"


async def test_a_cancelled_iteration_still_releases_its_parts(client: Client) -> None:
    """Parts that the next iteration was to release reach their new owner even if it is
    cancelled."""
    async with (
        client.groups.share("cancelled", 4) as first,
        client.groups.share("cancelled", 4) as second,
    ):
        await has(first, 4)
        taking = asyncio.create_task(has(second, 2))
        await has(first, 2)
        step = asyncio.create_task(anext(first))
        await asyncio.sleep(0)
        step.cancel()
        async with asyncio.timeout(20):
            await taking


@pytest.mark.parametrize("had", [0, 1])
async def test_closing_a_share_ends_a_waiting_iteration(client: Client, had: int) -> None:
    """An iteration that is joining or waiting for other parts ends, and nothing stays held."""
    share = client.groups.share("closed", 4)
    before = [await anext(share) for _ in range(had)]
    step = asyncio.create_task(anext(share, None))
    await (client.cluster.ping() if had else asyncio.sleep(0))
    await share.close()
    async with asyncio.timeout(20):
        assert await step is None
    assert all(parts.changed.is_set() for parts in before)
    assert await client.locks.list("closed") == []
    assert await client.groups.list("closed") == []


@pytest.mark.medium
async def test_a_cancelled_ticket_for_a_part_is_requested_again(client: Client) -> None:
    """If a third party cancels the wait for a part, the process still gets the part."""
    async with (
        client.groups.share("asked", 2) as first,
        client.groups.share("asked", 2) as second,
    ):
        await has(first, 2)
        taking = asyncio.create_task(has(second, 1))
        while not (queue := (await client.locks.get("asked/1")).queue):  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.01)
        await client._connection.call(LockCancel("default", "asked/1", queue[0].ticket))
        await has(first, 1)
        giving = asyncio.create_task(anext(first))
        async with asyncio.timeout(20):
            assert [*await taking] == [1]
        giving.cancel()


def test_every_client_assigns_parts_the_same_way() -> None:
    """Which member has which parts is part of the protocol."""
    assert [*map(sorted, division(8, 3))] == [[0, 1, 2], [5, 6, 7], [3, 4]]
    assert [*map(sorted, division(7, 4))] == [[0, 1], [5, 6], [2, 3], [4]]
    assert [*map(sorted, division(2, 3))] == [[0], [1], []]


@pytest.mark.medium
async def test_a_different_number_of_parts_is_rejected(client: Client) -> None:
    """All programs have to divide the work in the same way."""
    async with client.groups.share("odd", 3) as share:
        await anext(share)
        with pytest.raises(LimitDiffers, match="has 3 parts, not 4: pass the same number"):
            await anext(client.groups.share("odd", 4))
        with pytest.raises(LimitDiffers, match="has 3 parts, not none"):
            await client.groups.join("odd").__aenter__()
    for parts in (0, 10_001):
        with pytest.raises(InvalidRequest, match="parts: must be from 1 to 10000"):
            client.groups.share("odd", parts)


@pytest.mark.medium
def test_the_sync_client_supports_shares(server: CoordinatorProcess) -> None:
    """Ordinary threads get their parts without `await`, each with its lock."""
    with sync.Client(server.url) as client, client.groups.share("threads", 3) as share:
        parts = next(share)
        assert [*parts] == [0, 1, 2]
        client.kv.put("threads/0", "mine", guard=parts[0])
        assert not parts.changed.is_set()
        parts[0].check()


@pytest.mark.medium
def test_an_interrupted_iteration_loses_no_part(server: CoordinatorProcess) -> None:
    """A set of parts that an interrupted thread missed is returned next; until then it holds the
    previous one."""
    with sync.Client(server.url) as client, sync.Client(server.url) as other:
        for step in itertools.count(1):
            name = f"interrupted-{step}"
            with client.groups.share(name, 2) as share, other.groups.share(name, 2) as second:
                former = next(share)
                # The other one joins, so that a part has to go: the next set is another one.
                joining = threading.Thread(target=next, args=(second, None))
                joining.start()
                former.changed.wait()
                is_interrupted = Interrupter(step, every=False).run(lambda: next(share))
                if is_interrupted:
                    assert [*next(share)] == [0]
                    assert all(part.held for part in former.values())
            joining.join()
            if not is_interrupted:
                break
