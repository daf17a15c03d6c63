"""``coordctl doctor``, the log and the metrics name the cause when a member is half alive."""

from __future__ import annotations

import asyncio
import json
import math
import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from coordinator_sdk import Client, Password
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.support import processes
from tests.support.ctl import Ctl
from tests.support.proxy import Network
from tests.support.slow_disk import LOG, SlowDisk
from tests.support.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(120)]

OPTIONS = ("--password-cost", "10")
Disks = dict[CoordinatorProcess, SlowDisk]


@dataclass
class Scene:
    """A cluster with authentication, and a user who may only read its status."""

    leader: CoordinatorProcess
    healthy: CoordinatorProcess
    faulty: CoordinatorProcess

    @classmethod
    async def of(cls, cluster: ClusterProcess) -> Scene:
        leader = await processes.leader_of(cluster)
        healthy, faulty = (each for each in cluster.members if each is not leader)
        async with Client(faulty.url) as client:
            for _ in range(30):  # Several slow syncs move the log off the event loop.
                await client.kv.put("key", "value")
            await client.auth.add_role("reader")
            await client.auth.allow("reader", "cluster:read")
            await client.auth.add_user("reader", "secret")
            await client.auth.grant_role("reader", "reader")
            await client.auth.init("secret")
        for url in cluster.urls:
            async with Client(url, auth=Password("reader", "secret")):
                pass  # The member has applied all of the above.
        return cls(leader, healthy, faulty)

    async def doctor(self, *awaited: str) -> Diagnosis:
        """Run the command at the faulty member until it prints lines for these checks."""

        async def run() -> Diagnosis | None:
            arguments = ("--user", "reader:secret", "doctor", "-w", "json")
            done = await asyncio.to_thread(Ctl(self.faulty.url).run, *arguments)
            assert "make run" not in done.stdout
            found = Diagnosis(done.returncode, json.loads(done.stdout))
            is_complete = all(len(found.levels(each)) >= awaited.count(each) for each in awaited)
            return found if is_complete else None

        diagnosis: Diagnosis = await poll(run, interval=1)
        return diagnosis


@dataclass
class Diagnosis:
    """The exit status and the lines of one run."""

    status: int
    lines: list[dict[str, str]]

    def levels(self, check: str) -> list[str]:
        return [line["level"] for line in self.lines if line["check"].endswith(check)]

    def text(self, check: str) -> str:
        """Return the finding and the advice of a check that has exactly one line."""
        (line,) = [line for line in self.lines if line["check"] == check]
        return f"{line['found']} {line['advice']}"


@pytest.fixture
async def with_disks(tmp_path: Path) -> AsyncIterator[tuple[Scene, Disks]]:
    async with processes.with_slow_disks(tmp_path, options=OPTIONS) as (cluster, disks):
        yield await Scene.of(cluster), disks


@pytest.fixture
async def with_network(tmp_path: Path) -> AsyncIterator[tuple[Scene, Network]]:
    async with processes.cuttable(tmp_path, options=OPTIONS) as (cluster, network):
        yield await Scene.of(cluster), network


async def metric(member: CoordinatorProcess, series: str) -> float:
    async with httpx.AsyncClient(trust_env=False) as http:
        lines = (await http.get(f"{member.url}/metrics")).text.splitlines()
    (value,) = [line.split()[-1] for line in lines if line.startswith(f"{series} ")]
    return float(value)


def has_logged_a_slow_disk(member: CoordinatorProcess) -> bool:
    return "coordinator.disk" in member.log.read_text()


async def test_a_hung_disk_is_named_until_it_recovers(with_disks: tuple[Scene, Disks]) -> None:
    """The cluster is otherwise idle, so the command's own write reveals the fault."""
    scene, disks = with_disks
    disks[scene.faulty].hang(LOG)
    found = await scene.doctor("not serving", "slow disk")
    assert (found.status, found.levels("reachable")) == (1, ["ok"] * 3)
    assert (found.levels("leader"), found.levels("majority")) == (["ok"], ["warn"])
    assert found.levels(f"{scene.faulty.url} disk") == ["warn"]
    assert str(scene.faulty.data_dir) in found.text("not serving")
    assert await metric(scene.faulty, 'coordinator_not_serving{cause="log_disk"}') == 1
    assert await metric(scene.faulty, "coordinator_log_write_pending_seconds") > 0
    assert has_logged_a_slow_disk(scene.faulty)

    disks[scene.faulty].recover()
    await asyncio.to_thread(scene.faulty.wait_until_ready)
    assert (await scene.doctor()).levels("not serving") == []


@pytest.mark.parametrize("seconds", [1.5, 5])
async def test_one_slow_disk_is_named(with_disks: tuple[Scene, Disks], seconds: float) -> None:
    """Its member is not suspected of being stopped or cut off."""
    scene, disks = with_disks
    disks[scene.faulty].delay(seconds)
    found = await scene.doctor("slow disk")
    assert (found.levels("reachable"), found.levels("leader")) == (["ok"] * 3, ["ok"])
    assert str(scene.faulty.data_dir) in found.text("slow disk")
    assert has_logged_a_slow_disk(scene.faulty)


