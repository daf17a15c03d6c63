"""Untrusted callers take turns by the time that they use, and leave time for other clients."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

import pytest

from coordinator.node.clients.untrusted_turns import (
    PAUSES_PER_REST,
    REST_FACTOR,
    SLICE_SECONDS,
    UntrustedTurns,
)


async def test_cheap_work_overtakes_another_accounts_costly_work() -> None:
    done: list[str] = []

    def clock() -> float:
        return done.count("costly") * 2 * SLICE_SECONDS

    turns = UntrustedTurns(clock, clock)
    for account in ["costly"] * 5 + ["cheap"] * 3:
        turns.run(account, partial(done.append, account))
    assert done == ["costly"]  # The rest waits while other clients are served.
    await turns.wait("costly", 0)
    assert done[-3:] == ["costly"] * 3
    assert len(done) == 8


async def test_an_account_does_not_pay_for_the_wait_for_a_core() -> None:
    done: list[str] = []
    turns = UntrustedTurns(lambda: 0.1 * ("unlucky" in done), lambda: 0.001 * len(done))
    turns.charge(SLICE_SECONDS)
    for account in ["unlucky"] * 2 + ["other"] * 5:
        turns.run(account, partial(done.append, account))
    await turns.wait("other", 0)
    assert done[:4].count("unlucky") == 2


async def test_a_flow_of_new_accounts_does_not_starve_an_older_one() -> None:
    turns = UntrustedTurns(lambda: 0.0)
    arrivals: list[int] = []
    served = asyncio.Event()

    def arrive() -> None:
        arrivals.append(len(arrivals))
        turns.charge(SLICE_SECONDS / 4)
        if len(arrivals) < 100 and not served.is_set():
            turns.run(f"new {len(arrivals)}", arrive)

    def begin() -> None:
        arrive()
        turns.run("old", served.set)

    turns.run("old", begin)
    await served.wait()
    assert len(arrivals) < 100


@pytest.mark.parametrize(("load", "share"), [(0.1, 1 / PAUSES_PER_REST), (1, 1)])
async def test_a_rest_lasts_only_while_the_member_has_other_work(
    monkeypatch: pytest.MonkeyPatch, load: float, share: float
) -> None:
    timers: list[tuple[float, Callable[[], None]]] = []
    now_s, used_s = 0.0, 1 / 64
    served_at: list[float] = []
    turns = UntrustedTurns(lambda: now_s, lambda: now_s * load)
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "call_later", lambda *timer: timers.append(timer))
        turns.charge(used_s)
        turns.run("visitor", lambda: served_at.append(now_s))
        for delay_s, callback in timers:
            now_s += delay_s
            callback()
    assert served_at == [used_s * REST_FACTOR * share]


async def test_the_share_does_not_shrink_when_turns_of_the_loop_take_long(monkeypatch) -> None:
    timers: list[tuple[float, Callable[[], None]]] = []
    done: list[int] = []
    now_s = 0.0
    turns = UntrustedTurns(lambda: len(done) * SLICE_SECONDS, lambda: now_s)
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "call_later", lambda *timer: timers.append(timer))
        for number in range(20):
            turns.run("visitor", partial(done.append, number))
        now_s += 7.5 * REST_FACTOR * SLICE_SECONDS
        timers.pop()[1]()
    assert len(done) == 1 + 8
