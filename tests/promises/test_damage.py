"""Promises about corruption, diverged state and full disks."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from coordinator.keyspace.records import USER
from coordinator.node.faults.comparison import BUSY_MS
from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import StorageError
from coordinator_sdk.errors import NoSpace, Unavailable
from coordinator_sdk.protocol.kv import Delete, Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.topics import TopicPublish
from tests.node.faults.test_comparison import compared, healed, spoil, write
from tests.node.running import copied, running, value
from tests.node.virtual import Members, play
from tests.replica.member import Member
from tests.replica.test_commands import full
from tests.storage import test_tables, test_upkeep

KEYS = 40


async def test_32_a_flipped_bit_is_detected(tmp_path: Path):
    """Whichever bit of its files a disk flips, the member does not start, or has the newest version
    of every key intact. No corrupted user, role, API key, lease or backup is accepted."""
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
    await test_tables.test_every_altered_byte_of_a_table_is_detected(tmp_path)


@pytest.mark.parametrize("leads", [False, True])
def test_33_a_diverged_member_rejects_all_requests(leads: bool):
    """While others write, a member whose state has diverged is detected within the bound, refuses
    all requests, and has the state of the others soon after."""

    async def scene(members: Members) -> None:
        await write(members)
        await compared(members)
        wrong = members.leader() if leads else members.followers()[0]
        spoil(wrong)
        await write(members)
        parted_at = members.cluster.loop.now
        while wrong.refusal is None:
            await asyncio.sleep(0.02)
            if members.cluster.leader is not None:  # If it led, it does not any more.
                await members.leader().execute(Put(b"other", b""))
            assert members.cluster.loop.now <= parted_at + 2 * BUSY_MS / 1000
        with pytest.raises(Unavailable):
            await wrong.execute(Put(b"a", b"b"))
        answers: list[object] = []
        wrong.read(answers.append, serializable=True)
        wrong.read(answers.append)
        assert None not in answers
        await healed(members, wrong)

    play(scene)


def test_34_a_full_quota_rejects_only_what_needs_space():
    """With the quota used up, puts and publishes are rejected; reads, deletions, locks, sessions
    and renewals continue, and deleting makes room without an operator."""
    member = Member()
    member.open_session(5)
    token = member.execute(LockAcquire("default", "l", 5, "me", "t5")).token
    full(member)
    assert isinstance(member.refusal(Put(b"k", b"v")), NoSpace)
    assert isinstance(member.refusal(TopicPublish("default", "t", b"x")), NoSpace)
    member.open_session(6)
    member.execute(LockAcquire("default", "l", 6, "me", "t6"))
    member.execute(LockRelease("default", "l", 5, "me", token))
    assert member.execute(LockAcquire("default", "l", 6, "me", "t6")).token > token
    assert member.replica.clock.renew(5, member.now_ms)
    assert member.machine.keyspace.get(USER, b"ballast") is not None
    member.execute(Delete(b"ballast"))
    assert member.value(b"ballast") is None


async def test_35_disk_space_is_reclaimed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A mostly empty state database shrinks while others read and write."""
    await test_upkeep.test_the_database_shrinks_after_compaction(tmp_path, monkeypatch)
