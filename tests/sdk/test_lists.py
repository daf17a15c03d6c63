"""Lists are fetched page by page, and are complete."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import pytest

from coordinator_sdk._parts import pages as _pages
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded

NAMES = ("a", "b", "c")


def names_in(listed: list[Any]) -> list[str]:
    """Return the names of a list's items."""
    fields = "service", "topic", "name"
    return [next(getattr(it, name) for name in fields if hasattr(it, name)) for it in listed]


@pytest.mark.medium
def test_every_list_is_paged_to_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """A list of any kind that does not fit on a page arrives complete and in order."""
    monkeypatch.setattr(_pages, "PAGE_ITEMS", 2)
    with embedded() as server, Client(server.url) as client, ExitStack() as stack:
        for name in NAMES:
            client.topics.publish(name, b"x")
            client.topics.publish(name, b"x", id="later", delay=3600)
            client.groups.latch(name, 2).arrive("first")
            client.jobs.once(name, lambda: 1)
            for opened in (
                client.services.register(name),
                client.services.register("wide", instance=name),
                client.locks.lock(name),
                client.locks.semaphore(name, limit=2),
                client.elections.lead(name),
                client.groups.join(name),
                client.sessions.open(),
            ):
                stack.enter_context(opened)
        parts: tuple[Any, ...] = (
            *(client.topics, client.latches, client.jobs, client.locks, client.semaphores),
            *(client.elections, client.groups),
        )
        for part in parts:
            assert names_in(part.list()) == [*NAMES], part
        assert names_in(client.services.list()) == [*NAMES, "wide"]
        assert [instance.instance for instance in client.services.discover("wide")] == [*NAMES]
        assert [message.topic for message in client.topics.planned()] == [*NAMES]
        assert [message.topic for message in client.topics.last(">")] == [*NAMES]
        assert len(client.sessions.list()) > len(NAMES)
