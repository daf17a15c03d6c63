"""Long listings are cached until something in them changes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator.api import reading
from coordinator.api.listing import Lister
from coordinator.api.reading import PinnedView
from coordinator.domains.services.api import API as SERVICES
from coordinator.domains.services.model import instance_key
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.services import (
    ServiceDeregister,
    ServiceDiscover,
    ServiceDiscoverResult,
    ServiceRegister,
    ServiceSetStatus,
)
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.support.member import Running, running
from tests.support.raw_clients import Socket

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]
INSTANCES = 60
SESSION = 1 << 40


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member that has services."""
    async with running(tmp_path_factory.mktemp("services"), domains=[SERVICES]) as made:
        yield made


@pytest.fixture
def made(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The requests for which a list was made."""
    requests: list[Any] = []
    gather = Lister._gather

    def noted(self: Lister, node: Any, view: Any, requester: Any, body: Any, *ranges: Any) -> Any:
        if isinstance(view, PinnedView) or reading.RECORDS_AT_ONCE > INSTANCES:
            requests.append(body)
        return gather(self, node, view, requester, body, *ranges)

    monkeypatch.setattr(Lister, "_gather", noted)
    return requests


@pytest.mark.parametrize("records_at_once", [500, 50], ids=["at_once", "in_turns"])
async def test_a_listing_is_cached_until_it_changes(
    member: Running, made: list[Any], records_at_once: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A cached listing is returned with the current revision, and every change shows at once."""
    monkeypatch.setattr(reading, "RECORDS_AT_ONCE", records_at_once)
    web, session = f"web-{records_at_once}", SESSION + records_at_once

    async def names(socket: Socket, **wanted: Any) -> list[str]:
        request = ServiceDiscover("default", web, **wanted)
        answer = await socket.call(request, ServiceDiscoverResult)
        assert answer.revision == member.node.revision
        return [instance.instance for instance in answer.instances]

    everybody = [f"i{number:02}" for number in range(INSTANCES)]
    async with member.web_socket() as socket, member.web_socket() as other:
        await socket.call(SessionOpen(60_000, session))
        for name in everybody:
            await socket.call(ServiceRegister("default", web, session, name))
        assert await names(socket) == everybody
        await socket.call(Put(b"another", b"revision"))
        assert await names(other) == everybody
        assert len(made) == 1
        assert await names(other, limit=55) == everybody[:55]
        assert await names(other, statuses=["draining"]) == []
        await other.call(ServiceSetStatus("default", web, "i07", "draining"))
        without = [name for name in everybody if name != "i07"]
        assert await names(socket) == without
        assert await names(socket, statuses=["draining"]) == ["i07"]
        await other.call(ServiceDeregister("default", web, "i00"))
        assert await names(socket) == await names(other) == without[1:]
    answer = await member.request("GET", f"/v1/services/{web}/instances")
    assert [one["instance"] for one in answer.json["instances"]] == without[1:]


async def test_a_listing_that_changed_while_built_is_not_cached(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A listing shows one revision; the next request sees the current state."""
    monkeypatch.setattr(reading, "RECORDS_AT_ONCE", 50)
    monkeypatch.setattr(reading, "RECORDS_PER_TURN", 1)
    changes: list[Any] = []
    pause = reading.pause

    async def paused(node: Any, space: Any) -> None:
        if len(changes) < 2:
            changes.append(await other.call(ServiceDeregister("default", "api", "i59")))
        await pause(node, space)

    async with member.web_socket() as socket, member.web_socket() as other:
        await socket.call(SessionOpen(60_000, SESSION))
        for number in range(INSTANCES + 1):
            await socket.call(ServiceRegister("default", "api", SESSION, f"i{number:02}"))
        monkeypatch.setattr(reading, "pause", paused)
        request = ServiceDiscover("default", "api")
        first = await socket.call(request, ServiceDiscoverResult)
        again = await socket.call(request, ServiceDiscoverResult)
    assert len(first.instances) == INSTANCES + 1
    assert len(again.instances) == INSTANCES


async def test_records_are_compared_once_for_each_revision_of_a_state(tmp_path: Path) -> None:
    """A member that is rebuilt may get other records at the same revision."""
    async with running(tmp_path, domains=[SERVICES]) as member, member.web_socket() as socket:

        async def count() -> int:
            answer = await socket.call(ServiceDiscover("default", "db"), ServiceDiscoverResult)
            return len(answer.instances)

        await socket.call(SessionOpen(60_000, SESSION))
        for number in range(INSTANCES):
            await socket.call(ServiceRegister("default", "db", SESSION, f"i{number:02}"))
        assert await count() == await count() == INSTANCES
        member.node.keyspace.stores[SYSTEM].keys.remove(instance_key("default", "db", "i00"))
        assert await count() == INSTANCES
        member.node.containment.call_each(member.node.on_machine)
        assert await count() == INSTANCES - 1
