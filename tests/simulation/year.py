"""A year with weekly restarts, in which every retention setting must take effect, and not early.

Whole members in virtual time. Playing every tick of a year would take weeks, so the run skips from
one deadline or day to the next, as `coordinator.testing` does, and plays a moment after each.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace

from coordinator.api.reading import NowView
from coordinator.domains.topics import deletion, message_ids
from coordinator.domains.topics import model as topics
from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.node.node import Node
from coordinator.node.persistence import SAVE_SECONDS
from coordinator.recipes.jobs.model import job_key
from coordinator.recipes.latches import model as latches
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol.jobs import JobFinish, JobStart
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import (
    Retention,
    RetentionRuleSet,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.replica.durations import DAY_MS, HOUR_MS, YEAR_MS
from tests.simulation.client import Client
from tests.simulation.cluster import DRIFT_MAX, EPOCH_MS
from tests.simulation.run import Run

SPACE = "default"
WEEK_MS = 7 * DAY_MS
HISTORY_MS = 90 * DAY_MS
WRITING_MS = 250 * DAY_MS
"""After this time nobody writes, and the rest of the history must go all the same."""
LATE_MS = 3 * DAY_MS
"""Allowed delay. The run looks once a day, and a crash loses the time of the last write."""
WRONG_CLOCKS_MS = (0, 0, 0, 0, 3 * YEAR_MS, -EPOCH_MS)
WRONG_MS = 4 * HOUR_MS
"""How long clocks stay wrong after a restart."""
MOMENT_SECONDS = 0.12


@dataclass
class Kept:
    """Something that the cluster must keep for a time, and then delete.

    Attributes:
        late_ms: How much longer the manual allows it to stay.
    """

    name: str
    kept_ms: int
    is_there: Callable[[NowView], object]
    late_ms: int = 0


def has_old_message(view: NowView, topic: str) -> bool:
    return len(view.scan(*topics.messages(SPACE, topic), limit=2)) == 2


def has_topic(view: NowView, topic: str) -> bool:
    record = topics.read_topic(view, SPACE, topic)
    return record is not None and not record.is_deleted


KEPT = (
    Kept("max_age", 80 * DAY_MS, lambda view: has_old_message(view, "audit"), 10 * DAY_MS),
    Kept("max_age of a rule", 320 * DAY_MS, lambda view: has_old_message(view, "a.1"), 40 * DAY_MS),
    Kept("max_idle", 160 * DAY_MS, lambda view: has_topic(view, "carts.1"), 20 * DAY_MS),
    Kept("expire_after of a job", 350 * DAY_MS, lambda view: view.get(job_key(SPACE, "job"))),
    Kept("expire_after of a latch", 30 * DAY_MS, lambda view: latches.find(view, SPACE, "l").count),
    Kept(
        "a message id",
        message_ids.KEPT_MS,
        lambda view: view.get(topics.key_of(message_ids.KIND, SPACE, "audit")),
    ),
    Kept(
        "a deleted topic",
        deletion.DELETED_KEPT_MS,
        lambda view: topics.read_topic(view, SPACE, "deleted"),
    ),
)


class Year(Run):
    """One seed, without any fault but restarts, power cuts and wrong clocks."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        for host in self.cluster.hosts:
            host.reads_format = FORMAT
            retention = f"{HISTORY_MS // HOUR_MS}h"
            host.config = replace(host.config, auto_compaction_retention=retention)
        self._skipped_ms = 0
        self._began = self.loop.now
        self._written: dict[int, int] = {}
        """By revision, the age of the run when it was written."""

    @property
    def _age_ms(self) -> int:
        return self._skipped_ms + int((self.loop.now - self._began) * 1000)

    async def _play(self) -> None:
        for host in self.cluster.hosts:
            host.boot()
        client = self._client()
        await self._store(client)
        for day in range(1, YEAR_MS // DAY_MS + 1):
            if self._age_ms < WRITING_MS:
                await client.change(Put(b"day", b"%d" % day))
                self._written[(await self._leader()).revision] = self._age_ms
            await self._pass(day * DAY_MS - self._age_ms)
            if day * DAY_MS % WEEK_MS == 0:
                await self._restart()
        await self._until_agreed()

    async def _store(self, client: Client) -> None:
        """Create all that is `KEPT`."""
        await client.change(Put(b"begin", b""))
        self._began = self.loop.now
        await client.change(TopicCreate(SPACE, "audit", Retention(max_age_ms=80 * DAY_MS)))
        await client.change(RetentionRuleSet(SPACE, "a.>", max_age_ms=320 * DAY_MS))
        await client.change(RetentionRuleSet(SPACE, "carts.>", max_idle_ms=160 * DAY_MS))
        await client.change(TopicPublish(SPACE, "audit", b"first", id="first"))
        for topic in ("audit", "a.1", "a.1", "carts.1", "deleted"):
            await client.change(TopicPublish(SPACE, topic, self.rng.randbytes(8)))
        await client.change(TopicDelete(SPACE, "deleted"))
        await client.change(LatchArrive(SPACE, "l", "me", 2, expire_after_ms=30 * DAY_MS))
        await client.change(SessionOpen(10_000, 1, "simulation"))
        run = await client.change(JobStart(SPACE, "job", 1, "me"))
        await client.change(
            JobFinish(SPACE, "job", 1, "me", run.token, expire_after_ms=350 * DAY_MS)
        )
        await client.change(SessionClose(1))

    async def _leader(self) -> Node:
        """Wait for a leader that has applied all earlier entries."""
        while True:
            host = self.cluster.leader
            if host is not None and host.node and host.node.machine.term == host.node.term:
                return host.node
            await asyncio.sleep(0.05)

    async def _pass(self, duration_ms: int) -> None:
        """Let time pass, and stop at each deadline."""
        end_ms = self._age_ms + duration_ms
        while self._age_ms < end_ms:
            deadlines_ms = (await self._leader()).replica.clock.times_left_ms(())
            self._skip(max(0, min([end_ms - self._age_ms, *deadlines_ms])))
            await asyncio.sleep(MOMENT_SECONDS)
            self._check(await self._leader())

    def _skip(self, duration_ms: int) -> None:
        """Advance the clocks of all machines, as if their members had kept running."""
        self._skipped_ms += duration_ms
        for host in self.cluster.hosts:
            host.wall_offset_ms += duration_ms
            host.booted_at -= duration_ms / 1000
            if host.node is not None:
                own_ms = round(duration_ms * host.pace)
                host.node.replica.clock.skip(own_ms)
                assert isinstance(host.node.cluster, RaftClusterView)
                host.node.cluster.skip(own_ms)

    async def _restart(self) -> None:
        """Restart the members in turn; all at once after a power cut, or with wrong clocks."""
        hosts = self.cluster.hosts
        wrong_ms, is_power_cut = self.rng.choice(WRONG_CLOCKS_MS), self.rng.random() < 0.2
        if is_power_cut:
            # Days are skipped so quickly that the database's delayed write would lag by several.
            await asyncio.sleep(2 * SAVE_SECONDS)
        for group in [hosts] if wrong_ms or is_power_cut else [[host] for host in hosts]:
            for host in group:
                if is_power_cut:
                    host.crash()
                else:
                    await host.stop()
            for host in group:
                host.wall_offset_ms += wrong_ms
                host.boot()
            while not all(host.is_serving for host in hosts):  # noqa: ASYNC110 - in virtual time
                await asyncio.sleep(0.05)
        await self._pass(WRONG_MS)
        for host in hosts:
            host.wall_offset_ms -= wrong_ms

    def _check(self, node: Node) -> None:
        view, age_ms = NowView(node.keyspace), self._age_ms
        day = age_ms // DAY_MS
        for kept in KEPT:
            if not kept.is_there(view):
                if age_ms < kept.kept_ms * (1 - DRIFT_MAX):
                    self.record.violate(f"{kept.name} ended early, on day {day}")
            elif age_ms > kept.kept_ms + kept.late_ms + LATE_MS:
                self.record.violate(f"{kept.name} has not ended by day {day}")
        compacted = node.keyspace.compact_revision
        for revision, at_ms in self._written.items():
            if revision < compacted and age_ms < at_ms + HISTORY_MS:
                self.record.violate(f"history was compacted early, on day {day}")
            elif revision > compacted and age_ms > at_ms + HISTORY_MS + LATE_MS:
                self.record.violate(f"old history has not been compacted by day {day}")

    def _judge(self) -> list[str]:
        return []
