"""A rolling upgrade from a released version fails no call and ends no session."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

from coordinator.wire.command import FORMAT
from coordinator_sdk import Client
from coordinator_sdk.errors import Unavailable
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.chaos.load import Load
from tests.releases.answers import ask
from tests.releases.released import Release, today
from tests.support.processes import START_SECONDS, leader_of
from tests.support.waiting import block_until

PACE_SECONDS = 0.04
"""Clients that never pause would use a whole core."""
WAITING_PACE_SECONDS = 0.5
"""Their pace while no member stops and no leader changes."""


async def lead(cluster: ClusterProcess, member: CoordinatorProcess) -> None:
    """Have a member lead."""
    id = int(member.status(START_SECONDS)["member"], 16)
    async with Client(*cluster.urls) as client:
        while await leader_of(cluster) is not member:
            try:
                await client.cluster.move_leader(id)
            except Unavailable:
                continue


def check_hash_chains(cluster: ClusterProcess) -> None:
    """Wait until every member's hash chain has matched the majority's at the end of the log."""
    index = max(member.status(START_SECONDS)["applied_index"] for member in cluster.members)

    def agrees(member: CoordinatorProcess) -> bool:
        text = str(ask(member.url, "GET", "/metrics")[1])
        gauges = dict(re.findall(r"^coordinator_states_(\w+) (\S+)$", text, re.MULTILINE))
        assert float(gauges["differing"]) == float(gauges["rebuilt_total"]) == 0
        return float(gauges["compared_index"]) >= index

    for member in cluster.members:  # Members compare once a second, and their metrics are costly.
        block_until(f"equal hash chains at entry {index}", partial(agrees, member), pause=0.5)


async def replace(
    cluster: ClusterProcess,
    load: Load,
    take: Callable[[CoordinatorProcess], None],
    members: list[CoordinatorProcess],
    *,
    all_lead: bool = True,
) -> None:
    """Have some members run another release, one after the other. After each restart all lead in
    turn, or only the member that was restarted, and the hash chains are compared."""
    for member in members:
        await asyncio.to_thread(member.stop)
        take(member)
        with load.slowed(WAITING_PACE_SECONDS):
            await asyncio.to_thread(member.start, 60)
        await load.until_acknowledged(100)
        for other in cluster.members if all_lead else [member]:
            await lead(cluster, other)
            await load.until_acknowledged(100)
        assert all(one.is_running for one in cluster.members), cluster.output()
        with load.slowed(WAITING_PACE_SECONDS):
            await asyncio.to_thread(check_hash_chains, cluster)
        await load.until_all_write()  # The next stop meets the full load.


async def upgrade_under_load(release: Release, tmp_path: Path) -> None:
    """While members of both releases live together, each kind leads in turn; no call fails, nothing
    acknowledged is lost or doubled, no session ends, no member stops. The later format is used from
    the last upgrade on, and a member of the old release is turned away then, with the reason.
    Before that, two members are upgraded and rolled back. If both releases have the same format,
    all members go back in the end."""
    cluster = ClusterProcess(tmp_path, options=("--log-level", "info"))
    for member in cluster.members:
        release.take(member)
    try:
        await asyncio.to_thread(cluster.start, 60)
        async with Load(cluster.url, pace=PACE_SECONDS) as load:
            await load.until_acknowledged(100)
            await replace(cluster, load, today, cluster.members[:2], all_lead=False)
            await replace(cluster, load, release.take, cluster.members[:2], all_lead=False)
            await replace(cluster, load, today, cluster.members)
            if release.can_return:
                await replace(cluster, load, release.take, cluster.members, all_lead=False)
            assert await load.finish() == []
            assert load.notes.sessions_lost == 0
            assert load.notes.in_doubt == 0
        for member in cluster.members:
            assert member.status(START_SECONDS)["format"] == FORMAT
            assert member.status(START_SECONDS)["alarms"] == []
        assert "differ" not in cluster.output()  # They compare their states all the time.
        if release.can_return:
            return
        late = cluster.members[0]
        await asyncio.to_thread(late.stop)
        release.take(late)
        late.spawn()
        assert late.wait_until_ended() != 0
        assert release.format_refusal in late.output()
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
