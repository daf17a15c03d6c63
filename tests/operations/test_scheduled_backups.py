"""Scheduled backups: one member writes them, and they are usable."""

import json
import time
import urllib.request
from pathlib import Path

import pytest

from coordinator.storage.backup import verify_backup
from coordinator.storage.backup_folder import backup_name
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, free_port
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def names(folder: Path) -> list[str]:
    """The backups in a folder that are complete."""
    return sorted(path.name for path in folder.glob("*.db"))


def metrics_of(member: CoordinatorProcess) -> dict[str, float]:
    """What a member tells of its backups."""
    with urllib.request.urlopen(f"{member.url}/metrics", timeout=10) as answer:
        lines = answer.read().decode().splitlines()
    return {
        name: float(value)
        for name, value in (line.split() for line in lines if line.startswith("coordinator_backup"))
    }


def sole_reporter(cluster: ClusterProcess) -> CoordinatorProcess | None:
    """The leader, if it alone tells of backups."""
    leader = cluster.leader()
    return leader if [one for one in cluster.members if metrics_of(one)] == [leader] else None


def test_scheduled_backups_are_written_and_pruned(tmp_path: Path) -> None:
    """Valid backups are written on schedule, a set number is kept, and a failure is reported
    everywhere."""
    folder = tmp_path / "backups"
    options = ["--backup-dir", str(folder), "--backup-interval", "1s", "--backup-retention", "2"]
    with CoordinatorProcess(tmp_path / "data", options=options) as member:
        with Client(member.url) as client:
            client.kv.put("a", "1")
        ctl = Ctl(f"127.0.0.1:{member.port}")
        first = block_until("a backup", lambda: names(folder))[0]
        block_until("the first one to go", lambda: first not in names(folder))
        assert len(names(folder)) <= 3
        newest = verify_backup(folder / names(folder)[-1])
        assert (newest.keys, newest.cluster_id) == (1, int(member.status(within=10)["cluster"], 16))
        shown = json.loads(ctl.ok("snapshot", "last", "-w", "json"))
        assert (shown["error"], shown["interval_ms"]) == ("", 1000)
        assert metrics_of(member)["coordinator_backup_failed"] == 0
        # The folder is gone, and a file has its name.
        folder.rename(tmp_path / "elsewhere")
        folder.touch()
        block_until("the failure", lambda: metrics_of(member)["coordinator_backup_failed"])
        completed = ctl.run("snapshot", "last")
        assert completed.returncode == 1
        assert str(folder) in completed.stdout
        findings = json.loads(ctl.run("doctor", "-w", "json").stdout)
        assert [one["level"] for one in findings if one["check"] == "backups"] == ["fail"]
        folder.unlink()
        block_until("a backup again", lambda: not ctl.run("snapshot", "last").returncode)


def test_the_next_leader_continues_scheduled_backups(tmp_path: Path) -> None:
    """One member writes the backups; after it stops, the next leader continues in the same
    folder."""
    folder = tmp_path / "backups"
    options = ["--backup-dir", str(folder), "--backup-interval", "1s"]
    cluster = ClusterProcess(tmp_path, options=options)
    try:
        cluster.start(60)
        block_until("a backup", lambda: names(folder))
        leader = block_until("the leader alone to tell", lambda: sole_reporter(cluster))
        leader.kill()
        before = names(folder)
        block_until("one by another member", lambda: len(names(folder)) > len(before) + 1)
        assert metrics_of(cluster.leader())["coordinator_backup_failed"] == 0
        verify_backup(folder / names(folder)[-1])
    finally:
        cluster.kill()


def test_a_recreated_cluster_keeps_and_reports_its_own_backup(tmp_path: Path) -> None:
    """The earlier cluster's backup stays and delays nothing, and a restore asks which is meant."""
    folder, peer = tmp_path / "backups", f"http://127.0.0.1:{free_port()}"
    folder.mkdir()
    options = ["--name=a", f"--initial-cluster=a={peer}", f"--listen-peer-urls={peer}"]
    options += [f"--initial-advertise-peer-urls={peer}"]
    with CoordinatorProcess(tmp_path / "old", options=options) as old, Client(old.url) as client:
        revision = max(client.kv.put("a", "1").revision for _ in range(9))
        earlier = backup_name(client.cluster.status().cluster, int(time.time() * 1000), revision)
        client.cluster.snapshot(folder / earlier)
    options += [f"--backup-dir={folder}", "--backup-retention=1"]
    with CoordinatorProcess(tmp_path / "new", options=options) as new, Client(new.url) as client:
        own = block_until("a backup", lambda: getattr(client.cluster.status().backup, "file", ""))
    assert names(folder) == sorted([earlier, own])
    plan = Ctl(new.url).run("snapshot", "restore", str(folder), "--dry-run")
    assert plan.returncode == 1
    assert own in plan.stderr
    assert earlier in plan.stderr


@pytest.mark.parametrize("retention", ["1", "2s"])
def test_an_emptied_cluster_displaces_no_backup_with_data(tmp_path: Path, retention: str) -> None:
    """It deletes only its own backups, and a restore never prefers them for their revisions."""
    folder, peer = tmp_path / "backups", f"http://127.0.0.1:{free_port()}"
    folder.mkdir()
    options = ["--name=a", f"--initial-cluster=a={peer}", f"--listen-peer-urls={peer}"]
    options += [f"--initial-advertise-peer-urls={peer}"]
    with CoordinatorProcess(tmp_path / "old", options=options) as old, Client(old.url) as client:
        for hours in (3, 2, 1):
            revision = client.kv.put("a", "1").revision
            saved_ms = int(time.time() - 3600 * hours) * 1000
            latest = folder / backup_name(client.cluster.status().cluster, saved_ms, revision)
            client.cluster.snapshot(latest)
    earlier = set(names(folder))
    options += [f"--backup-dir={folder}", "--backup-interval=1s", f"--backup-retention={retention}"]
    with CoordinatorProcess(tmp_path / "new", options=options) as new:
        empty = block_until("an empty backup", lambda: set(names(folder)) - earlier)
        block_until("its expiry", lambda: empty.isdisjoint(names(folder)))
    assert earlier < set(names(folder))
    plan = Ctl(new.url).run("snapshot", "restore", str(folder), "--dry-run", "-w", "json")
    assert plan.returncode == 1
    assert str(latest) in plan.stderr
