"""Removing a namespace with its contents."""

from typing import Any

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.state.domain import Meta
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.machine.entry import EntryTxn
from coordinator.state.machine.namespaces import removal
from coordinator.state.machine.restore import reset_for_restore
from coordinator.wire import systemkey
from coordinator.wire.command import QuotaSet
from coordinator_sdk.errors import Conflict, NotFound, NotHeld
from coordinator_sdk.protocol.auth import UserAdd, UserGrantRole
from coordinator_sdk.protocol.kv import Guard, Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.namespaces import NamespaceAdd, NamespaceRemove
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.services import Probe
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.topics import TopicPublish
from tests.support.namespaces import HOUR_MS, filling
from tests.support.stepped import TICK_MS, SteppedMember, state_of

SESSION = 1
FLOOR = systemkey.pack("", "topics", "floor", "shop")


def with_teams(*names: str) -> SteppedMember:
    member = SteppedMember()
    member.open_session(SESSION, HOUR_MS)
    for name in names:
        add(member, name)
    return member


def add(member: SteppedMember, name: str, session: int = SESSION) -> None:
    for command in (NamespaceAdd(name, max_bytes=1 << 30), *filling(name, session, Probe("tcp"))):
        member.execute(command)


def finish(member: SteppedMember) -> None:
    for _ in range(1000):
        if not member.machine.removing:
            assert not member.faults
            return
        member.advance(TICK_MS)
    pytest.fail("the removal does not end")


def contents(member: SteppedMember) -> dict[str, Any]:
    """Return everything but the history and the floor that a removal leaves."""
    machine = member.machine
    stores = machine.keyspace.stores
    return {
        "keys": dict(stores[USER].live),
        "records": {key: record for key, record in stores[SYSTEM].live.items() if key != FLOOR},
        "timers": set(machine.timers.records),
        "roles": set(machine.auth.roles),
        "usage": {name: account.view() for name, account in machine.usage.namespaces.items()},
        "prefixes": set(machine.usage.prefixes),
    }


def test_nothing_stays_and_nothing_else_goes() -> None:
    """The cluster is as it was before the team came, with its neighbours and their session."""
    member = with_teams("sho", "shop2", "shop/prod")
    before = contents(member)
    add(member, "shop")
    member.execute(QuotaPut(prefix="shop/cache/", max_objects=5))
    member.execute(UserAdd("orders", no_password=True))
    member.execute(UserGrantRole("orders", "shop-app"))
    start, end = systemkey.children("shop")
    stored = member.machine.keyspace.stores[SYSTEM].first(start, end, 1000)
    assert {systemkey.unpack(each.key)[1] for each in stored} == {each.name for each in DOMAINS}
    assert member.execute(NamespaceRemove("shop")).changed
    finish(member)
    assert contents(member) == before
    assert member.machine.auth.users["orders"].roles == []
    assert not member.execute(NamespaceRemove("shop")).changed
    assert state_of(member.reloaded()) == state_of(member.machine)


def test_a_wildcard_in_the_name_removes_no_other_namespace() -> None:
    """The name is never a pattern."""
    member = with_teams("shop")
    before = contents(member)
    member.execute(TopicPublish("sho*", "x", b"x"))
    member.execute(NamespaceRemove("sho*"))
    finish(member)
    member.machine.keyspace.stores[SYSTEM].live.pop(systemkey.pack("", "topics", "floor", "sho*"))
    assert contents(member) == before


@pytest.mark.medium
@pytest.mark.parametrize(("count", "size"), [(3 * removal.SLICE_MAX, 1), (30, 200_000)])
def test_entries_are_bounded(count: int, size: int) -> None:
    """No entry deletes more than a slice, in number or in bytes."""
    member = with_teams("shop")
    for number in range(count):
        member.propose(TopicPublish("shop", "many", bytes(size)))
        member.propose(Put(b"shop/many/%d" % number, bytes(size)))
    member.execute(NamespaceRemove("shop"))
    member.published.clear()
    finish(member)
    for _, events in member.published:
        gone = [event.prev_kv for _, event in events if not event.kv.version and event.prev_kv]
        assert len(gone) <= removal.SLICE_MAX + 10  # With their index entries.
        assert sum(len(record.value) for record in gone) <= removal.SLICE_BYTES + 2 * size + 10_000
    assert not contents(member)["keys"]


