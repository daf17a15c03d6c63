"""A web application that drains on SIGTERM leaves its leader's cleanup alone."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import Client, web
from tests.support.member import Running, running


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    async with running(tmp_path / "data", domains=apis()) as one:
        yield one


@pytest.mark.parametrize("is_stuck", [False, True])
async def test_a_term_lasts_until_the_cleanup_has_ended(
    member: Running, monkeypatch: pytest.MonkeyPatch, is_stuck: bool
) -> None:
    leads, may_end, has_cleaned = asyncio.Event(), asyncio.Event(), asyncio.Event()
    end = web._Tasks.end

    async def end_and_allow(tasks: web._Tasks, *timeout: float) -> None:
        if timeout and not is_stuck:
            asyncio.get_running_loop().call_later(0.05, may_end.set)
        await end(tasks, *timeout)

    async def lead() -> None:
        leads.set()
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()
            has_cleaned.set()

    monkeypatch.setattr(web._Tasks, "end", end_and_allow)
    app = web.coordinated(
        service="a",
        port=1,
        drain=0.01,
        leader_only=[lead],
        client=lambda: Client(member.url),
        grace=0,
    )
    if is_stuck:
        monkeypatch.setattr(web, "DEFAULT_TTL", 0.01)
    async with app():
        await leads.wait()
        await app.client._connection.workers.run_first_stage()  # SIGTERM begins with this.
    assert has_cleaned.is_set() != is_stuck
    async with Client(member.url) as client:
        assert len(await client.elections.list()) == is_stuck


async def test_a_loss_cancels_a_leader_that_is_already_stopping(member: Running) -> None:
    terms, is_cancelled_again = asyncio.Queue(), asyncio.Event()

    async def lead(term) -> None:
        terms.put_nowait(term)
        with contextlib.suppress(asyncio.CancelledError):  # As a library's timeout can.
            await asyncio.Event().wait()
        try:
            await term.lost.wait()
        except asyncio.CancelledError:
            is_cancelled_again.set()
            raise

    app = web.coordinated(
        service="a", port=1, drain=0.01, leader_only=[lead], client=lambda: Client(member.url)
    )
    async with app(), Client(member.url) as operator:
        term = await terms.get()
        await app.client._connection.workers.run_first_stage()
        await operator.sessions.end(term.session.id)
        await term.lost.wait()
    assert is_cancelled_again.is_set()
