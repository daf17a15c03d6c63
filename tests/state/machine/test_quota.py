"""History is compacted before anybody is refused: only live records can use up the quota."""

from collections.abc import Callable
from typing import Any

import pytest

from coordinator.node.housekeeping import Housekeeping
from coordinator.state.machine.commands import LARGE
from coordinator.state.machine.machine import SWEEP_PER_ENTRY
from coordinator.wire.command import QuotaSet
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.kv import Compact, Delete, Put, Range, Txn
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.support.retention import retention
from tests.support.stepped import SteppedMember, state_of

QUOTA = 400_000
VALUE = b"v" * 30_000
WRITE_BYTES = len(VALUE) + 1000
"""More than a write of `VALUE` adds."""
WRITES: dict[str, Any] = {
    "put": Put(b"key", VALUE),
    "txn": Txn(success=[Put(b"key", VALUE)]),
    "txn in slices": Txn(success=[Range(b"many/", b"many0", count_only=True), Put(b"key", VALUE)]),
    "publish": TopicPublish("default", "t", VALUE),
}


@pytest.fixture
def member() -> SteppedMember:
    """A member with a small quota, and no housekeeping."""
    member = SteppedMember()
    member.execute(QuotaSet(QUOTA))
    return member


def put_until(member: SteppedMember, is_done: Callable[[], bool], key: bytes = b"") -> None:
    """Overwrite a key, or else write new ones, until a condition holds."""
    while not is_done():
        member.execute(Put(key or b"new/%d" % member.machine.index, VALUE))


@pytest.mark.medium
@pytest.mark.parametrize("write", WRITES)
def test_history_neither_refuses_a_write_nor_outgrows_the_quota(member: SteppedMember, write: str):
    """Writes make their own space, keep recent history, and do the same when they are replayed."""
    machine, keyspace = member.machine, member.machine.keyspace
    member.execute(TopicCreate("default", "t", Retention(0, 2, 0)))
    member.execute(Txn(success=[Put(b"many/%d" % number, b"") for number in range(LARGE)]))
    for number in range(60):
        member.execute(WRITES[write])
        assert not machine.is_full
        assert keyspace.bytes_used < QUOTA + WRITE_BYTES
        assert keyspace.compact_revision < keyspace.revision
        if number == 30:
            member.save()
    assert keyspace.compact_revision
    final = state_of(machine)
    member.stop()
    member.replay_to(machine.index)
    assert state_of(member.machine) == final
    assert state_of(member.reloaded()) == final


@pytest.mark.medium
def test_large_writes_displace_many_small_versions(member: SteppedMember):
    """The bound holds even if the versions that every entry drops are too few to make space."""
    keyspace = member.machine.keyspace
    while keyspace.bytes_used < QUOTA - WRITE_BYTES:
        member.execute(Txn(success=[Put(b"%d" % n, b"") for n in range(SWEEP_PER_ENTRY // 2)]))
    for _ in range(6):
        member.execute(Put(b"key", VALUE * 3))
        assert keyspace.bytes_used < QUOTA + 3 * WRITE_BYTES


def test_a_deletion_makes_space_at_once(member: SteppedMember):
    """Live records use up the quota, and deleting them ends that without a compaction."""
    machine = member.machine
    put_until(member, lambda: machine.is_full)
    assert isinstance(member.refusal(Put(b"key", b"")), NoSpace)
    member.execute(Delete(b"new/", b"new0"))
    assert not machine.is_full
    member.execute(Put(b"key", VALUE))
    assert machine.keyspace.bytes_used < QUOTA


def test_a_deletion_leaves_the_compaction_to_its_caller(member: SteppedMember):
    """etcd's recipe for a full quota, to delete and then compact, meets no `Compacted`."""
    put_until(member, lambda: member.machine.is_full)
    member.execute(Txn(success=[Delete(b"new/", b"new0")]))
    assert member.machine.keyspace.compact_revision == 0
    member.execute(Compact(member.machine.keyspace.revision))


def test_housekeeping_compacts_history_that_no_write_displaces(member: SteppedMember):
    """The leader brings the size below the quota although nothing is refused."""
    machine = member.machine
    put_until(member, lambda: machine.keyspace.bytes_used >= QUOTA, b"key")
    assert not machine.is_full
    assert Housekeeping(machine, retention(0, 0, 0, quota=QUOTA)).target() > 0


def test_history_refuses_writes_before_format_6():
    """Members of format 5 refuse the write and compact nothing, so all members must."""
    member = SteppedMember()
    machine = member.machine
    machine.format = 5
    member.execute(QuotaSet(QUOTA))
    put_until(member, lambda: machine.keyspace.bytes_used >= QUOTA, b"key")
    for write in WRITES.values():
        assert isinstance(member.refusal(write), NoSpace)
    assert machine.keyspace.compact_revision == 0
