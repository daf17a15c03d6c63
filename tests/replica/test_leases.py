"""Lease timing at the leader: no lease expires early, is revived or is overlooked."""

from unittest.mock import Mock

import pytest

from coordinator.replica.expiry.deadlines import CHECK_MS, RETRY_MS, WORK_MAX
from coordinator.state.domain import Meta
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.machine.entry import EntryTxn, granted_at
from coordinator.state.machine.machine import HOOKS_PER_ENTRY
from coordinator.wire import systemkey
from coordinator.wire.command import LeaseContinue, LeaseExpire
from coordinator_sdk.protocol.kv import LeaseGrant, LeaseRevoke, Put, Txn
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import QUEUED
from tests.replica import probe
from tests.replica.cores import log_of
from tests.replica.probe import PROBE, Do
from tests.support.stepped import TICK_MS, SteppedMember, state_of


def expiries(member: SteppedMember) -> list[LeaseExpire]:
    """Give the expiry entries in the log, in order."""
    log = log_of(member.replica)
    entries = log.entries_after(log.base_index)
    bodies = [member.machine.codec.decode(entry.data).body for entry in entries if entry.data]
    return [body for body in bodies if isinstance(body, LeaseExpire)]


def test_expiry_is_an_entry_with_the_term():
    """A lease ends by an entry that carries the term of the leader that saw it end."""
    member = SteppedMember()
    member.grant(5, 1000)
    member.execute(Put(b"a", b"1", lease=5))
    member.advance(1000 + TICK_MS)
    assert [(body.lease, body.term) for body in expiries(member)] == [
        (5, member.replica.status.term)
    ]
    assert member.value(b"a") is None
    assert member.machine.keyspace.leases.get(5) is None


def test_expiry_of_another_term_is_void():
    """An expiry that an earlier leader proposed, or for an earlier lease, does nothing."""
    member = SteppedMember()
    member.grant(5, 60_000)
    granted = granted_at(member.machine.keyspace.leases.get(5))
    member.execute(LeaseExpire(5, member.replica.status.term - 1, granted))
    assert member.machine.keyspace.leases.get(5) is not None
    member.execute(LeaseExpire(5, member.replica.status.term, granted - 1))
    assert member.machine.keyspace.leases.get(5) is not None


def test_no_lease_expires_early():
    """A lease lives until its TTL after the last renewal has passed, and not much longer."""
    member = SteppedMember()
    member.grant(5, 3000)
    for _ in range(20):
        member.advance(2900)
        assert member.replica.clock.renew(5, member.now_ms) == 3000
    ended_at = 0
    start = member.now_ms
    while not ended_at:
        member.advance(50)
        if member.machine.keyspace.leases.get(5) is None:
            ended_at = member.now_ms
    assert 3000 <= ended_at - start <= 3000 + 1000


def test_keepalive_never_revives():
    """A lease whose end has been proposed is not renewed, although it still exists."""
    member = SteppedMember()
    member.grant(5, 1000)
    while member.replica.clock.remaining_ms(5, member.now_ms):
        member.advance(TICK_MS, settles=False)
    assert member.machine.keyspace.leases.get(5) is not None
    assert member.replica.clock.renew(5, member.now_ms) == 0
    member.settle()
    assert member.machine.keyspace.leases.get(5) is None
    assert member.replica.clock.renew(5, member.now_ms) == 0


def test_new_leader_gives_the_full_ttl():
    """After taking office every lease gets its full TTL again, also one that was nearly over."""
    member = SteppedMember()
    member.grant(5, 5000)
    member.advance(4900)
    member.restart()
    member.advance(4900)
    assert member.machine.keyspace.leases.get(5) is not None
    member.advance(200)
    assert member.machine.keyspace.leases.get(5) is None


