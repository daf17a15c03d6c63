"""Large entries: applied slice by slice, seen only as a whole."""

from collections.abc import Generator, Iterator

import pytest

from coordinator.replica.replica import SINGLE_ENTRIES_MAX
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import USER, Events
from coordinator.state.machine.commands import LARGE
from coordinator.state.machine.machine import HOOKS_PER_ENTRY
from coordinator_sdk.errors import (
    Conflict,
    CoordinatorError,
    GuardFailed,
    SessionNotFound,
    Unavailable,
)
from coordinator_sdk.protocol.kv import (
    Compare,
    Delete,
    Guard,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    RangeResult,
    Txn,
)
from coordinator_sdk.protocol.sessions import SessionClose
from tests.replica import probe
from tests.replica.probe import PROBE, Do
from tests.support.stepped import SteppedMember, state_of
from tests.support.steps import steps_of

COUNT = 3 * LARGE
ALL = Range(b"k/", b"k0")


def filled(lease: int = 0) -> SteppedMember:
    """Make a member with many keys."""
    member = SteppedMember((PROBE,))
    if lease:
        member.open_session(lease, 600_000)
    for start in range(0, COUNT, 100):
        member.execute(puts(b"k", start, lease))
    return member


def puts(prefix: bytes, start: int, lease: int) -> Txn:
    """Write a hundred keys."""
    return Txn(success=[Put(prefix + b"/%06d" % n, b"v", lease) for n in range(start, start + 100)])


def count(member: SteppedMember) -> int:
    """Count the published keys."""
    found = member.machine.keyspace.range(ALL)
    assert isinstance(found, RangeResult)
    return found.count


def begin(member: SteppedMember, body: object):
    """Propose a large command and apply its first slice."""
    answer = member.propose(body)
    member.turn()
    member.turn()
    assert member.replica.apply()
    assert not answer.outcomes
    return answer


@pytest.mark.medium
def test_reads_between_slices_see_the_published_state():
    """Between the slices of a large delete every read sees all keys, at the old revision."""
    member = filled()
    before = member.machine.keyspace.range(ALL)
    assert isinstance(before, RangeResult)
    answer = begin(member, Delete(b"k/", b"k0"))
    slices = 0
    while not answer.outcomes:
        slices += 1
        keyspace = member.machine.keyspace
        assert keyspace.range(ALL) == before
        assert keyspace.get(USER, b"k/000000") is not None
        assert keyspace.revision == before.revision
        assert not member.published or member.published[-1][0] <= before.revision
        member.replica.apply()
    assert slices > 3
    assert answer.result().deleted == COUNT
    assert count(member) == 0
    assert len(member.published[-1][1]) == COUNT


def test_small_entries_are_applied_in_bounded_batches():
    """One call applies a bounded number of single entries; then the caller can check the time."""
    member = SteppedMember((PROBE,))
    answers = [member.propose(LeaseGrant(10_000, lease)) for lease in range(1, 60)]
    member.turn()
    member.turn()
    assert member.replica.apply()
    assert sum(bool(answer.outcomes) for answer in answers) == SINGLE_ENTRIES_MAX


@pytest.mark.medium
def test_ticks_and_proposals_pass_between_slices():
    """Between slices time passes, reads are confirmed and proposals are taken in, in order."""
    member = filled()
    answer = begin(member, Delete(b"k/", b"k0"))
    seen: list[int] = []
    confirmed: list[CoordinatorError | None] = []
    later = member.propose(Put(b"k/later", b"1"))
    member.replica.read(lambda error: seen.append(count(member)))
    member.replica.read(confirmed.append, applied=False)
    member.advance(300, settles=False)
    member.turn()
    member.turn()
    assert confirmed == [None]
    assert not seen, "a read waits for the entries committed before it"
    member.settle()
    assert answer.result().deleted == COUNT
    assert later.result().revision == answer.outcome.revision + 1
    assert len(seen) == 1


@pytest.mark.medium
def test_no_request_fails_while_a_large_entry_is_applied():
    """However long a large entry takes, requests made meanwhile are served, not rejected."""
    member = filled()
    answer = begin(member, Delete(b"k/", b"k0"))
    later = member.propose(Put(b"later", b"1"))
    member.turn()
    member.turn()
    for _ in range(10):
        member.advance(3000, settles=False)
        assert not answer.outcomes
        member.replica.apply()
    member.settle()
    assert answer.result().deleted == COUNT
    assert later.result().revision == answer.outcome.revision + 1


def deliver_in_slices(member: SteppedMember) -> list[int]:
    """Have the member tell of events in slices of a hundred; gives what has been told, in sizes."""
    slices: list[int] = []

    def deliver(revision: int, events: Events) -> Iterator[None]:
        for start in range(0, len(events), 100):
            slices.append(len(events[start : start + 100]))
            yield

    member.replica._on_events = deliver
    return slices