@pytest.mark.medium
def test_a_half_removed_namespace_is_frozen(monkeypatch: pytest.MonkeyPatch) -> None:
    """After every single record, and across restarts, nothing runs on the incomplete rest."""
    monkeypatch.setattr(removal, "SLICE_MAX", 1)
    member = with_teams("other")
    before = contents(member)
    add(member, "shop", member.open_session(2, HOUR_MS))
    member.execute(NamespaceRemove("shop"))
    steps = 0
    while member.machine.removing:
        assert isinstance(member.refusal(LockRelease("shop", "x", 2, "first", 1)), NotHeld)
        assert isinstance(member.refusal(NamespaceAdd("shop")), Conflict)
        publishes = [member.propose(TopicPublish("shop", "x", b"x")) for _ in range(3)]
        assert member.execute(NamespaceRemove("shop")).changed
        assert all(answer.outcome.error for answer in publishes)
        steps += 1
        if steps % 25 == 0:
            member.restart(saves=steps % 50 == 0)
        if steps == 30:
            member.execute(SessionClose(2))
        member.advance(TICK_MS)
    assert steps > 50
    assert not member.faults
    assert contents(member) == before


def test_timers_of_a_frozen_namespace_do_nothing() -> None:
    """A timer that is due during the removal writes no record."""
    member = with_teams("shop")
    member.execute(LockAcquire("shop", "x", SESSION, "brief", "brief", timeout_ms=1))
    member.execute(NamespaceRemove("shop"))
    member.published.clear()
    finish(member)
    written = [event.kv for _, events in member.published for _, event in events]
    assert not [kv for kv in written if kv.version and kv.key.startswith(systemkey.pack("shop"))]


def test_a_nested_command_is_refused() -> None:
    """A command of another namespace cannot write into the frozen one."""
    member = with_teams("shop")
    member.execute(NamespaceRemove("shop"))
    txn = EntryTxn(member.machine, Meta(member.machine.index + 1, 1, 0, 0, "", "", 0))
    with pytest.raises(NotFound):
        txn.perform(TopicPublish("shop", "x", b"x"))


@pytest.mark.medium
def test_a_restored_cluster_completes_the_removal(monkeypatch: pytest.MonkeyPatch) -> None:
    """A restore ends all sessions, whose hooks must not meet the incomplete records."""
    monkeypatch.setattr(removal, "SLICE_MAX", 4)
    member = with_teams("shop")
    member.execute(NamespaceRemove("shop"))
    while member.machine.removing:
        restored, key = member.reloaded(), systemkey.pack("", "namespaces", "removal", "shop")
        restored.timers.cancel(key)  # Rewinding brings records back without their timers.
        left = set(restored.keyspace.stores[SYSTEM].live)
        reset_for_restore(restored, [9], [], changed=sorted(left))
        assert restored.removing == {"shop"}
        assert key in restored.timers.records
        assert set(restored.keyspace.stores[SYSTEM].live) <= left
        member.advance(TICK_MS)


def test_tokens_and_sequences_are_not_used_again() -> None:
    """The same names continue above all that the removed namespace has issued."""
    member = with_teams("shop")
    acquire, publish = LockAcquire("shop", "z", SESSION, "o", "t"), TopicPublish("shop", "x", b"x")
    token, sequence = member.execute(acquire).token, member.execute(publish).sequence
    member.execute(NamespaceRemove("shop"))
    finish(member)
    assert member.execute(acquire).token > token
    assert member.execute(publish).sequence == sequence + 1


def test_a_holder_elsewhere_no_longer_counts_as_waiting() -> None:
    """A wait in the removed namespace leaves no mark on the grants that its waiter holds."""
    member = with_teams()
    token = member.execute(LockAcquire("other", "a", SESSION, "o", "t")).token
    before = contents(member)
    add(member, "shop")
    held = Guard("locks", "other", "a", token, SESSION, "o")
    member.execute(LockAcquire("shop", "x", SESSION, "third", "third", holds=[held]))
    member.execute(NamespaceRemove("shop"))
    finish(member)
    assert contents(member) == before


def test_keys_of_another_namespace_are_not_deleted() -> None:
    """A prefix inside the team's that counts elsewhere stops the removal."""
    member = with_teams("shop")
    member.execute(QuotaPut("other", "shop/theirs/"))
    assert isinstance(member.refusal(NamespaceRemove("shop")), Conflict)
    assert not member.machine.removing


def test_a_cluster_far_over_its_quota_removes() -> None:
    """Removing a namespace is a way out of a full cluster."""
    member = with_teams("shop")
    for number in range(4):
        member.execute(Put(b"shop/big/%d" % number, bytes(1 << 20)))
    member.execute(QuotaSet(1000))
    member.execute(NamespaceRemove("shop"))
    finish(member)
    assert not contents(member)["keys"]
