"""The drills themselves: simulated power cuts really lose data, and each drill passes."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.drill.consumers import consumers
from tests.drill.deploys import deploys
from tests.drill.disks import LoopDisk, open_disk
from tests.drill.etcd_engine import etcd_engine
from tests.drill.etcd_log import etcd_log
from tests.drill.failover import failover
from tests.drill.fuzz.attacks import (
    fragments,
    large_bodies,
    large_headers,
    smuggling,
    wrong_frames,
)
from tests.drill.fuzz.scenario import GROWTH_MIB_MAX, fuzz
from tests.drill.partition import partition
from tests.drill.pauses import pauses
from tests.drill.powercut import powercut
from tests.drill.toolbox import toolbox

FORGETFUL = """
import os, signal, sys
from tests.drill import cached
from coordinator.storage.files import DiskFiles
cached.install()
files = DiskFiles()
fd = files.create(sys.argv[1])
files.write(fd, b"synced ", 0)
files.sync_data(fd)
files.write(fd, b"forgotten", 7)
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.medium
def test_cached_disk_loses_unsynced_data_on_kill(tmp_path: Path):
    """What the cached disk had not synced is gone after a SIGKILL, and nothing else is."""
    target = tmp_path / "file"
    subprocess.run([sys.executable, "-c", FORGETFUL, str(target)], check=False)
    assert target.read_bytes() == b"synced "


def test_loop_disk_loses_unsynced_data_on_power_cut(tmp_path: Path):
    """After the loop device loses power, unsynced data is gone and synced data is there."""
    disk = open_disk(tmp_path)
    try:
        if not isinstance(disk, LoopDisk):
            pytest.skip("no loop device to be had on this machine")
        assert disk.loses_what_is_not_synced()
        disk.unmount()
    finally:
        disk.close()


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
@pytest.mark.parametrize("kind", ["best", "cached"])
async def test_power_cuts_lose_nothing_acknowledged(
    tmp_path: Path, kind: str, monkeypatch: pytest.MonkeyPatch
):
    """With un-synced file data thrown away at every kill, every acknowledged write is found, no
    lock has two live tokens, and watch events equal history."""
    if kind == "cached":
        monkeypatch.setenv("DRILL_CACHED", "1")
    report = await powercut(tmp_path, cuts=3)
    assert report["violations"] == []
    assert report["passed"]


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_a_killed_leader_causes_only_a_short_outage(tmp_path: Path):
    """After kills of the leader under load nothing acknowledged is lost or duplicated, no watch has
    a gap, no session ended, and writes resumed after each kill."""
    report = await failover(tmp_path, kills=3)
    assert report["violations"] == []
    assert report["sessions_lost"] == 0
    assert all(time < float("inf") for time in report["outage_ms"]["all"])


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_deployments_cost_no_request(tmp_path: Path):
    """While a service and then the cluster are restarted one by one, every request is answered."""
    report = await deploys(tmp_path, rounds=1, together=False)
    assert report["requests_failed"] == []
    assert report["requests_answered"] > 0
    assert (report["instances_restarted"], report["members_restarted"]) == (3, 3)


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_a_leader_that_is_cut_off_answers_nothing(tmp_path: Path):
    """A leader cut off from the others acknowledges no write and answers no linearizable read,
    while writes continue elsewhere; nothing acknowledged is lost."""
    report = await partition(tmp_path, rounds=2)
    assert report["acknowledged_by_the_minority"] == 0
    assert report["read_from_the_minority"] == 0
    assert report["violations"] == []
    assert report["pinned_reads"] > 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_paused_members_cost_no_client_its_lock(tmp_path: Path):
    """While leaders are paused and resumed at random, nothing acknowledged is lost, and no holder
    loses its lock."""
    report = await pauses(tmp_path, seconds=60, seed=3)
    assert report["violations"] == []
    assert report["locks_lost"] == []
    assert report["sessions_lost"] == 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_the_toolbox_keeps_its_promises_among_faults(tmp_path: Path):
    """While members and workers are killed, stopped and cut off, no planned time runs twice, no
    more permits are taken than there are, and each barrier opens for all or raises in all."""
    report = await toolbox(tmp_path, seconds=15, seed=1)
    assert report["violations"] == []
    assert report["guarded_writes_of_permits"] > 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_messages_are_handled_once_among_faults(tmp_path: Path):
    """While members and workers are killed, stopped and cut off, groups handle every message, none
    is acknowledged twice, and each message's effects are there once, in order per key."""
    report = await consumers(tmp_path, seconds=15, seed=1)
    assert report["violations"] == []
    assert report["acknowledged"] > 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(120)
async def test_malformed_requests_are_refused_cheaply(tmp_path: Path):
    """Incomplete requests and invalid frames stay within the memory limit, do not disturb the
    member, and leave other clients served."""
    report = await fuzz(tmp_path, (large_bodies, large_headers, smuggling, wrong_frames, fragments))
    assert report["growth_mib"] < GROWTH_MIB_MAX
    assert report["broken"] == []
    assert 500 not in report["statuses"]
    assert report["observer"]["problems"] == []
    assert min(report["observer"]["requests"].values()) > 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_replicas_on_etcd_keep_their_promises_among_faults(tmp_path: Path):
    """While an etcd and the replicas on it are killed, stopped, cut off, wiped and filled, nothing
    acknowledged is lost or duplicated and no lock is lost; when etcd is rolled back, the replicas
    stop."""
    report = await etcd_engine(tmp_path, seconds=30, seed=1)
    assert report["violations"] == []
    assert report["locks_lost"] == []
    assert report["sessions_lost"] == 0
    assert report["after_it_was_put_back"] == "all stopped"


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_a_log_on_etcd_keeps_its_promises_among_faults(tmp_path: Path):
    """While members of an etcd are killed, stopped, cut off, compacted and filled, every batch
    that was appended is there once, and all replicas are given the same log without a gap."""
    report = await etcd_log(tmp_path, seconds=20, seed=1)
    assert report["violations"] == []
    assert report["appended"] > 0