@pytest.mark.medium
def test_finishing_a_large_entry_is_as_short_as_a_slice():
    """Little work is left for all changes together once the last slice is applied."""
    member = filled()
    slice_sizes = deliver_in_slices(member)
    answer = begin(member, Delete(b"k/", b"k0"))
    steps = []
    while not answer.outcomes:
        steps.append(steps_of(member.replica.apply))
    assert sum(slice_sizes) == COUNT
    assert steps[-1] < max(steps) / 10
    assert max(steps[len(steps) // 2 :]) <= max(steps[:3])


@pytest.mark.medium
def test_watchers_get_all_events_of_an_applied_entry():
    """Watchers get all changes of an entry, even if the state is replaced right afterwards."""
    member = filled()
    slice_sizes = deliver_in_slices(member)
    begin(member, Delete(b"k/", b"k0"))
    while not slice_sizes:
        member.replica.apply()
    member.replica.freeze(Unavailable("test"))
    assert sum(slice_sizes) == COUNT


@pytest.mark.slow
def test_a_half_applied_entry_is_redone_after_a_crash():
    """A crash in the middle of a large entry leaves nothing of it; the restart applies it whole."""
    member = filled()
    member.save()
    begin(member, Delete(b"k/", b"k0"))
    member.crash()
    member.start()
    assert count(member) == 0
    assert len(member.published[-1][1]) == COUNT


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["close", "delete"])
def test_a_state_saved_between_slices_omits_the_entry(kind: str):
    """Whenever it is saved, as for a snapshot, the entry can be applied to what was saved."""
    member = filled(lease=6)
    member.register(21)
    for start in range(0, HOOKS_PER_ENTRY + 100, 100):
        member.execute(Do(puts=[f"r{n:05}" for n in range(start, start + 100)], lease=6))
    body = SessionClose(6) if kind == "close" else Delete(b"k/", b"k0")
    answer = member.propose(body, client=21, sequence=1, floor=1)
    member.turn()
    member.turn()
    saved, slices = [], 0
    while member.replica.apply():
        entry = member.replica._entries[member.replica._position]
        slices += 1
        if slices % 3 == 0 and member.machine.index < entry.index:
            saved.append(member.reloaded())
    answer.result()
    assert len(saved) > 2
    for machine in saved:
        steps = machine.apply(entry)
        assert isinstance(steps, Generator)
        drain(steps)
        assert state_of(machine) == state_of(member.machine)


@pytest.mark.parametrize(
    ("body", "error"),
    [
        (Delete(b"k/", b"k0", guard=Guard("locks", "default", "l", 1, 1, "x")), GuardFailed),
        (Txn(success=[Delete(b"k/", b"k0"), Put(b"a", b"1", lease=404)]), CoordinatorError),
    ],
    ids=["guard", "lease"],
)
def test_a_rejected_large_command_changes_nothing(body: object, error: type[Exception]):
    """A large command that is rejected, early or late, changes nothing."""
    member = filled()
    before = state_of(member.machine)
    assert isinstance(member.refusal(body), error)
    after = state_of(member.machine)
    for name in ("meta", "live", "history", "queues", "subs", "leases"):
        assert after[name] == before[name]


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["revoke", "close", "expire"])
def test_large_lease_ends_in_slices(kind: str):
    """A lease with many keys ends in slices, with all its keys and hooks in one revision."""
    member = SteppedMember((PROBE,))
    if kind == "revoke":
        member.grant(6, 5000)
    else:
        member.open_session(6, 5000)
    for start in range(0, COUNT, 100):
        member.execute(puts(b"k", start, 6))
    member.execute(Do(puts=["one", "two"], lease=6))
    member.published.clear()
    if kind == "expire":
        member.advance(6000)
    else:
        result = member.execute(LeaseRevoke(6) if kind == "revoke" else SessionClose(6))
        # A session's own record goes as well.
        assert result.deleted == COUNT + 2 + (kind == "close")
    assert len(member.published) == 1
    assert member.machine.keyspace.leases.get(6) is None
    assert count(member) == 0
    gone = [member.machine.keyspace.get(1, probe.key(name, "gone")) for name in ("one", "two")]
    assert all(gone)
    assert state_of(member.reloaded()) == state_of(member.machine)


@pytest.mark.parametrize(
    "body",
    [
        Txn(success=[Delete(b"k/", b"k/000600"), Delete(b"k/000600", b"k/001200")]),
        Txn(success=[Put(b"a", b""), Range(b"k/", b"k/000600"), Range(b"k/", b"k/000600")]),
        Txn([Compare(0, 1, b"k/", 0, b"", b"k0")], [Put(b"a", b"")]),
        Txn(success=[Txn([Compare(0, 1, b"k/", 0, b"", b"k0")], [Put(b"a", b"")])]),
    ],
    ids=["deletes", "ranges", "compare", "nested"],
)
def test_sum_of_ranges_makes_a_transaction_large(body: Txn):
    """A transaction is applied in slices if its ranges together are large, whatever they do."""
    member = filled()
    answer = begin(member, body)
    member.settle()
    assert answer.result().succeeded


@pytest.mark.medium
def test_large_lease_keeps_its_kind():
    """Closing a plain lease as a session, or revoking a session, is rejected at any size."""
    member = filled(lease=6)
    assert isinstance(member.refusal(LeaseRevoke(6)), CoordinatorError)
    member.grant(5, 600_000)
    for start in range(0, COUNT, 100):
        member.execute(puts(b"p", start, 5))
    assert isinstance(member.refusal(SessionClose(5)), SessionNotFound)
    assert count(member) == COUNT


@pytest.mark.medium
def test_sliced_and_unsliced_apply_give_the_same_state(monkeypatch: pytest.MonkeyPatch):
    """An entry applied in slices leaves the same state and chain as one applied at once."""
    sliced, whole = filled(lease=6), filled(lease=6)
    bodies = [
        Txn(success=[Delete(b"k/000", b"k/001"), Put(b"k/000500", b"again"), Range(b"k/", b"l")]),
        Do(puts=["a"], fails=True),
        SessionClose(6),
        Delete(b"k/", b"k0", prev_kv=True),
    ]
    for body in bodies:
        answer = sliced.propose(body)
        sliced.settle()
        with monkeypatch.context() as patch:
            patch.setattr("coordinator.state.machine.commands.LARGE", 1 << 40)
            other = whole.propose(body)
            whole.settle()
        assert answer.outcome == other.outcome
    assert isinstance(sliced.refusal(Do(fails=True)), Conflict)
    whole.refusal(Do(fails=True))
    assert state_of(sliced.machine) == state_of(whole.machine)
