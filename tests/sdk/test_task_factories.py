"""The SDK in an event loop whose task factory the application has replaced."""

from __future__ import annotations

import asyncio
import sys

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.medium]


def without_context(loop, coroutine):
    """Like the factories that were written before Python 3.11, this accepts no ``context``."""
    return asyncio.Task(coroutine, loop=loop)


async def test_callbacks_run_with_an_unusual_factory(tmp_path):
    """Each Python gets the most demanding factory that it supports."""
    factory = asyncio.eager_task_factory if sys.version_info >= (3, 12) else without_context
    asyncio.get_running_loop().set_task_factory(factory)
    seen = set()

    def callback(name):
        async def note(_=None):
            seen.add(name)
            return True

        return note

    with CoordinatorProcess(tmp_path / "data") as member:
        async with (
            Client(member.url, on_event=callback("event")) as client,
            client.config.follow("shop", dict, on_change=callback("change")),
            client.services.register(
                "shop", address="127.0.0.1", port=1, check=callback("check"), every=0.1
            ),
        ):
            seen.remove("check")  # The first check is part of the caller's own call.
            client.topics.handler("orders", group="billing")(callback("handler"))
            client.schedules.every("1s", "often")(callback("schedule"))
            await client.topics.publish("orders", b"")
            await client.config.put("shop", {"a": 1})
            await until(lambda: seen == {"event", "change", "check", "handler", "schedule"})