@pytest.mark.medium
@pytest.mark.parametrize("keys", [0, 1, 30])
def test_mass_expiry_is_proposed_one_batch_at_a_time(keys: int):
    """However many leases are due, one batch of records is in flight; the next follows when that is
    applied, and each lease ends."""
    member = SteppedMember()
    for lease in range(1, 3 * WORK_MAX + 1):
        member.grant(lease, 1000)
        if keys and lease <= WORK_MAX:
            names = [b"%d/%d" % (lease, number) for number in range(keys)]
            member.execute(Txn(success=[Put(name, b"", lease=lease) for name in names]))
    member.advance(RETRY_MS - CHECK_MS, settles=False)
    member.settle()
    batch = -(-WORK_MAX // max(keys, 1))
    assert len(expiries(member)) == batch
    later = member.propose(Put(b"later", b""))
    member.advance(CHECK_MS, settles=False)
    member.settle()
    assert later.result()
    assert len(expiries(member)) == 2 * batch
    while member.machine.keyspace.leases.by_id:
        member.advance(TICK_MS)
    assert len(expiries(member)) == 3 * WORK_MAX


def stand_still(member: SteppedMember, ms: int) -> None:
    """Let time pass of which the member notices nothing, until it wakes."""
    member.now_ms += ms
    member.wall_ms += ms
    member.replica.set_time(member.now_ms, member.wall_ms)


@pytest.mark.parametrize("still_ms", [400, 3000, 3_600_000])
def test_a_leader_pause_does_not_shorten_a_lease(still_ms: int):
    """After a pause of the leader a lease has as much time as before it; then it ends, once."""
    member = SteppedMember()
    member.grant(5, 1000)
    member.advance(800)
    stand_still(member, still_ms)
    left_ms = member.replica.clock.remaining_ms(5, member.now_ms)
    assert 0 <= left_ms <= 200
    member.advance(max(left_ms - 10, 0))
    assert member.machine.keyspace.leases.get(5) is not None
    member.advance(1000)
    assert member.machine.keyspace.leases.get(5) is None
    member.advance(20_000)
    assert len(expiries(member)) == 1


def test_renewals_queued_during_a_pause_precede_expiry():
    """A renewal that waited in a socket while the leader was paused counts, however late it is."""
    member = SteppedMember()
    member.grant(5, 500)
    for _ in range(20):
        member.advance(300)
        stand_still(member, 400)
        member.replica.tick()
        member.settle()
        assert member.replica.clock.renew(5, member.now_ms) == 500


def test_repeated_pauses_expire_no_renewed_lease():
    """However often the leader pauses, a client that renews in between keeps its lease."""
    member = SteppedMember()
    member.grant(5, 2000)
    for _ in range(30):
        stand_still(member, 5000)
        member.advance(100)
        assert member.replica.clock.renew(5, member.now_ms) == 2000


def test_a_leader_pause_does_not_shorten_a_timer():
    """A wait for a lock does not time out because the leader was paused."""
    member = SteppedMember()
    for session in (1, 2):
        member.open_session(session, 60_000)
    member.execute(LockAcquire("default", "job", 1, "a", "t1"))
    waiting = LockAcquire("default", "job", 2, "b", "t2", 3000)
    assert member.execute(waiting).state == QUEUED
    stand_still(member, 10_000)
    member.advance(2000)
    assert member.execute(waiting).state == QUEUED
    member.advance(2000)
    assert member.execute(waiting).state != QUEUED


def test_a_recreated_lease_is_not_ended_by_an_old_expiry():
    """An expiry that waits behind a stalled disk does not end a lease that was granted again
    meanwhile."""
    member = SteppedMember()
    member.grant(5, 1000)
    member.advance(12_000, settles=False)
    answer = member.propose(LeaseGrant(60_000, 5))
    member.advance(12_000, settles=False)
    member.settle()
    assert answer.result().lease == 5
    assert member.machine.keyspace.leases.get(5) is not None


@pytest.mark.parametrize("how", [LeaseRevoke(5), None], ids=["revoked", "expired"])
def test_keys_are_deleted_with_their_lease_in_one_revision(how: object):
    """All keys of a lease go in one revision, whether it is revoked or expires."""
    member = SteppedMember()
    member.grant(5, 1000)
    for number in range(10):
        member.execute(Put(b"%d" % number, b"1", lease=5))
    member.execute(Put(b"0", b"taken off the lease"))
    member.published.clear()
    if how is not None:
        member.execute(how)
    else:
        member.advance(1200)
    assert len(member.published) == 1
    assert [event.kv.key for _, event in member.published[0][1]] == [
        b"%d" % number for number in range(1, 10)
    ]


@pytest.mark.medium
def test_hooks_beyond_a_thousand_continue():
    """Beyond 1,000 records the hooks run in continuation entries, in order, across a restart."""
    member = SteppedMember((PROBE,))
    member.open_session(6, 60_000)
    count = 2 * HOOKS_PER_ENTRY + 500
    names = [f"{number:05}" for number in range(count)]
    for start in range(0, count, 500):
        member.execute(Do(puts=names[start : start + 500], lease=6))
    member.execute(SessionClose(6))
    assert len(member.machine.hooks) == count - HOOKS_PER_ENTRY
    member.restart(saves=True)
    assert len(member.machine.hooks) == count - HOOKS_PER_ENTRY
    member.advance(10 * TICK_MS)
    assert not member.machine.hooks
    gone = [member.machine.keyspace.get(SYSTEM, probe.key(name, "gone")) for name in names]
    assert all(record is not None and record.version == 1 for record in gone)
    keys = [
        event.kv.key
        for _, events in member.published
        for _, event in events
        if event.kv.version  # the traces, not the deletions
    ]
    assert keys == [probe.key(name, "gone") for name in names[HOOKS_PER_ENTRY:]]
    assert state_of(member.reloaded()) == state_of(member.machine)


def test_continuation_without_work_does_nothing():
    """A continuation that comes once too often changes nothing."""
    member = SteppedMember((PROBE,))
    before = member.machine.keyspace.meta
    member.execute(LeaseContinue())
    assert member.machine.keyspace.meta == before


def test_an_expired_session_passes_its_locks_on():
    """When a session expires, its lock goes to the next waiter in the same revision."""
    member = SteppedMember()
    member.open_session(6, 1000)
    member.open_session(8, 60_000)
    member.execute(LockAcquire("default", "l", 6, "me", "t6"))
    queued = member.execute(LockAcquire("default", "l", 8, "you", "t8"))
    assert queued.state == "queued"
    member.published.clear()
    member.advance(1200)
    assert len(member.published) == 1
    again = member.execute(LockAcquire("default", "l", 8, "you", "t8"))
    assert (again.state, again.token) == ("granted", member.published[0][0])


def test_lease_bookkeeping_is_exact_after_reload():
    """After a reload leases hold the keys they held before."""
    member = SteppedMember()
    member.grant(5)
    member.grant(7)
    member.execute(Put(b"a", b"1", lease=5))
    member.execute(Put(b"b", b"1", lease=5))
    member.execute(Put(b"b", b"1", lease=7))
    member.restart(saves=True)
    leases = member.machine.keyspace.leases.by_id
    assert {lease: sorted(leases[lease].keys[USER]) for lease in leases} == {5: [b"a"], 7: [b"b"]}


def test_rolled_back_entries_leave_lease_deadlines_alone():
    """An entry that is undone has neither stopped the clock of a lease nor started one."""
    member = SteppedMember()
    member.grant(5, 1000)
    txn = EntryTxn(member.machine, Meta(member.machine.index + 1, 1, 0, 0, "", "", 0))
    txn.end_lease(5)
    txn.grant_lease(6, 1000, "plain")
    txn.rollback()
    assert member.replica.clock.remaining_ms(6, member.replica.now_ms) == -1
    member.advance(1000 + TICK_MS)
    assert member.machine.keyspace.leases.get(5) is None
    assert [body.lease for body in expiries(member)] == [5]


@pytest.mark.medium
def test_deferred_records_are_not_decoded_one_by_one(monkeypatch):
    """The entry that ends a very large session decodes the keys of the hooks that it runs."""
    member = SteppedMember((PROBE,))
    member.open_session(6, 60_000)
    count = 4 * HOOKS_PER_ENTRY
    for start in range(0, count, 500):
        member.execute(Do(puts=[f"{number:05}" for number in range(start, start + 500)], lease=6))
    unpack = Mock(wraps=systemkey.unpack)
    monkeypatch.setattr(systemkey, "unpack", unpack)
    member.execute(SessionClose(6))
    assert len(member.machine.hooks) == count - HOOKS_PER_ENTRY
    assert unpack.call_count < 2 * HOOKS_PER_ENTRY
