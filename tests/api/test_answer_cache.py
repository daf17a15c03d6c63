"""Long listings are cached until something in them changes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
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
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from coordinator_sdk.protocol.frames import Failure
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
from tests.support.named import named_socket
from tests.support.raw_clients import Socket
from tests.support.users import guarded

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


async def over_http(member: Running, token: str) -> list[str] | str:
    headers = [("authorization", f"Bearer {token}")]
    answer = await member.request("GET", "/v1/services/web/instances", headers=headers)
    if answer.status != 200:
        return str(answer.error["code"])
    assert answer.json["revision"] == member.node.revision
    return [one["instance"] for one in answer.json["instances"]]


async def over_named_socket(member: Running, token: str) -> list[str] | str:
    headers = {"authorization": f"Bearer {token}"}
    async with named_socket(member.port, additional_headers=headers) as socket:
        answer = await socket.ask("services.discover", {"service": "web"})
    if answer["type"] == "error":
        return str(answer["error"]["code"])
    assert answer["result"]["revision"] == member.node.revision
    return [one["instance"] for one in answer["result"]["instances"]]


async def over_socket(codec: Any, member: Running, token: str) -> list[str] | str:
    headers = {"authorization": f"Bearer {token}"}
    async with member.web_socket(codec, additional_headers=headers) as socket:
        answer = await socket.call(ServiceDiscover("default", "web"), ServiceDiscoverResult)
    if isinstance(answer, Failure):
        return answer.code
    assert answer.revision == member.node.revision
    return [one.instance for one in answer.instances]


INTERFACES: list[Any] = [
    over_http,
    over_named_socket,
    partial(over_socket, MSGPACK),
    partial(over_socket, JSON),
]


async def test_no_interface_gets_a_stale_or_forbidden_answer(
    tmp_path: Path, made: list[Any]
) -> None:
    """Each interface answers from the cache, but only a current list, and only to its readers."""
    async with guarded(tmp_path, domains=[SERVICES]) as secured, secured.socket() as root:

        async def everywhere(token: str) -> list[Any]:
            return [await discover(secured.member, token) for discover in INTERFACES]

        for user, service in (("reader", "web"), ("stranger", "other")):
            right = {"action": "service:read", "namespace": "default", "name": service}
            await secured.add_user(user, {"domain": right})
        reader, stranger = await secured.token("reader"), await secured.token("stranger")
        names = [f"i{number:02}" for number in range(INSTANCES)]
        for name in names:
            await root.call(ServiceRegister("default", "web", 0, name, permanent=True))
        refused = ["permission_denied"] * len(INTERFACES)
        for changes in (1, 2):
            assert await everywhere(secured.root) == [names] * len(INTERFACES)
            await root.call(Put(b"another", b"revision"))
            assert await everywhere(reader) == [names] * len(INTERFACES)
            assert await everywhere(stranger) == refused
            assert len(made) == changes * len(INTERFACES)
            await root.call(ServiceDeregister("default", "web", names.pop()))
        assert await everywhere(reader) == [names] * len(INTERFACES)
        assert (await secured.request("DELETE", "/v1/users/reader/roles/reader")).status == 200
        assert await everywhere(reader) == refused


async def test_a_list_with_hidden_items_is_not_shared(tmp_path: Path) -> None:
    """Whoever may see only some services gets none of the others from the cache."""
    async with guarded(tmp_path, domains=[SERVICES]) as secured, secured.socket() as root:
        right = {"action": "service:read", "namespace": "default", "name": "s00"}
        await secured.add_user("reader", {"domain": right})
        for number in range(INSTANCES):
            await root.call(ServiceRegister("default", f"s{number:02}", 0, "a", permanent=True))
        reader = await secured.token("reader")
        for token, count in ((secured.root, INSTANCES), (reader, 1), (secured.root, INSTANCES)):
            headers = {"authorization": f"Bearer {token}"}
            async with named_socket(secured.member.port, additional_headers=headers) as socket:
                assert len((await socket.call("services.list"))["services"]) == count
