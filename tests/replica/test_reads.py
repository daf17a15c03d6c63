"""Reads: when the local state may be read, and that no stale state is returned."""

import pytest

from coordinator_sdk.errors import CoordinatorError, NoLeader
from coordinator_sdk.protocol.kv import Put
from tests.replica.cores import core_of
from tests.support.stepped import SteppedMember


def test_read_sees_every_acknowledged_write():
    """A read that begins after a write was acknowledged sees it."""
    member = SteppedMember()
    seen: list[bytes | None] = []
    for number in range(20):
        member.execute(Put(b"a", b"%d" % number))
        member.replica.read(lambda error: seen.append(member.value(b"a")))
        member.settle()
        assert seen[-1] == b"%d" % number


@pytest.mark.parametrize("saves", [False, True])
def test_read_after_a_crash_sees_what_was_acknowledged_before(saves: bool):
    """After a crash no read is answered before everything acknowledged earlier is applied,
    although the commit index on disk lags behind."""
    member = SteppedMember()
    seen: list[bytes | None] = []

    def note(error: CoordinatorError | None) -> None:
        if error is None:
            seen.append(member.value(b"a"))

    for number in range(200):
        member.execute(Put(b"a", b"%d" % number))
        if saves and number == 150:
            member.save()
    member.crash()
    member.start(campaigns=False)
    core_of(member.replica).campaign()
    while not seen:
        member.replica.read(note)
        member.turn()
        member.replica.apply(entries_max=1)
    assert seen[0] == b"199"


def test_a_read_without_a_leader_waits_and_then_fails():
    """Without a leader a read waits for one, then is rejected; it is never answered from local
    state."""
    member = SteppedMember()
    member.execute(Put(b"a", b"1"))
    member.stop()
    member.start(campaigns=False)
    assert member.replica.status.lead == 0
    answers: list[CoordinatorError | None] = []
    member.replica.read(answers.append)
    member.turn()
    assert not answers
    _pass_time(member, 10_000)
    assert len(answers) == 1
    assert isinstance(answers[0], NoLeader)


def test_a_process_pause_does_not_time_out_a_read():
    """A read made just before or during a pause of the process waits as long as any other."""
    member = SteppedMember()
    member.stop()
    member.start(campaigns=False)
    answers: list[CoordinatorError | None] = []
    member.replica.read(answers.append)
    member.now_ms += 60_000
    member.replica.set_time(member.now_ms, member.wall_ms)
    member.replica.tick(is_beat=False)
    assert not answers
    core_of(member.replica).campaign()
    member.settle()
    assert answers == [None]


def _pass_time(member: SteppedMember, ms: int) -> None:
    """Let time pass in steps, without the beats that lead to an election."""
    for _ in range(ms // 500):
        member.now_ms += 500
        member.replica.set_time(member.now_ms, member.wall_ms)
        member.replica.tick(is_beat=False)


def test_one_round_serves_all_reads_of_a_turn():
    """Reads that arrive in one turn are answered together, each once."""
    member = SteppedMember()
    answers: list[CoordinatorError | None] = []
    for _ in range(100):
        member.replica.read(answers.append)
    member.settle()
    assert answers == [None] * 100
