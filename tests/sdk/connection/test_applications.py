"""Generated applications observe what the SDK promises, and their checks detect each mutation."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from coordinator.api.opening_stream import OpeningStream
from coordinator_sdk._grants import cancel_on_loss
from coordinator_sdk._grants.grants import Grant
from coordinator_sdk._grants.ticket_stream import TicketStream
from coordinator_sdk._parts import release_retry
from coordinator_sdk.elections import _LeaderStream
from coordinator_sdk.locks import ReentrantLock
from tests.sdk.connection.applications.faults import FAULTS
from tests.sdk.connection.applications.programs import RANKS
from tests.sdk.connection.applications.run import Violation, run_seed
from tests.sdk.connection.applications.streams import STREAMS

pytestmark = [pytest.mark.own_authentication, pytest.mark.spreads]

SEARCHED_SEEDS = 500
Mutation = Callable[[pytest.MonkeyPatch], None]


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(4))
def test_applications_observe_what_is_promised(seed: int) -> None:
    assert run_seed(seed)["leave"]


@pytest.mark.medium
def test_the_seeds_cover_every_action_and_fault() -> None:
    actions = "with acquire try_acquire campaign reuse nest reenter extend share proclaim swallow"
    actions += " group read"
    outcomes = "write loss force_release hand_over AcquireTimeout TimeoutError GuardFailed"
    refusals = "NoSpace Unauthenticated"
    wanted = {*RANKS, *FAULTS, *STREAMS, *actions.split(), *outcomes.split(), *refusals.split()}
    counts: Counter[str] = Counter()
    for seed in range(4, 50):
        if wanted - set(counts):
            counts += run_seed(seed)
    assert not wanted - set(counts)


@pytest.mark.medium
def test_a_seed_can_be_replayed() -> None:
    assert run_seed(7) == run_seed(7)


def cancel_only_once(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(cancel_on_loss, "CLEANUP_SECONDS", 1e6)


def leave_a_failed_stream_closed(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(TicketStream, "reopen", lambda *_: True)


def reenter_with_a_new_grant(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ReentrantLock, "_refuse_lost_holder", lambda *_: None)


def overwrite_every_time_limit(patch: pytest.MonkeyPatch) -> None:
    def extend(lock: ReentrantLock, seconds: float | None) -> None:
        for each in lock._objects_of_grant():
            each._set_countdown(seconds or each._time_limit)

    patch.setattr(ReentrantLock, "_extend", extend)


def keep_the_generated_owner(patch: pytest.MonkeyPatch) -> None:
    reset, enqueue = Grant._reset, Grant._enqueue
    kept: dict[Grant, str] = {}

    def reset_but_keep_owner(grant: Grant) -> None:
        kept[grant] = "" if grant.reason_lost else grant.owner
        reset(grant)

    def enqueue_as_before(grant: Grant, deadline: float | None) -> Any:
        grant._owner = kept.pop(grant, "") or grant.owner
        return enqueue(grant, deadline)

    patch.setattr(Grant, "_reset", reset_but_keep_owner)
    patch.setattr(Grant, "_enqueue", enqueue_as_before)


def overtake_the_release_of_a_fixed_owner(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Grant, "_track_release", lambda _: None)


def observe_from_the_current_state(patch: pytest.MonkeyPatch) -> None:
    request: Any = _LeaderStream.request
    patch.setattr(_LeaderStream, "request", lambda self: replace(request(self), start_revision=0))


def drop_an_unauthenticated_release(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(release_retry._Release, "_needs_retry", staticmethod(release_retry._is_transient))


def drop_the_credit_of_an_opening_stream(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(OpeningStream, "credit", lambda *_: None)


def count_failed_groups_as_cancellations(patch: pytest.MonkeyPatch) -> None:
    if sys.version_info >= (3, 13):
        pytest.skip("task groups withdraw their own cancellations")
    patch.setattr(cancel_on_loss, "count_cancellations", asyncio.Task.cancelling)


MUTATIONS: list[tuple[Mutation, str, int]] = [
    (cancel_only_once, "lost block continues", 8),
    (leave_a_failed_stream_closed, "unnoticed loss", 10),
    (reenter_with_a_new_grant, "lost update", 24),
    (overwrite_every_time_limit, "loss without a cause", 37),
    (keep_the_generated_owner, "false deadlock", 92),
    (overtake_the_release_of_a_fixed_owner, "false deadlock", 95),
    (observe_from_the_current_state, "missed change", 0),
    (drop_an_unauthenticated_release, "unused grant", 43),
    (drop_the_credit_of_an_opening_stream, "stopped stream", 26),
    (count_failed_groups_as_cancellations, "loss as a cancellation", 11),
]
"""Each mutation, the check that must detect it, and a seed that shortens the search."""


def first_detection(check: str, first_seed: int) -> int | None:
    for seed in range(first_seed, first_seed + SEARCHED_SEEDS):
        try:
            run_seed(seed)
        except Violation as violation:
            if f": {check}: " in str(violation):
                return seed
    return None


@pytest.mark.medium
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("mutate", "check", "first_seed"), MUTATIONS)
def test_a_mutation_is_detected(mutate: Mutation, check: str, first_seed: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        mutate(patch)
        seed = first_detection(check, first_seed)
    assert seed is not None
    run_seed(seed)  # Only the mutation makes it fail.
