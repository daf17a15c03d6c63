"""The effects of a command on a member, and that a rejected one has none."""

import pytest

from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire.command import FORMAT, AlarmSet, QuotaSet
from coordinator_sdk.errors import (
    Conflict,
    GuardFailed,
    NoSpace,
    SessionNotFound,
)
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageSettle, MessageTake
from coordinator_sdk.protocol.kv import (
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Guard,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Txn,
)
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.topics import TopicPublish
from tests.replica import probe
from tests.replica.probe import PROBE, Do
from tests.support.stepped import SteppedMember, state_of

KEPT = ("meta", "live", "subs", "history", "queues", "leases", "timers", "requests", "hooks")


def kept(member: SteppedMember) -> dict:
    """Give what a refused command must leave alone: all but index, clock and chain."""
    state = state_of(member.machine)
    return {name: state[name] for name in KEPT}


def full(member: SteppedMember) -> None:
    """Use the quota up."""
    member.execute(Put(b"ballast", b"x" * 2_000))
    member.execute(QuotaSet(2_000))
    assert member.machine.is_full


def test_one_entry_is_one_revision():
    """A command that changes a key makes one revision, and its outcome names it."""
    member = SteppedMember()
    first = member.machine.keyspace.revision
    assert member.execute(Put(b"a", b"1")).revision == first + 1
    txn = Txn(success=[Put(b"b", b"2"), Put(b"c", b"3"), Delete(b"a")])
    assert member.execute(txn).revision == first + 2
    assert [revision for revision, _ in member.published] == [first + 1, first + 2]
    assert len(member.published[-1][1]) == 3


def test_commands_of_one_turn_are_separate_entries():
    """Commands proposed in one turn are entries of their own, answered in their order."""
    member = SteppedMember()
    answers = [member.propose(Put(b"k", b"%d" % number)) for number in range(5)]
    member.settle()
    revisions = [answer.result().revision for answer in answers]
    assert revisions == list(range(revisions[0], revisions[0] + 5))


@pytest.mark.parametrize(
    "body",
    [
        Put(b"a", b"2", lease=99),
        Put(b"a", b"2", guard=Guard("locks", "default", "nobody", 5, 1, "x")),
        Put(b"missing", ignore_value=True),
        Txn(success=[Delete(b"a"), Put(b"b", b"2", lease=99)]),
        Txn(
            success=[Put(b"b", b"2")],
            failure=[Put(b"c", guard=Guard("locks", "default", "nobody", 5, 1, "x"))],
        ),
        LeaseGrant(1000, 5),
        LeaseGrant(1 << 62, 9),
        LeaseRevoke(99),
        LeaseRevoke(6),
        SessionClose(5),
        SessionClose(99),
        LockAcquire("default", "l", 99, "me"),
        LockRelease("default", "l", 6, "me", 1),
        Compact(1 << 60),
        Do(puts=["a", "b"], deletes=["c"], timers=["t", "u"], cancels=["v"], fails=True),
        Do(puts=["a", "x"], lease=99),
    ],
    ids=lambda body: type(body).__name__,
)
def test_a_rejected_command_changes_nothing(body: object):
    """A rejected command leaves keys, history, leases, timers and sessions as they were."""
    member = SteppedMember((*SteppedMember().domains, PROBE))
    member.execute(Put(b"a", b"1"))
    member.grant(5)
    member.open_session(6)
    member.execute(Do(puts=["a", "c"], timers=["t", "v"]))
    before = kept(member)
    revision = member.machine.keyspace.revision
    answer = member.propose(body)
    member.settle()
    assert answer.outcome.error is not None
    assert answer.outcome.revision == revision
    assert kept(member) == before
    assert member.machine.keyspace.open is None
    assert state_of(member.reloaded()) == state_of(member.machine)


def test_a_rejected_command_does_not_restart_a_timer():
    """A timer that a rejected command restarted still fires at its original time."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=1000))
    member.advance(600)
    assert isinstance(member.refusal(Do(timers=["t"], duration_ms=9000, fails=True)), Conflict)
    member.advance(500)
    fired = member.machine.keyspace.get(SYSTEM, probe.key("t", "fired"))
    assert fired is not None
    assert fired.value == b"1"


def test_a_rejected_timer_hook_changes_nothing_and_ends():
    """Before format 6, a timer whose hook is rejected is gone, and changes nothing."""
    member = SteppedMember((PROBE,), format=5)
    member.execute(Do(timers=["refuse"], duration_ms=1000))
    before = member.machine.keyspace.meta
    member.advance(20_000)
    assert member.machine.keyspace.meta == before
    index = member.machine.index
    member.advance(20_000)
    assert member.machine.index == index


def test_a_rejected_timer_hook_changes_nothing_and_is_retried():
    """The timer stays, so that its work is not lost, and fires at most once per duration."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["refuse"], duration_ms=1000))
    before, index = member.machine.keyspace.meta, member.machine.index
    timers = dict(member.machine.timers.records)
    member.advance(20_000)
    assert member.machine.keyspace.meta == before
    assert member.machine.timers.records == timers != {}
    assert 1 < member.machine.index - index <= 20


