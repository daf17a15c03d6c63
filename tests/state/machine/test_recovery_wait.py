"""After a restore, nothing exclusive begins until the earlier holders must have stopped."""

import pytest

from coordinator.node.persistence import machine_batch
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine import recovery_wait
from coordinator.state.machine.restore import reset_for_restore
from coordinator.storage.record import LogBatch
from coordinator.wire import systemkey
from coordinator.wire.raft import HardState, SnapshotMetadata
from coordinator_sdk.errors import Conflict, Unavailable
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import JobFinish, JobStart
from coordinator_sdk.protocol.kv import Put, Txn
from coordinator_sdk.protocol.locks import LockAcquire, LockTxn
from coordinator_sdk.protocol.schedules import ScheduleJoin, ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.tickets import EXPIRED, GRANTED, QUEUED
from coordinator_sdk.sessions import DEFAULT_TTL
from tests.support.stepped import MEMBER, SteppedMember

TTL_MS, YEAR_MS = 30_000, 365 * 86_400_000
SESSION = 7
QUEUED_REQUESTS = {
    "lock": lambda **fields: LockAcquire("default", "job", SESSION, **fields),
    "shared lock": lambda **fields: LockAcquire("default", "job", SESSION, shared=True, **fields),
    "lock set": lambda **fields: LockAcquire("default", "job", SESSION, also=["b"], **fields),
    "permit": lambda **fields: SemaphoreAcquire("default", "job", SESSION, limit=1, **fields),
    "leadership": lambda **fields: ElectionCampaign("default", "job", SESSION, value=b"", **fields),
}


def restore(member: SteppedMember) -> None:
    machine = member.machine
    reset_for_restore(machine, [MEMBER], [])
    member.store.apply(machine_batch(machine))
    first = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
    batch = LogBatch(first, hard_state=HardState(machine.term, 0, machine.index))
    member.log.submit(batch, lambda error: None)
    member.log.sync()
    member.restart()


@pytest.fixture
def member() -> SteppedMember:
    """A restored member whose backup had a session and a much longer lease."""
    member = SteppedMember()
    member.open_session(1, TTL_MS)
    member.grant(2, YEAR_MS)
    restore(member)
    member.open_session(SESSION, 3_600_000)
    return member


def has_holder(member: SteppedMember) -> bool:
    keys = member.machine.keyspace.stores[SYSTEM].live
    return any(systemkey.unpack(key)[2] == "holder" for key in keys)


@pytest.mark.parametrize("kind", QUEUED_REQUESTS)
def test_a_request_is_granted_when_the_wait_ends(member, kind):
    request = QUEUED_REQUESTS[kind]
    refused = member.execute(request(owner="a", ticket="a", timeout_ms=0))
    assert (refused.state, refused.reason) == (EXPIRED, recovery_wait.explanation(TTL_MS))
    for owner in "bc":
        assert member.execute(request(owner=owner, ticket=owner)).state == QUEUED
    member.advance(TTL_MS - 500)
    assert not has_holder(member)
    member.advance(1500)
    assert member.execute(request(owner="b", ticket="b")).state == GRANTED
    assert member.faults == []


@pytest.mark.parametrize(
    "request_",
    [
        JobStart("default", "job", SESSION, "a"),
        GroupJoin("default", "job", SESSION, "a", ticket="a"),
        ScheduleJoin("default", "job", SESSION, "a", "a"),
    ],
    ids=type,
)
def test_work_that_cannot_be_queued_is_refused_until_then(member, request_):
    """The refusal is not stored, so the client's retry succeeds."""
    member.execute(ScheduleSet("default", "job", "1h"))
    member.register(5)
    assert isinstance(member.refusal(request_, client=5, sequence=1), Unavailable)
    member.advance(TTL_MS + 1000)
    member.execute(request_, client=5, sequence=1)


def test_writes_are_served_unless_they_claim_a_lock(member):
    member.execute(Put(b"key", b"value"))
    assert isinstance(member.refusal(LockTxn("default", "job", Txn([], [], []))), Conflict)


@pytest.mark.parametrize("saves", [False, True])
def test_a_restart_does_not_shorten_the_wait(member, saves):
    member.execute(QUEUED_REQUESTS["lock"](owner="a", ticket="a"))
    member.restart(saves=saves)
    member.advance(TTL_MS - 500)
    assert not has_holder(member)
    member.advance(1500)
    assert has_holder(member)


def test_a_backup_from_during_the_wait_keeps_it():
    member = SteppedMember()
    member.open_session(1, TTL_MS)
    restore(member)
    restore(member)
    assert recovery_wait.duration_ms(member.machine) == TTL_MS


def test_a_backup_without_sessions_waits_for_the_default_ttl():
    member = SteppedMember()
    assert recovery_wait.duration_ms(member.machine) == 0
    restore(member)
    assert recovery_wait.duration_ms(member.machine) == 1000 * DEFAULT_TTL


@pytest.mark.parametrize("error", [None, "it failed"])
@pytest.mark.parametrize("format", [10, 11])
def test_only_a_job_that_is_done_does_not_wait(format, error):
    member = SteppedMember()
    member.open_session(1)
    token = member.execute(JobStart("default", "job", 1, "a")).token
    member.execute(JobFinish("default", "job", 1, "a", token, outcome=b"7", error=error))
    restore(member)
    member.open_session(SESSION)
    member.machine.format = format  # As after a failover during a rolling upgrade.
    start = JobStart("default", "job", SESSION, "b")
    if error or format == 10:
        assert isinstance(member.refusal(start), Unavailable)
    else:
        answer = member.execute(start)
        assert (answer.token, answer.job.last.outcome) == (0, b"7")
