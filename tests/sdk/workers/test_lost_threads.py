"""Synchronous work that continues after its loss is reported, because it cannot be cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from coordinator_sdk import JobLost, MessageLost, sync
from coordinator_sdk._grants.cancel_on_loss import CLEANUP_SECONDS
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(30)]

TTL = 600


def in_job(client: sync.Client, work: Callable[[], None]) -> None:
    client.jobs.once("job", work, ttl=TTL)


def in_message(client: sync.Client, work: Callable[[], None]) -> None:
    client.topics.publish("work", "x")
    with client.topics.consume("work", group="work", ttl=TTL) as consumer, next(consumer):
        work()


@pytest.mark.parametrize(("run", "lost"), [(in_job, JobLost), (in_message, MessageLost)])
def test_the_report_shows_the_thread_and_ends_with_the_work(
    member: CoordinatorProcess, namespace: str, caplog: pytest.LogCaptureFixture, run, lost
) -> None:
    timers: list[asyncio.TimerHandle] = []

    async def lose_and_skip_the_cleanup_time(sessions) -> None:
        session = await sessions.shared(TTL)
        loop = asyncio.get_running_loop()
        call_later = loop.call_later

        def fire_at_once(delay, callback, *arguments):
            timer = call_later(delay, callback, *arguments)
            if delay == CLEANUP_SECONDS:
                timers.append(timer)
                callback(*arguments)
            return timer

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(loop, "call_later", fire_at_once)
            session._end("the session does not exist")

    def overrunning_work() -> None:
        sessions: Any = client.sessions
        sessions._portal.run(partial(lose_and_skip_the_cleanup_time, sessions._inner))

    with sync.Client(member.url, namespace=namespace) as client, pytest.raises(lost):
        run(client, overrunning_work)
    assert sum(overrunning_work.__name__ in message for message in caplog.messages) == 1
    assert [timer.cancelled() for timer in timers] == [True]
