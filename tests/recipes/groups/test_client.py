"""Groups through the client, against a real coordinator."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from threading import Thread

import pytest

from coordinator_sdk import (
    AcquireTimeout,
    Client,
    Conflict,
    ConnectionLost,
    GenerationChanged,
    GroupMember,
    GuardFailed,
    InvalidRequest,
    LimitDiffers,
    MembershipLost,
    NotFound,
    NotHeld,
    WouldDeadlock,
    sync,
)
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]


async def joined(stack: AsyncExitStack, client: Client, name: str, size: int) -> list[GroupMember]:
    """Join with as many members as the group is for; gives them by rank."""
    members = [client.groups.join(name, size=size) for _ in range(size)]
    await asyncio.gather(*[stack.enter_async_context(member) for member in members])
    return sorted(members, key=lambda member: member.rank)


async def test_members_start_together_and_meet_at_barriers(client: Client) -> None:
    """All have one generation and ranks without a gap, and pass a barrier when the last one
    arrives."""
    passed: list[int] = []

    async def work(number: int) -> tuple[int, int, int]:
        async with client.groups.join("training/42", size=8, timeout=20) as member:
            for epoch in range(3):
                await member.barrier(f"epoch-{epoch}", timeout=20)
                passed.append(epoch)
            return member.rank, member.size, member.generation

    places = await asyncio.gather(*map(work, range(8)))
    assert sorted(places) == [(rank, 8, places[0][2]) for rank in range(8)]
    assert passed == [epoch for epoch in range(3) for _ in range(8)]
    assert await client.groups.list("training") == []


@pytest.mark.medium
async def test_a_lost_member_aborts_the_barrier(client: Client) -> None:
    """Waiting members get `GenerationChanged`; with a new member all continue in a new
    generation."""
    async with AsyncExitStack() as stack:
        first, second, third = await joined(stack, client, "loss", 3)
        generation = first.generation
        waiting = [asyncio.create_task(member.barrier("a")) for member in (first, second)]
        while (await client.groups.get("loss")).arrived != 2:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.01)
        shown = await client.groups.get("loss")
        assert [place.has_arrived for place in shown.places] == [True, True, False]
        gone = next(place for place in shown.places if place.rank == third.rank)
        await client.groups.remove("loss", gone.ticket, "it hangs")
        for task in waiting:
            with pytest.raises(GenerationChanged, match="`regroup` to continue"):
                await task
        with pytest.raises(GenerationChanged):
            first.check()
        with pytest.raises(AcquireTimeout, match="did not have 3 participants within 0.01 s"):
            await first.regroup(timeout=0.01)
        await third.lost.wait()
        assert third.reason_lost == "it hangs"
        with pytest.raises(MembershipLost):
            await third.barrier()
        fourth = client.groups.join("loss", size=3)
        regrouping = asyncio.gather(first.regroup(), second.regroup())
        await stack.enter_async_context(fourth)
        await regrouping
        members = (first, second, fourth)
        assert sorted(member.rank for member in members) == [0, 1, 2]
        assert {member.generation for member in members} == {first.generation}
        assert first.generation > generation
        await asyncio.gather(*[member.barrier("b") for member in members])
        # `third` has been lost: leaving its body says so.
        with pytest.raises(MembershipLost):
            await stack.aclose()


@pytest.mark.medium
async def test_a_removed_member_is_cancelled(client: Client) -> None:
    """The body of a removed member is cancelled, like that of a lost lock."""

    async def work() -> None:
        async with client.groups.join("out"):
            await asyncio.Event().wait()

    working = asyncio.create_task(work())
    while not (places := (await client.groups.get("out")).places):  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)
    await client.groups.remove("out", places[0].ticket, "too slow")
    with pytest.raises(MembershipLost, match="place in group 'out' was lost: too slow"):
        await working
    with pytest.raises(NotFound):
        await client.groups.remove("out", places[0].ticket, "too slow")


@pytest.mark.medium
async def test_the_last_barrier_passes_though_others_leave_at_once(client: Client) -> None:
    """A member that learns late that all had arrived passes, and gets no generation change
    instead."""

    async def work() -> None:
        async with client.groups.join("end", size=5) as member:
            await member.barrier("done")

    for _ in range(20):
        await asyncio.gather(*[work() for _ in range(5)])


async def test_a_reserve_member_replaces_one_that_left(client: Client) -> None:
    """A member in reserve starts once another member has left."""
    async with client.groups.join("spare", size=1) as first:
        spare = client.groups.join("spare", size=1)
        beginning = asyncio.create_task(spare.__aenter__())
        while not (await client.groups.get("spare")).reserve:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.01)
        assert not beginning.done()
        assert not spare.held
        with pytest.raises(NotHeld):
            await client.kv.put("spare", "too early", guard=spare)
        generation = first.generation
    await beginning
    assert (spare.rank, spare.size) == (0, 1)
    assert spare.generation > generation
    await spare.__aexit__(None, None, None)


@pytest.mark.medium
async def test_a_reserve_member_that_stops_waiting_is_removed(client: Client) -> None:
    """A member that no longer waits for a rank does not get one."""
    async with client.groups.join("no spare", size=1):
        with pytest.raises(AcquireTimeout):
            await client.groups.join("no spare", size=1, timeout=0.05).__aenter__()
        async with asyncio.timeout(10):
            while (await client.groups.get("no spare")).reserve:  # noqa: ASYNC110 - nobody tells
                await asyncio.sleep(0.01)


async def test_a_group_without_a_size_accepts_joins_and_leaves(client: Client) -> None:
    """Without a size, each join or leave starts a new generation for the others."""
    async with client.groups.join("open") as first:
        assert (first.rank, first.size) == (0, 1)
        async with client.groups.join("open") as second:
            assert (second.rank, second.size) == (1, 2)
            await first.changed.wait()
            assert first.size == 1, "until it regroups"
            await first.regroup()
            assert (first.size, first.generation) == (2, second.generation)
            guard = second.guard()
            await client.kv.put("open/shard-1", "mine", guard=second)
        await first.changed.wait()
        await first.regroup()
        assert first.size == 1
        with pytest.raises(GuardFailed):
            await client.kv.put("open/shard-1", "mine", guard=guard)


@pytest.mark.medium
async def test_a_barrier_wait_can_be_resumed_after_a_timeout(client: Client) -> None:
    """After a timeout the same call resumes waiting; another name or a second task is rejected."""
    async with AsyncExitStack() as stack:
        first, second = await joined(stack, client, "again", 2)
        with pytest.raises(AcquireTimeout, match="not all 2 participants arrived within 0.05 s"):
            await first.barrier("a", timeout=0.05)
        with pytest.raises(Conflict, match="waiting at barrier 'a', not at 'b'"):
            await second.barrier("b")
        waiting = asyncio.create_task(first.barrier("a"))
        await asyncio.sleep(0)
        with pytest.raises(WouldDeadlock, match="already waiting at a barrier"):
            await first.barrier("a")
        await second.barrier("a")
        await waiting


@pytest.mark.medium
async def test_a_timed_out_barrier_must_be_passed_before_the_next(client: Client) -> None:
    """After a timeout a member must wait at the same barrier first, whether or not the others have
    arrived since."""
    async with AsyncExitStack() as stack:
        first, second = await joined(stack, client, "given up", 2)
        with pytest.raises(AcquireTimeout):
            await first.barrier("a", timeout=0.05)
        with pytest.raises(Conflict, match="has arrived at barrier 'a'"):
            await first.barrier("b")
        await second.barrier("a")
        with pytest.raises(Conflict, match="before you use barrier 'b'"):
            await first.barrier("b")
        await first.regroup()
        await first.barrier("a")
        await asyncio.gather(first.barrier("b"), second.barrier("b"))
        await first.regroup()
        await asyncio.gather(first.barrier("c"), second.barrier("c"))
        with pytest.raises(AcquireTimeout):
            await second.barrier("d", timeout=0.05)
        with pytest.raises(Conflict, match="waiting at barrier 'd', not at 'e'"):
            await first.barrier("e")
        await asyncio.gather(first.barrier("d"), second.barrier("d"))


@pytest.mark.medium
async def test_a_barrier_survives_a_broken_connection(
    server: CoordinatorProcess, client: Client
) -> None:
    """A member that waits, or has just arrived, when its connection breaks passes with the
    others."""

    def cut() -> None:
        assert client._connection._socket is not None
        client._connection._socket.abort(ConnectionLost("cut"))

    async with Client(server.url) as other:
        first, second = client.groups.join("cut", size=2), other.groups.join("cut", size=2)
        await asyncio.gather(first.__aenter__(), second.__aenter__())
        waiting = asyncio.create_task(first.barrier("waiting"))
        while (await other.groups.get("cut")).arrived != 1:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.01)
        cut()
        await second.barrier("waiting")
        await waiting
        arriving = asyncio.create_task(first.barrier("arriving"))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        cut()
        await second.barrier("arriving")
        await arriving
        first.check()
        await second.__aexit__(None, None, None)
        await first.__aexit__(None, None, None)


@pytest.mark.medium
async def test_a_join_that_times_out_leaves_the_group(client: Client) -> None:
    """A member that stops waiting for the others leaves nothing; invalid sizes are rejected by
    name."""
    with pytest.raises(AcquireTimeout, match="did not have 2 participants within 0.1 s"):
        async with client.groups.join("few", size=2, timeout=0.1):
            raise AssertionError("never begins")
    while await client.groups.list("few"):  # noqa: ASYNC110 - it leaves in the background
        await asyncio.sleep(0.01)
    async with client.groups.join("few"):
        with pytest.raises(LimitDiffers, match="any number of participants, not 2"):
            await client.groups.join("few", size=2).__aenter__()
    with pytest.raises(InvalidRequest, match="size: must be from 1 to 100000, or 0"):
        client.groups.join("few", size=-1)


@pytest.mark.medium
def test_the_sync_client_supports_groups(server: CoordinatorProcess) -> None:
    """Ordinary threads join, wait at barriers and leave without `await`."""
    ranks: list[int] = []

    def work() -> None:
        with blocking.groups.join("threads", size=3, timeout=20) as member:
            member.barrier("begun", timeout=20)
            member.check()
            assert not member.changed.is_set()
            ranks.append(member.rank)
            member.barrier("done", timeout=20)

    with sync.Client(server.url) as blocking:
        threads = [Thread(target=work) for _ in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert sorted(ranks) == [0, 1, 2]
