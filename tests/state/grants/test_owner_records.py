"""An owner is never queued twice, whether or not it has an owner record."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from coordinator.domains.elections.commands import DOMAIN as ELECTIONS
from coordinator.domains.locks.commands import DOMAIN as LOCKS
from coordinator.recipes.semaphores.commands import DOMAIN as SEMAPHORES
from coordinator.state.grants.grant_records import HEAD_WAITERS
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import WouldDeadlock
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.locks import LockAcquire, LockCancel, LockHandOver
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from tests.domains.fake_txn import FakeMachine

Request = Callable[[int, str, str], Any]
REQUESTS: dict[str, Request] = {
    "lock": lambda *who: LockAcquire("n", "a", *who),
    "set": lambda session, owner, ticket: LockAcquire("n", "b", session, owner, ticket, also=["a"]),
    "permit": lambda session, owner, ticket: SemaphoreAcquire(
        "n", "a", session, owner, 1, ticket=ticket
    ),
    "leadership": lambda session, owner, ticket: ElectionCampaign(
        "n", "a", session, owner, ticket=ticket
    ),
}
BEYOND = 3
OWNERS = [f"o{number}" for number in reversed(range(HEAD_WAITERS + BEYOND))]
"""The waiters; some names are a prefix of earlier ones."""


def queued(request: Request, format: int = features.SHORT_QUEUES) -> FakeMachine:
    """Return a machine in which `OWNERS` wait behind a holder, all in session 1."""
    machine = FakeMachine(LOCKS, SEMAPHORES, ELECTIONS, sessions=2)
    machine.format = format
    for owner in ("holder", *OWNERS):
        machine.apply(request(1, owner, owner))
    return machine


def owner_records(machine: FakeMachine) -> int:
    return sum(systemkey.unpack(key)[2] == "owner" for key in machine.keys)


def assert_refused(machine: FakeMachine, request: Request, owners: list[str]) -> None:
    for owner in owners:
        with pytest.raises(WouldDeadlock, match="already holds or awaits"):
            machine.apply(request(1, owner, "again"))


@pytest.mark.parametrize("kind", ["lock", "permit", "leadership"])
@pytest.mark.parametrize(
    ("format", "records"),
    [(features.SHORT_QUEUES - 1, len(OWNERS)), (features.SHORT_QUEUES, BEYOND)],
)
def test_a_waiter_is_refused_at_every_position(kind: str, format: int, records: int) -> None:
    """Only waiters behind the head have an owner record; in older formats, all do."""
    machine = queued(REQUESTS[kind], format)
    assert owner_records(machine) == records
    machine.format = features.SHORT_QUEUES
    assert_refused(machine, REQUESTS[kind], OWNERS)
    assert machine.apply(REQUESTS[kind](2, OWNERS[0], "other")).state == "queued"
    machine.end_session(1)
    machine.end_session(2)
    assert owner_records(machine) == 0


def test_a_waiter_is_refused_a_set_with_the_lock_that_it_awaits() -> None:
    """A lock set finds the waiters at the head too."""
    assert_refused(queued(REQUESTS["lock"]), REQUESTS["set"], OWNERS)


def test_waiters_that_a_hand_over_pushes_out_of_the_head_are_still_refused() -> None:
    """Each successor from behind the head moves all others back by one place."""
    machine = queued(REQUESTS["lock"])
    for session in (3, 4, 5):
        machine.open_session(session, host=f"host-{session}")
        machine.apply(REQUESTS["lock"](session, "successor", f"t{session}"))
        machine.apply(LockHandOver("n", "a", f"host-{session}", 500))
        assert_refused(machine, REQUESTS["lock"], OWNERS)
    for ticket in (*OWNERS, "t3", "t4", "t5"):
        machine.apply(LockCancel("n", "a", ticket))
    assert owner_records(machine) == 0
