"""The hash chain: equal where the same entries had the same effects, different everywhere else."""

from unittest import mock

import pytest
from msgspec import Struct

from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT, OLDEST, AlarmSet, MemberPublish, QuotaSet
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import Compact, Delete, LeaseGrant, LeaseRevoke, Put, Txn
from coordinator_sdk.protocol.locks import LockAcquire
from tests.replica.cores import log_of
from tests.support.formats import new_machine
from tests.support.stepped import MEMBER, SteppedMember, state_of

BODIES = [
    Put(b"a", b"1"),
    Put(b"a", b"2", lease=404),
    LeaseGrant(60_000, 5),
    Put(b"b", b"1", lease=5),
    Txn(success=[Put(b"c", b"1"), Delete(b"a")]),
    LockAcquire("default", "l", 6, "me", "t"),
    Compact(4),
    Put(b"c", b"2"),
]


RELEASED = (11, "69d6dc148578c9486995aab8cbcb377d")
"""Index and chain to which these commands lead in the release that knows format 1 only."""


def written(format: int = FORMAT) -> tuple[SteppedMember, list[Entry]]:
    """Give a member that has applied a few commands, and its log."""
    member = SteppedMember(format=format)
    member.open_session(6, 60_000)
    for body in BODIES:
        member.propose(body)
        member.settle()
    log = log_of(member.replica)
    return member, log.entries_after(log.base_index)


def unstarted() -> Machine:
    """Return a member's machine before its first entry; the log itself raises the format."""
    return new_machine(format=OLDEST, voters=(MEMBER,))


def replayed(entries: list[Entry]) -> Machine:
    """Apply a log to a new machine."""
    machine = unstarted()
    for entry in entries:
        applied = machine.apply(entry)
        assert not hasattr(applied, "send")
    return machine


def test_replay_gives_the_same_chain():
    """Two members that apply the same log have the same chain and the same state."""
    member, entries = written()
    assert state_of(replayed(entries)) == state_of(member.machine)


@pytest.mark.medium
def test_chain_continues_after_a_restart():
    """A restart from any state of the database leads to the same chain."""
    for saved_after in range(len(BODIES) + 1):
        member = SteppedMember()
        member.open_session(6, 60_000)
        for number, body in enumerate(BODIES):
            if number == saved_after:
                member.save()
            member.propose(body)
            member.settle()
        expected = state_of(member.machine)
        member.stop()
        member.replay_to(member.machine.index)
        assert state_of(member.machine) == expected


# What changes no key itself shows in the entries that depend on it.
@pytest.mark.parametrize(
    "number", [n for n, body in enumerate(BODIES) if not isinstance(body, (LeaseGrant, Compact))]
)
def test_lost_effect_changes_the_chain(number: int):
    """A member that left out the effect of one entry has another chain from there on."""
    member, entries = written()
    position = len(entries) - len(BODIES) + number
    entries[position] = Entry(entries[position].term, entries[position].index)
    assert replayed(entries).chain != member.machine.chain


@pytest.mark.parametrize(
    "body",
    [
        LeaseGrant(60_000, 7),
        LeaseRevoke(5),
        QuotaSet(5_000_000),
        AlarmSet(3, "CORRUPT", True),
        MemberPublish(3, "c", ["http://c:1"], 33),
        ClientRegister(9),
        LockAcquire("default", "m", 6, "me", "t", timeout_ms=5000),
    ],
)
@pytest.mark.parametrize("format", [2, FORMAT])
def test_changes_outside_the_keyspace_change_the_chain(body: Struct, format: int):
    """From format 2 on the chain covers leases, timers, clients, members, quota and alarms: two
    members of which one has lost such a change have different chains after the next entry."""
    chains = []
    for is_lost in (False, True):
        member = SteppedMember(format=format)
        member.open_session(6, 60_000)
        member.open_session(8, 60_000)
        member.grant(5)
        member.execute(LockAcquire("default", "m", 8, "other", "u"))
        with mock.patch.dict(member.machine.applies):
            if is_lost:
                member.machine.applies[type(body)] = lambda txn, command: None
            member.propose(body)
            member.settle()
        chains.append(member.machine.chain)
    assert chains[0] != chains[1]


def test_format_1_keeps_the_chain_of_its_release():
    """While an older member is in the cluster, the chain is computed the way that member does."""
    member, _ = written(format=1)
    assert member.machine.format == 1
    assert (member.machine.index, member.machine.chain.hex()) == RELEASED


def test_wrong_value_changes_the_chain(monkeypatch: pytest.MonkeyPatch):
    """A member whose memory altered one byte of one value has another chain."""
    member, entries = written()
    machine = unstarted()
    begin = Keyspace.begin

    def altered(keyspace: Keyspace, clock_ms: int = 0):
        txn = begin(keyspace, clock_ms)
        put = type(txn).put

        def wrong(txn, space, key, value, lease=0):
            return put(txn, space, key, b"3" if value == b"2" else value, lease)

        monkeypatch.setattr(type(txn), "put", wrong)
        return txn

    monkeypatch.setattr(Keyspace, "begin", altered)
    for entry in entries:
        machine.apply(entry)
        monkeypatch.undo()
        monkeypatch.setattr(Keyspace, "begin", altered)
    assert machine.chain != member.machine.chain


def test_every_entry_changes_the_chain():
    """Every entry yields a new chain value, even one that changes nothing."""
    member = SteppedMember()
    chains = [member.machine.chain]
    for body in (Put(b"a", b"1"), Put(b"a", b"1", lease=404), Delete(b"zz"), LeaseGrant(1000, 5)):
        member.propose(body)
        member.settle()
        chains.append(member.machine.chain)
    assert len(dict.fromkeys(chains)) == len(chains)