def test_guard_passes_only_with_the_live_token():
    """A guarded write passes with the live holder's token and with no other."""
    member = SteppedMember()
    member.open_session(6)
    member.open_session(8)
    ticket = member.execute(LockAcquire("default", "l", 6, "me", "t1"))
    guard = Guard("locks", "default", "l", ticket.token, 6, "me")
    member.execute(Put(b"a", b"1", guard=guard))
    wrong = [
        Guard("locks", "default", "l", ticket.token + 1, 6, "me"),
        Guard("locks", "default", "l", ticket.token, 8, "me"),
        Guard("locks", "default", "l", ticket.token, 6, "you"),
        Guard("locks", "other", "l", ticket.token, 6, "me"),
        Guard("elections", "default", "l", ticket.token, 6, "me"),
    ]
    for other in wrong:
        for body in (
            Put(b"a", b"2", guard=other),
            Delete(b"a", guard=other),
            Delete(b"a", b"b", guard=other),
            Txn(success=[Put(b"a", b"2", guard=other)]),
            Txn(success=[Txn(failure=[Delete(b"a", guard=other)])]),
            TopicPublish("default", "t", b"", guard=other),
        ):
            assert isinstance(member.refusal(body), GuardFailed), body
    assert member.value(b"a") == b"1"
    member.execute(SessionClose(6))
    assert isinstance(member.refusal(Put(b"a", b"2", guard=guard)), GuardFailed)


def test_session_that_ended_cannot_acquire():
    """A session that has ended gets no lock."""
    member = SteppedMember()
    member.open_session(6)
    member.execute(SessionClose(6))
    assert isinstance(member.refusal(LockAcquire("default", "l", 6, "me")), SessionNotFound)


@pytest.mark.medium
@pytest.mark.parametrize("format", [1, FORMAT])
def test_a_full_keyspace_rejects_growth(format: int):
    """At the quota writes are rejected with NOSPACE, in every form and whatever their size."""
    member = SteppedMember(format=format)
    for number in range(1200):
        member.execute(Put(b"many/%04d" % number, b""))
    full(member)
    for body in (
        Put(b"a", b"1"),
        Txn(success=[Put(b"a", b"1")]),
        Txn(success=[Txn(failure=[Put(b"a", b"1")])]),
        Txn(success=[Delete(b"many/", b"many0"), Put(b"a", b"1")]),
        TopicPublish("default", "t", b"1"),
    ):
        assert isinstance(member.refusal(body), NoSpace), body
    assert member.value(b"a") is None


def test_a_full_keyspace_allows_releases_and_deletes():
    """At the quota release, revoke, expiry, delete, compaction and lock leases still work."""
    member = SteppedMember()
    member.open_session(6)
    member.grant(5)
    ticket = member.execute(LockAcquire("default", "l", 6, "me", "t1"))
    member.execute(Put(b"leased", b"1", lease=5))
    full(member)
    member.execute(LockRelease("default", "l", 6, "me", ticket.token))
    member.execute(LeaseRevoke(5))
    assert member.value(b"leased") is None
    member.execute(Delete(b"ballast"))
    member.execute(Txn(success=[Delete(b"ballast")]))
    assert member.execute(LeaseGrant(10_000, 77)).lease == 77
    member.open_session(9)
    assert member.execute(LockAcquire("default", "l", 9, "me", "t2")).token > ticket.token
    member.execute(SessionClose(9))


@pytest.mark.parametrize("format", [5, FORMAT])
def test_consumer_groups_work_in_a_full_keyspace(format: int):
    """Retention may be waiting for them to handle messages. From format 6 on, a new group is
    refused like other new data."""
    member = SteppedMember(format=format)
    member.open_session(6)
    member.execute(TopicPublish("default", "t", b"1"))
    member.execute(ConsumerGroupSet("default", "g", "t", hold=True))
    full(member)
    another = ConsumerGroupSet("default", "another", "t", hold=True)
    if format == 5:
        member.execute(another)
    else:
        assert isinstance(member.refusal(another), NoSpace)
    taken = member.execute(MessageTake("default", "g", 6, 10))
    assert [delivery.message.sequence for delivery in taken.deliveries] == [1]
    member.execute(MessageSettle("default", "g", 6, taken.token, done=[0]))


def test_no_space_clears_by_itself():
    """Before format 6, writes pass again once compaction has dropped enough."""
    member = SteppedMember(format=5)
    full(member)
    member.execute(Delete(b"ballast"))
    assert isinstance(member.refusal(Put(b"a", b"1")), NoSpace)
    member.execute(Compact(member.machine.keyspace.revision))
    member.advance(1000)
    assert not member.machine.is_full
    member.execute(Put(b"a", b"1"))


@pytest.mark.parametrize(("format", "is_refused"), [(4, False), (5, True), (FORMAT, True)])
def test_a_manual_nospace_alarm_rejects_growth(format: int, is_refused: bool):
    """From format 5 on, raising NOSPACE rejects writes that need space until it is disarmed."""
    member = SteppedMember(format=format)
    member.execute(Put(b"a", b"1"))
    member.execute(AlarmSet(7, "CORRUPT", True))
    member.execute(Put(b"a", b"2"))
    member.execute(AlarmSet(7, "NOSPACE", True))
    for command in (Put(b"b", b"1"), Txn(success=[Put(b"c", b"1")])):
        if is_refused:
            assert isinstance(member.refusal(command), NoSpace)
        else:
            member.execute(command)
    member.execute(Delete(b"a"))
    member.execute(AlarmSet(7, "NOSPACE", False))
    member.execute(Put(b"b", b"2"))


def test_transaction_takes_one_branch():
    """A transaction applies the branch that its compares choose, and nothing of the other."""
    member = SteppedMember()
    absent = Compare(CompareTarget.VERSION, CompareResult.EQUAL, b"a", 0)
    create = Txn([absent], success=[Put(b"a", b"1")], failure=[Put(b"b", b"1")])
    assert member.execute(create).succeeded
    assert not member.execute(create).succeeded
    assert (member.value(b"a"), member.value(b"b")) == (b"1", b"1")
