"""Promises about corruption, diverged state and full disks."""

from __future__ import annotations

import asyncio
import random
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.node.faults.comparison import BUSY_MS
from coordinator.storage import upkeep
from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import StorageError
from coordinator.wire.command import QuotaSet
from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace, Unavailable
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.kv import Delete, LeaseGrant, Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.topics import TopicPublish
from tests.node.faults.divergence import compared, healed, spoil, write
from tests.node.running import copied, running, value
from tests.promises.members import serving, simulated, url_of
from tests.support.virtual import VirtualCluster, play

pytestmark = pytest.mark.medium

KEYS = 40
QUOTA_BYTES = 10_000


@pytest.mark.guarantee("corruption-detection")
async def test_a_flipped_bit_is_detected(tmp_path: Path):
    """Whichever bit of its files a disk flips, the member does not start, or has the newest version
    of every key intact. No corrupted backup is accepted."""
    rng, whole = random.Random(31), tmp_path / "whole"
    async with running(whole) as node:
        for number in range(KEYS):
            await node.execute(Put(b"%d" % number, b"value %d" % number))
        copied(whole, tmp_path / "killed")  # Its log says more than its state database.
        await node.save_backup(tmp_path / "backup")
    backup = (tmp_path / "backup").read_bytes()
    for _ in range(50):
        altered = bytearray(backup)
        altered[rng.randrange(len(backup))] ^= 1 << rng.randrange(8)
        (tmp_path / "backup").write_bytes(altered)
        with pytest.raises(StorageError):
            verify_backup(tmp_path / "backup")
    refused = 0
    for number in range(6):
        directory = copied((whole, tmp_path / "killed")[number % 2], tmp_path / str(number))
        files = [file for file in directory.rglob("*") if file.is_file() and file.stat().st_size]
        file = rng.choice([one for one in files if one.suffix not in (".lock", ".db-shm")])
        data = bytearray(file.read_bytes())
        used = [place for place in range(0, len(data), 64) if any(data[place : place + 64])]
        place = rng.choice(used) + rng.randrange(64)
        data[min(place, len(data) - 1)] ^= 1 << rng.randrange(8)
        file.write_bytes(data)
        try:
            async with running(directory) as node:
                for key in range(KEYS):
                    assert value(node, b"%d" % key) == b"value %d" % key, (file.name, place)
        except StorageError:
            refused += 1
    assert refused


@pytest.mark.parametrize("table", ["users", "roles", "api_keys", "leases"])
@pytest.mark.guarantee("corruption-detection")
async def test_an_altered_record_stops_the_start(tmp_path: Path, table: str):
    """A member does not start after a bit of a user, role, API key or lease was flipped."""
    async with running(tmp_path) as node:
        await node.execute(auth.UserAdd("ana", no_password=True))
        await node.execute(auth.RoleAdd("role"))
        await node.execute(auth.ApiKeyCreate("ana", key=1, secret_hash=b"h" * 32))
        await node.execute(LeaseGrant(600_000, 5))
    with closing(sqlite3.connect(tmp_path / "state.db")) as database, database:
        cursor = database.execute(f"SELECT * FROM {table}")
        column, [(_, record, *_)] = cursor.description[1][0], cursor.fetchall()
        altered = record[:-1] + bytes([record[-1] ^ 1])
        database.execute(f"UPDATE {table} SET {column} = ?", (altered,))
    with pytest.raises(StorageError):
        async with running(tmp_path):
            pass


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.guarantee("divergence-detection")
def test_a_diverged_member_rejects_all_requests(leads: bool):
    """While others write, a member whose state has diverged is detected within the bound, refuses
    all requests, and has the state of the others soon after."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        wrong = members.leader() if leads else members.followers()[0]
        spoil(wrong)
        await write(members)
        parted_at = members.cluster.loop.now
        while wrong.refusal is None:
            await asyncio.sleep(0.02)
            if wrong.refusal is None:  # Otherwise it may be a leader that is handing over.
                # A write at the diverged leader may be answered only after it has healed.
                members.leader().propose(Put(b"other", b""), done=lambda outcome: None)
            assert members.cluster.loop.now <= parted_at + 2 * BUSY_MS / 1000
        with pytest.raises(Unavailable):
            await wrong.execute(Put(b"a", b"b"))
        answers: list[object] = []
        wrong.read(answers.append, serializable=True)
        wrong.read(answers.append)
        assert None not in answers
        await healed(members, wrong)

    play(scene)


@pytest.mark.guarantee("full-disk-tolerance")
def test_a_full_quota_rejects_only_what_needs_space(size: int):
    """With the quota used up, puts and publishes are rejected; reads, deletions, locks, sessions
    and renewals continue, deleting makes room at once, and history alone refuses nobody."""
    with simulated(size, quota_backend_bytes=QUOTA_BYTES) as member:
        member.upgrade()
        member.open_session(5)
        token = member.execute(LockAcquire("default", "l", 5, "me", "t5")).token
        member.execute(QuotaSet(QUOTA_BYTES))
        while not member.machine.is_full:
            member.execute(Put(b"ballast", b"x" * QUOTA_BYTES))
        assert isinstance(member.refusal(Put(b"k", b"v")), NoSpace)
        assert isinstance(member.refusal(TopicPublish("default", "t", b"x")), NoSpace)
        member.open_session(6)
        member.execute(LockAcquire("default", "l", 6, "me", "t6"))
        member.execute(LockRelease("default", "l", 5, "me", token))
        assert member.execute(LockAcquire("default", "l", 6, "me", "t6")).token > token
        assert all(member.renew(5))
        assert member.value(b"ballast") is not None
        member.execute(Delete(b"ballast"))
        assert member.value(b"ballast") is None
        member.execute(Put(b"k", b"v"))
        for _ in range(30):
            member.execute(Put(b"k", b"v" * (QUOTA_BYTES // 5)))


@pytest.mark.guarantee("disk-space-reclamation")
@pytest.mark.production
async def test_disk_space_is_reclaimed(size: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """After keys are deleted and compacted, each member's database shrinks while it serves."""
    monkeypatch.setattr(upkeep, "UNUSED_BYTES", 100_000)
    monkeypatch.setattr(upkeep, "CHECK_SECONDS", 0.05)
    async with serving(size, tmp_path) as members, Client(url_of(members[0])) as client:
        files = [Path(member.node.config.data_dir, "state.db") for member in members]

        async def serve_until(holds: Callable[[int], bool]) -> None:
            while not all(holds(file.stat().st_size) for file in files):
                await client.kv.put("small", "1")
                assert await client.kv.get("small") is not None

        for number in range(12):
            await client.kv.put(f"large/{number}", bytes(500_000))
        await serve_until(lambda size_bytes: size_bytes > 3_000_000)
        await client.kv.delete(prefix="large/")
        await client.kv.compact((await client.kv.put("small", "0")).revision)
        await serve_until(lambda size_bytes: size_bytes < 1_500_000)