@pytest.mark.parametrize("seconds", [2.5, math.inf])
async def test_slow_disks_everywhere_are_no_lost_leader(
    with_disks: tuple[Scene, Disks], seconds: float
) -> None:
    """Every member is checked, even if no client can connect."""
    scene, disks = with_disks
    for disk in disks.values():
        disk.delay(seconds)
    found = await scene.doctor(*["slow disk"] * 3)
    assert found.levels("reachable") == ["ok"] * 3
    assert "ok" not in found.levels("commit")
    if seconds == math.inf:
        assert (found.status, found.levels("commit")) == (1, ["fail"] * 3)
    assert (found.levels("leader"), found.levels("not serving")) == (["ok"], [])
    assert all(map(has_logged_a_slow_disk, disks))


async def test_a_member_that_cannot_dial_is_blamed(with_network: tuple[Scene, Network]) -> None:
    """It reports itself, the healthy members report it, and nobody reports them."""
    scene, network = with_network
    network.block_dialing(scene.faulty.name)
    found = await scene.doctor("not serving", "member lost")
    assert (found.status, found.levels("leader")) == (1, ["ok"])
    assert repr(scene.faulty.name) in found.text("not serving")
    assert scene.faulty.peer_url in found.text("member lost")
    assert await metric(scene.faulty, 'coordinator_not_serving{cause="no_link"}') == 1
    assert "no_link" in scene.faulty.log.read_text()


async def test_no_other_member_answers_for_an_endpoint(with_network: tuple[Scene, Network]) -> None:
    """A client would fail over, and the command would report the healthy member's answer."""
    scene, network = with_network
    network.block_dialing(scene.faulty.name)
    await scene.doctor("not serving")
    arguments = ("--user", "root:secret", "endpoint", "health", "--cluster", "-w", "json")
    done = await asyncio.to_thread(Ctl(scene.healthy.url).run, *arguments)
    unhealthy = {each["endpoint"]: each for each in json.loads(done.stdout) if not each["health"]}
    assert (done.returncode, list(unhealthy)) == (1, [scene.faulty.url])
    assert "not serving" in unhealthy[scene.faulty.url]["error"]


async def test_a_cut_off_member_speaks_only_for_itself(with_network: tuple[Scene, Network]) -> None:
    """Its lost leader and its lost peers are not presented as the cluster's."""
    scene, network = with_network
    network.isolate(scene.faulty.name)
    found = await scene.doctor("no leader", "member lost")
    assert (found.status, found.levels("majority")) == (1, ["warn"])
    assert found.levels("leader") == ["ok", "fail"]  # The cluster's, and then the member's.
    assert repr(scene.faulty.name) in found.text("no leader")
    assert repr(scene.healthy.name) not in found.text("no leader")
    assert scene.faulty.peer_url in found.text("member lost")
    assert await metric(scene.faulty, 'coordinator_not_serving{cause="no_leader"}') == 1


async def test_a_frozen_member_is_unreachable(with_disks: tuple[Scene, Disks]) -> None:
    """A hung sync on the event loop looks the same."""
    scene, _ = with_disks
    scene.healthy.pause()
    found = await scene.doctor()
    assert (found.status, found.levels(f"{scene.healthy.url} reachable")) == (1, ["fail"])


@pytest.mark.timeout(240)
async def test_a_new_cluster_is_suggested_only_once_writes_fail(with_network) -> None:
    """A member that starts with a damaged state votes, but does not open its client port."""
    scene, _ = with_network
    survivor, damaged = scene.faulty, scene.healthy
    await asyncio.to_thread(damaged.stop)
    root = Password("root", "secret")
    async with Client(survivor.url, auth=root) as client:
        await client.kv.put("key", "newer")  # The damaged member could not vote for a shorter log.
    await asyncio.to_thread(scene.leader.kill)
    with closing(sqlite3.connect(damaged.data_dir / "state.db")) as database, database:
        altered = database.execute("UPDATE versions SET value = x'00' WHERE value = ?", [b"value"])
        assert altered.rowcount
    damaged.spawn()

    async def is_leading() -> bool:
        return await metric(survivor, "etcd_server_is_leader") == 1

    await poll(is_leading)
    async with Client(survivor.url, auth=root) as client:
        await client.kv.put("key", "committed")

    async def diagnose_with_commit() -> Diagnosis | None:
        found = await scene.doctor("majority", "commit")
        return None if "fail" in found.levels("commit") else found

    diagnosis = await poll(diagnose_with_commit)
    assert (diagnosis.status, diagnosis.levels("majority")) == (1, ["fail"])
    assert "--force-new-cluster" not in diagnosis.text("majority")

    await asyncio.to_thread(damaged.kill)
    assert "--force-new-cluster" in (await scene.doctor("majority")).text("majority")
