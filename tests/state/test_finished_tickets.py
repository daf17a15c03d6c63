"""A ticket is an idempotency key, also after it was released or cancelled."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from coordinator.all_domains import DOMAINS, apis
from coordinator.state.grants import finished_tickets
from coordinator_sdk import Client
from coordinator_sdk.errors import AlreadyExists
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionCancel, ElectionResign
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.locks import LockAcquire, LockCancel, LockRelease
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreCancel, SemaphoreRelease
from tests.domains.fake_txn import FakeMachine
from tests.support.member import running

OWNER = ("default", "a", 1, "worker")
LOCK = LockAcquire(*OWNER, ticket="t")
PERMITS = SemaphoreAcquire(*OWNER, limit=3, permits=2, ticket="t")
CAMPAIGN = ElectionCampaign(*OWNER, ticket="t")


@pytest.fixture
def machine():
    return FakeMachine(*DOMAINS, sessions=2)


def remembered(machine):
    return [key for key in machine.keys if key.startswith(finished_tickets.PREFIXES)]


@pytest.mark.parametrize("end", ["release", "cancel", "cancel first"])
@pytest.mark.parametrize(
    ("acquire", "release", "cancel", "name"),
    [
        (LOCK, LockRelease, LockCancel, "a"),
        (replace(LOCK, shared=True), LockRelease, LockCancel, "a"),
        (replace(LOCK, also=["b"]), LockRelease, LockCancel, "b"),
        (PERMITS, SemaphoreRelease, SemaphoreCancel, "a"),
        (CAMPAIGN, ElectionResign, ElectionCancel, "a"),
    ],
)
def test_a_duplicate_is_not_granted_for_a_minute(machine, acquire, release, cancel, name, end):
    token = 0 if end == "cancel first" else machine.apply(acquire).token
    if end == "release":
        machine.apply(release("default", name, 1, "worker", token))
    else:
        machine.apply(cancel("default", name, "t"))
    assert machine.apply(acquire).state == ("released" if token else "cancelled")
    for key in remembered(machine):
        assert machine.timers[key] == 60_000
        machine.run_timer(key)
    assert (remembered(machine), machine.apply(acquire).state) == ([], "granted")


def test_another_session_or_lock_may_reuse_the_name_of_a_ticket(machine):
    machine.apply(LockRelease(*OWNER, machine.apply(LOCK).token))
    machine.apply(LockCancel("default", "a", "t"))
    assert machine.apply(replace(LOCK, session=2)).state == "granted"
    assert machine.apply(replace(LOCK, name="b")).state == "granted"


def test_a_user_cannot_cancel_the_future_ticket_of_another(machine):
    with machine.entry() as txn:
        txn.meta.actor = "other"
        machine.state.applies[LockCancel](txn, LockCancel("default", "a", "t"))
    assert (len(remembered(machine)), machine.apply(LOCK).state) == (1, "granted")


@pytest.mark.parametrize("is_queued", [False, True])
@pytest.mark.parametrize(
    ("first", "change"),
    [
        *((each, {"owner": "other"}) for each in (LOCK, PERMITS, CAMPAIGN)),
        (LOCK, {"shared": True}),
        (replace(LOCK, shared=True), {"shared": False}),
        (replace(LOCK, also=["b"]), {"also": []}),
        (PERMITS, {"permits": 1}),
    ],
)
def test_a_retry_must_match_its_ticket(machine, first, change, is_queued):
    for other in (LOCK, PERMITS, CAMPAIGN) if is_queued else ():
        machine.apply(replace(other, session=2, ticket="u"))
    state = machine.apply(first)
    with pytest.raises(AlreadyExists):
        machine.apply(replace(first, **change))
    assert machine.apply(first) == state


@pytest.mark.medium
def test_the_records_are_bounded_and_kept_at_a_full_quota(machine):
    machine.state.quota_bytes = 10_000
    machine.apply(Put(b"fills the reserve too", bytes(3 << 20)))
    for number in range(1500):
        machine.apply(LockCancel("default", "a", str(number)))
    assert len(remembered(machine)) == len(machine.timers) == 1024
    recent = [machine.apply(replace(LOCK, ticket=str(number))) for number in range(1300, 1500)]
    assert {each.state for each in recent} == {"cancelled"}


@pytest.mark.medium
async def test_the_sdk_leaves_no_record(tmp_path):
    async with running(tmp_path, domains=apis()) as member, Client(member.url) as client:
        async with client.locks.lock("a"):
            pass
        assert not [
            key
            for key in member.node.machine.timers.records
            if key.startswith(finished_tickets.PREFIXES)
        ]
