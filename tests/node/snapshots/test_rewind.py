"""Restoring a backup to an earlier revision, as if it had been made then."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.node import Node
from coordinator.node.snapshots.loading import load_machine
from coordinator.node.snapshots.restore import restore_directory
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.restore import reset_for_restore
from coordinator.storage.backup_history import read_history
from coordinator.storage.errors import HistoryGone
from coordinator.storage.state import StateStore
from coordinator.wire import systemkey
from coordinator_sdk.protocol.discovery import DiscoveryNew
from coordinator_sdk.protocol.kv import Compact, Delete, LeaseGrant, LeaseRevoke, Put
from coordinator_sdk.protocol.latches import LatchArrive, LatchReset
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import (
    Retention,
    RetentionRuleDelete,
    RetentionRuleSet,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.node.running import running
from tests.support.stepped import SteppedMember

pytestmark = pytest.mark.medium

ALONE = Origin(1001, 2002)
TOKEN = "0" * 32
BEFORE = [
    SessionOpen(60_000, 11),
    LockAcquire("default", "held", 11, "me", "ticket-1"),
    LeaseGrant(60_000, 21),
    LeaseGrant(60_000, 22),
    Put(b"leased", b"1", lease=21),
    Put(b"stays", b"1", lease=22),
    *(Put(b"key/%d" % number, b"old") for number in range(5)),
    TopicCreate("default", "news", Retention(max_age_ms=3_600_000)),
    TopicPublish("default", "news", b"hello"),
    TopicPublish("default", "news", b"world"),
    RetentionRuleSet("default", "orders.>", max_idle_ms=86_400_000),
    TopicPublish("default", "orders.a", b"paid"),
    DiscoveryNew("default", 3, TOKEN),
    LatchArrive("default", "gate", "me", 1),
    LatchReset("default", "gate"),
]
"""Something of whatever has a past, or is timed."""
ENDS = [SessionClose(11)]
AFTER = [
    Delete(b"key/", b"key0"),
    Put(b"later", b"1"),
    Put(b"stays", b"2"),
    LeaseRevoke(21),
    SessionClose(11),
    TopicPublish("default", "news", b"again"),
    TopicDelete("default", "news"),
    RetentionRuleDelete("default", "orders.>"),
    RetentionRuleSet("default", ">", max_idle_ms=86_400_000),
    LatchArrive("default", "gate", "she", 1),
]


async def restored(backup: Path, target: Path, revision: int = 0) -> Machine:
    """Restore a backup; give the state that the new cluster begins with, read back and checked."""
    await restore_directory(str(backup), str(target), DOMAINS, ALONE, revision)
    store = await StateStore.open(target / "state.db")
    try:
        return await load_machine(DOMAINS, store)
    finally:
        await store.close()


def records(machine: Machine) -> list[dict[bytes, tuple[bytes, int]]]:
    """Give the live records of both spaces, with their leases."""
    return [
        {key: (record.value, record.lease) for key, record in space.live.items()}
        for space in machine.keyspace.stores
    ]


async def perform(node: Node, commands: list[object]) -> int:
    """Give commands; returns the revision after them."""
    for command in commands:
        await node.execute(command)
    return node.revision


async def test_a_backup_can_be_restored_to_an_earlier_revision(tmp_path: Path):
    """A backup restored to a revision equals a backup made at that revision: keys, topics with
    their messages, and the timers of everything restored."""
    async with running(tmp_path / "old") as node:
        revision = await perform(node, BEFORE)
        await node.save_backup(tmp_path / "then.db")
        last = await perform(node, AFTER)
        await node.save_backup(tmp_path / "later.db")
    then = await restored(tmp_path / "then.db", tmp_path / "then")
    back = await restored(tmp_path / "later.db", tmp_path / "back", revision)
    expected = records(then)
    assert expected[0].pop(b"leased") == (b"1", 21)  # Its lease has ended since.
    assert records(back) == expected
    assert set(then.timers.records) <= set(back.timers.records)
    assert back.keyspace.revision > last
    async with running(tmp_path / "back") as node:
        await perform(node, [TopicPublish("default", "news", b"on"), Put(b"key/1", b"new")])


def test_restored_records_get_their_timers_back():
    """Every timer that a domain keeps without a session is set again when a restore brings its
    record back."""
    member = SteppedMember()
    for command in [*BEFORE, LimitTake("default", "calls", 11, "me", 1, 3_600_000, 9, 5), *ENDS]:
        member.execute(command)
    timers = set(member.machine.timers.records)
    assert {systemkey.unpack(key)[1] for key in timers} == {
        *("topics", "discovery", "latches", "limits")
    }
    changed = list(member.machine.keyspace.stores[SYSTEM].live)
    for key in timers:
        member.machine.timers.cancel(key)
    reset_for_restore(member.machine, [9], [], changed=changed)
    assert timers <= set(member.machine.timers.records)


async def test_a_compacted_or_future_revision_is_refused(tmp_path: Path):
    """A compacted or future revision is refused, and nothing is left behind."""
    async with running(tmp_path / "old") as node:
        revision = await perform(node, [Put(b"a", b"%d" % number) for number in range(9)])
        await node.execute(Compact(revision - 2))
        await node.save_backup(tmp_path / "backup.db")
    for wrong in (revision - 3, revision + 1):
        with pytest.raises(HistoryGone, match=f"revisions are {revision - 2} to {revision}"):
            await restored(tmp_path / "backup.db", tmp_path / "new", wrong)
        assert not (tmp_path / "new").exists()
    machine = await restored(tmp_path / "backup.db", tmp_path / "new", revision - 1)
    assert records(machine)[0] == {b"a": (b"7", 0)}


async def test_a_revision_before_the_cluster_began_is_refused(tmp_path: Path):
    """A revision that lacks a digit must not restore an empty cluster."""
    async with running(tmp_path / "old") as node:
        revision = await perform(node, [Put(b"a", b"1")])
        await node.save_backup(tmp_path / "backup.db")
    history = read_history(tmp_path / "backup.db")
    assert [history.has(each) for each in (revision // 10, revision)] == [False, True]
    with pytest.raises(HistoryGone):
        await restored(tmp_path / "backup.db", tmp_path / "new", revision // 10)
