"""A member keeps nothing for an operation that has been undone, however often it is repeated."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.topics import traces
from coordinator_sdk.protocol.kv import Compact, Put
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicDelete, TopicPublish
from tests.leaks.batches import SIZES, assert_stops_growing, repeat
from tests.leaks.census import Census
from tests.leaks.connection import connected
from tests.leaks.cycles import CYCLES, NAMESPACE, NOT_REPEATED, OBSERVERS, Cycle, Round
from tests.leaks.member import DAY_MS, ProductionMember, production_member, table_of

RETAINED_MAX = 1000
"""Most rounds before time passes; the cluster retains no more discovery tokens than this."""


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[ProductionMember]:
    async with production_member(tmp_path) as running:
        yield running


def family_of(tag: str) -> str:
    return tag.partition(".")[0]


@pytest.mark.slow
async def test_every_operation_has_a_cycle_or_a_reason(member: ProductionMember) -> None:
    tags = table_of(member).keys()
    families = {family for each in CYCLES.values() for family in each}
    assert {family_of(tag) for tag in tags - NOT_REPEATED.keys()} <= families
    assert NOT_REPEATED.keys() <= tags


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("cycle", CYCLES)
async def test_a_second_batch_adds_nothing(
    member: ProductionMember, cycle: Cycle, size: int
) -> None:
    kinds, alone = table_of(member), asyncio.Lock()
    async with connected(member.url) as connection:
        session = (await connection.call(SessionOpen(DAY_MS, application="leaks"))).session
        for request in OBSERVERS:
            await connection.open(request)

        async def run_round(name: str) -> None:
            round = Round(member.url, connection, kinds, alone, name, {"session": session})
            await cycle(round)
            await round.end()

        async def add_trace(name: str) -> None:
            await connection.call(TopicPublish(NAMESPACE, name, b""))
            await connection.call(TopicDelete(NAMESPACE, name))

        async def run_batch(count: int) -> None:
            for done in range(0, count, RETAINED_MAX):
                await repeat(run_round, min(RETAINED_MAX, count - done))
                await member.scrape()
                await member.pass_retention([session])
                await connection.log_in()
            # The traces of topics are summarized in bulk, so each census is taken right after that.
            if kept := traces.matching(NowView(member.node.keyspace), NAMESPACE, ">"):
                await repeat(add_trace, traces.TRACES_MAX - len(kept))
                await member.pass_retention([session])
                await connection.log_in()
            revision = (await connection.call(Put(b"last", b""))).revision
            await connection.call(Compact(revision, physical=True))
            await member.finish_due_work([session])

        await assert_stops_growing(
            run_batch, partial(Census, member.app, caches=member.caches), size
        )
    wanted = {tag for tag in kinds.keys() - NOT_REPEATED.keys() if family_of(tag) in CYCLES[cycle]}
    assert {tag for tag in wanted if connection.succeeded[tag] < size} == set(), (
        "add these to the cycle"
    )
