"""Promises about reads."""

from __future__ import annotations

import asyncio
import random
from functools import partial
from typing import Any

import pytest

from coordinator.api.reading import filled, fresh
from coordinator.state.keyspace.records import USER
from coordinator_sdk import Client
from coordinator_sdk.errors import Compacted, CoordinatorError, NoLeader
from coordinator_sdk.protocol.kv import Compact, Delete, Put, Range
from tests.node.running import value
from tests.sdk.server import fake_server
from tests.simulation.cluster import Host
from tests.support.virtual import VirtualCluster, play


def is_new(members: VirtualCluster, old: Host) -> bool:
    """Return whether there is another leader."""
    return members.cluster.leader not in (None, old)


@pytest.mark.guarantee("linearizable-reads")
def test_reads_see_every_acknowledged_write():
    """Any member's answer, even from a leader that does not know yet that it is cut off, includes
    every write that was acknowledged before the read."""

    async def scene(members: VirtualCluster) -> None:
        cut, late, answers = members.cluster.switchboard, [], []

        def answered(node: Any, asked: int, error: CoordinatorError | None) -> None:
            answers.append(error)
            if error is None and int(value(node, b"n") or 0) < asked:
                late.append((node.member_id, asked))

        for number in range(1, 80):
            await members.leader().execute(Put(b"n", b"%d" % number))
            for host in members.hosts:
                assert host.node is not None
                host.node.read(partial(answered, host.node, number))
            if number % 20 == 10:
                old = members.cluster.leader
                assert old is not None
                for host in members.hosts:
                    if host is not old:
                        cut.cut(old.name, host.name)
                        cut.cut(host.name, old.name)
                await members.until(partial(is_new, members, old))
            if number % 20 == 0:
                cut.heal_all()
        assert late == []
        assert answers.count(None) > 100

    play(scene)


@pytest.mark.guarantee("serializable-reads")
def test_any_member_answers_without_a_leader():
    """An isolated member answers serializable reads, reports for how long it has been isolated, and
    rejects reads that ask for a lower age, also after a restart."""

    async def scene(members: VirtualCluster) -> None:
        await members.leader().execute(Put(b"k", b"v"))
        node, others = members.node(0), members.hosts[1:]
        outcomes: list[CoordinatorError | None] = []
        node.read(outcomes.append, serializable=True, max_staleness_ms=1)
        await members.until(lambda: outcomes)
        for host in others:
            host.crash()
        crashed = members.cluster.loop.now
        refused: list[CoordinatorError | None] = []
        for _ in range(20):
            outcomes.clear()
            await asyncio.sleep(1)
            node.read(outcomes.append, serializable=True)
            node.read(outcomes.append, serializable=True, max_staleness_ms=3_600_000)
            assert outcomes == [None, None]
            assert value(node, b"k") == b"v"
            node.read(refused.append, serializable=True, max_staleness_ms=500)
        away_ms = (members.cluster.loop.now - crashed) * 1000
        assert away_ms - 1000 < node.cluster.leader_watch.leaderless_ms < away_ms + 1000
        assert [type(answer) for answer in refused] == [NoLeader] * 20
        members.hosts[0].crash()
        members.hosts[0].boot()
        await members.until(lambda: members.hosts[0].node is not None)
        outcomes.clear()
        members.node(0).read(outcomes.append, serializable=True)
        assert outcomes == [None]
        assert value(members.node(0), b"k") == b"v"

    play(scene)


@pytest.mark.guarantee("monotonic-reads")
@pytest.mark.production
async def test_reads_of_one_client_are_monotonic():
    """A client asks every member for a state no older than what it has seen, and a lagging member
    does not answer from its own state."""
    asked: list[Range] = []
    async with fake_server() as server, Client(server.url) as client:
        server.cluster.refuse = lambda body: asked.append(body) if type(body) is Range else None
        seen = 0
        for _ in range(5):
            await client.kv.get("a", serializable=True)
            assert asked[-1].min_revision >= seen
            seen = (await client.kv.put("a", "x")).revision


@pytest.mark.guarantee("monotonic-reads")
def test_a_lagging_member_returns_no_stale_state():
    """A member that is cut off from newer writes refuses, or waits until it has caught up."""

    async def scene(members: VirtualCluster) -> None:
        behind = members.followers()[0]
        host = next(host for host in members.hosts if host.node is behind)
        for other in members.hosts:
            if other is not host:
                members.cluster.switchboard.cut(other.name, host.name)
        revision = (await members.leader().execute(Put(b"k", b"new"))).revision
        seen: list[bytes | None] = []

        def answered(error: CoordinatorError | None) -> None:
            if error is None:
                seen.append(value(behind, b"k"))

        for _ in range(20):
            behind.read(answered, min_revision=revision, serializable=True)
            await asyncio.sleep(0.2)
        members.cluster.switchboard.heal_all()
        await members.until(lambda: behind.revision >= revision)
        behind.read(answered, min_revision=revision, serializable=True)
        assert set(seen) == {b"new"}

    play(scene)


@pytest.mark.medium
@pytest.mark.guarantee("historical-reads")
def test_past_revisions_are_readable_until_compacted(size: int):
    """Every revision can be read as it was until it is compacted; after that the error says so."""

    async def scene(members: VirtualCluster) -> None:
        rng, node = random.Random(1), members.leader()
        reader = (members.followers() or [node])[0]
        now: dict[bytes, bytes] = {}
        past: dict[int, dict[bytes, bytes]] = {}
        for number in range(150):
            key = b"k%d" % rng.randrange(5)
            if rng.random() < 0.3:
                outcome = await node.execute(Delete(key))
                now.pop(key, None)
            else:
                now[key] = b"%d" % number
                outcome = await node.execute(Put(key, now[key]))
            past[outcome.revision] = dict(now)

        async def read(revision: int) -> dict[bytes, bytes]:
            await fresh(reader)
            found = reader.keyspace.range(Range(b"k", b"l", revision=revision, space=USER))
            return {one.key: one.value for one in (await filled(reader, found)).kvs}

        for revision, state in past.items():
            assert await read(revision) == state
        middle = sorted(past)[len(past) // 2]
        await node.execute(Compact(middle))
        for revision, state in past.items():
            if revision >= middle:
                assert await read(revision) == state
                continue
            with pytest.raises(Compacted):
                await read(revision)

    play(scene, size)
