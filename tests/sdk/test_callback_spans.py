"""The trace context in which the application's callbacks run."""

from __future__ import annotations

from contextvars import ContextVar
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace import INVALID_SPAN, get_current_span

from coordinator.all_domains import apis
from coordinator_sdk import Client
from tests.support.member import running
from tests.support.waiting import until


@pytest.mark.medium
async def test_callbacks_do_not_join_the_trace_that_registered_them(tmp_path: Path) -> None:
    """They still inherit the application's other context variables."""
    tenant = ContextVar("tenant", default="")
    tenant.set("shop")
    seen: dict[str, object] = {}

    def callback(name: str) -> Any:
        async def note(_: object = None) -> bool:
            seen[name] = get_current_span(), tenant.get()
            return True

        return note

    with TracerProvider().get_tracer("program").start_as_current_span("startup") as startup:
        async with (
            running(tmp_path, domains=apis()) as member,
            Client(member.url, on_event=callback("event")) as client,
            client.config.follow("shop", dict, on_change=callback("change")),
            client.services.register(
                "shop", address="127.0.0.1", port=1, check=callback("check"), every=0.1
            ),
        ):
            del seen["check"]  # The first check is part of the caller's own call.
            client.topics.handler("orders", group="billing")(callback("handler"))
            client.schedules.every("1s", "often")(callback("schedule"))
            await client.topics.publish("orders", b"")
            await client.config.put("shop", {"a": 1})
            await until(lambda: len(seen) == 5)
            assert get_current_span() is startup
    assert seen == dict.fromkeys(seen, (INVALID_SPAN, "shop"))
