"""Calls by name keep the last serving instances if these expired, while calls to them succeed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import httpx
import pytest

from coordinator_sdk import Client, InvalidRequest, NoInstance, NoLeader, sync
from coordinator_sdk._by_name.loans import LookupTimeouts
from coordinator_sdk.cache import _expiry_picker
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.testing import EmbeddedCoordinator
from tests.domains.services.greeters import Greeter
from tests.support.waiting import until

pytestmark = pytest.mark.medium

STEP_SECONDS = int(_expiry_picker.EVIDENCE_SECONDS)


class Service:
    """Instances that never register again, and a caller whose picker has a controlled clock."""

    def __init__(self, server: EmbeddedCoordinator, owner: Client, caller: Client) -> None:
        self.server, self.owner, self.caller = server, owner, caller
        self.at = 1000.0
        self.refusing: set[str] = set()
        self.status = 200
        self.transport: Any = None

    async def follow(self, **options: Any) -> Any:
        """Start calling the service, and return its picker."""
        inner = httpx.MockTransport(self._answer)
        self.transport = self.caller.services.transport(inner=inner, **options)
        await self.transport._picker_of("web", LookupTimeouts(None))
        await self.answering()
        return self.transport._loans["web"].picker

    async def keep_calling(self, seconds: int) -> None:
        """Let time pass, with calls to every usable instance just often enough."""
        picker = self.transport._loans["web"].picker
        await self.answering()
        for _ in range(seconds // STEP_SECONDS):
            self.at += STEP_SECONDS
            for instance in list(picker._available()):
                picker._record_success(instance)

    def _answer(self, request: httpx.Request) -> httpx.Response:
        if request.url.host in self.refusing:
            raise httpx.ConnectError("refused")
        return httpx.Response(self.status, text=request.url.host)

    async def register(self, name: str, **fields: Any) -> Any:
        session = await self.owner.sessions.open(ttl=600)
        fields = {"address": name, "port": 80, **fields}
        await self.owner._connection.call(
            ServiceRegister("default", "web", session.id, name, **fields)
        )
        return session

    def expire(self, *sessions: Any) -> None:
        for session in sessions:
            self.server.session(session.id).expire()

    async def revision(self) -> int:
        return (await self.owner.kv.put("mark", b"")).revision

    async def answering(self) -> set[str]:
        """Return the addresses that answer calls, once the caller has seen every change."""
        await self.transport._loans["web"].cache.reached(await self.revision())
        request = httpx.Request("POST", "http://web/")
        names = set()
        for _ in range(60):
            try:
                names.add((await self.transport.handle_async_request(request)).text)
            except NoInstance:
                names.add("nobody")
        return names


@pytest.fixture
async def web(
    coordinator_server: EmbeddedCoordinator, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Service]:
    async with Client(coordinator_server.url) as owner, Client(coordinator_server.url) as caller:
        service = Service(coordinator_server, owner, caller)
        monkeypatch.setattr(_expiry_picker, "now", lambda: service.at)
        yield service
        await service.transport.aclose()


async def test_the_last_instances_are_kept_for_a_limited_time(
    web: Service, caplog: pytest.LogCaptureFixture
) -> None:
    early, a, b = [await web.register(name) for name in ("early", "a", "b")]
    await web.owner.kv.compact(await web.revision())
    picker = await web.follow()
    web.expire(early)
    assert await web.answering() == {"a", "b"}
    await web.keep_calling(60)
    web.expire(a)
    assert await web.answering() == {"b"}
    await web.keep_calling(5)
    web.expire(b)
    assert await web.answering() == {"a", "b"}
    other = await web.register("other", status="critical")
    assert await web.answering() == {"nobody"}
    web.expire(other)
    await web.keep_calling(120)
    assert await web.answering() == {"a", "b"}
    assert not await web.caller.services.discover("web")
    assert not web.transport._loans["web"].cache.picker("web").hosts()
    assert sum("service 'web'" in message for message in caplog.messages) == 1
    assert picker.hosts() == ["a:80", "b:80"]
    await web.keep_calling(470)
    assert await web.answering() == {"a", "b"}
    await web.keep_calling(10)
    assert await web.answering() == {"nobody"}
    assert not picker.hosts()


@pytest.mark.parametrize("pause", ["before the expiry", "after the expiry"])
async def test_a_pause_in_the_calls_ends_the_keeping(web: Service, pause: str) -> None:
    """Meanwhile, another service may have taken the address."""
    session = await web.register("a")
    await web.follow()
    if pause == "after the expiry":
        web.expire(session)
        assert await web.answering() == {"a"}
    web.at += STEP_SECONDS + 1
    if pause == "before the expiry":
        web.expire(session)
    assert await web.answering() == {"nobody"}


async def test_only_a_success_vouches_for_an_expired_instance(web: Service) -> None:
    """Another service at the address would answer too, but with an error."""
    session = await web.register("a")
    await web.follow()
    web.expire(session)
    web.status = 404
    web.at += STEP_SECONDS - 1
    assert await web.answering() == {"a"}
    web.at += 2
    assert await web.answering() == {"nobody"}


async def test_an_instance_that_refused_a_connection_before_it_expired_is_not_kept(
    web: Service,
) -> None:
    """It had died, so the later answers came from another process."""
    session = await web.register("a")
    await web.follow()
    for web.refusing, answering in (({"a"}, "nobody"), (set(), "a")):
        assert await web.answering() == {answering}
    web.expire(session)
    assert await web.answering() == {"nobody"}


async def test_a_long_call_vouches_for_its_instance_when_it_ends(web: Service) -> None:
    session = await web.register("a")
    pick = (await web.follow()).pick()
    web.at += 60
    web.expire(session)
    assert await web.answering() == {"nobody"}
    pick._record_success()
    pick.end()
    assert await web.answering() == {"a"}


@pytest.mark.parametrize("is_synchronous", [False, True])
async def test_grpc_calls_follow_the_same_rule(web: Service, is_synchronous: bool) -> None:
    await web.follow()
    with ThreadPoolExecutor(1) as pool, sync.Client(web.server.url) as threads:
        server = grpc.server(pool, handlers=[Greeter("a")])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        channel: Any = (threads if is_synchronous else web.caller).services.channel("web")
        method = channel.unary_unary("/Greeter/Greet", bytes, bytes)

        async def greet() -> bytes:
            return await (asyncio.to_thread(method, b"!") if is_synchronous else method(b"!"))

        async def until_vouched() -> None:
            served = channel._loan.picker._served
            await until(lambda: served(instance).succeeded_at == web.at)

        try:
            session = await web.register("a", address="127.0.0.1", port=port)
            [instance] = await web.owner.services.discover("web")
            assert await greet() == b"a!"
            await until_vouched()
            web.expire(session)
            await until(lambda: channel._loan.picker._usable_expired())
            for _ in range(3):
                web.at += STEP_SECONDS - 1
                assert await greet() == b"a!"
                await until_vouched()
            web.at += STEP_SECONDS + 1
            with pytest.raises(grpc.RpcError, match="no instance"):
                await greet()
        finally:
            await (asyncio.to_thread(channel.close) if is_synchronous else channel.close())
            server.stop(0).wait()


async def test_a_connection_failure_or_a_successor_ends_the_keeping(web: Service) -> None:
    sessions = [await web.register(name) for name in "abc"]
    await web.follow()
    web.expire(*sessions)
    successor = await web.register("successor", address="c", status="critical")
    assert await web.answering() == {"nobody"}
    await successor.close()
    assert await web.answering() == {"a", "b"}
    for web.refusing in ({"a"}, set()):
        assert await web.answering() == {"b"}
    new = await web.register("new")
    assert await web.answering() == {"new"}
    await new.close()
    assert await web.answering() == {"nobody"}


@pytest.mark.parametrize("how", ["closed", "removed", "draining", "critical"])
async def test_an_instance_that_left_for_a_reason_is_not_kept(web: Service, how: str) -> None:
    session = await web.register("a")
    await web.follow()
    if how == "closed":
        await session.close()
    elif how == "removed":
        await web.owner.services.deregister("web", "a")
    else:
        await web.owner.services.set_status("web", "a", how)
        web.expire(session)
    assert await web.answering() == {"nobody"}


async def test_a_caller_that_was_cut_off_learns_why_each_instance_left(web: Service) -> None:
    expired, drained, closed = [await web.register(name) for name in "abc"]
    await web.follow()
    with web.server.partition(web.caller):
        await web.owner.services.set_status("web", "b", "draining")
        await closed.close()
        web.expire(expired, drained)
    assert await web.answering() == {"a"}
    with web.server.partition(web.caller):
        await (await web.register("a")).close()
    assert await web.answering() == {"nobody"}


@pytest.mark.parametrize("wanted", [{"version": "2"}, {"tags": ["new"]}])
async def test_only_matching_instances_count(web: Service, wanted: dict[str, Any]) -> None:
    sessions = [await web.register("a", **wanted), await web.register("b")]
    await web.register("c")
    await web.follow(**wanted)
    web.expire(*sessions)
    assert await web.answering() == {"a"}


async def test_an_option_disables_the_keeping(web: Service) -> None:
    session = await web.register("a")
    await web.follow(keep_expired=0)
    web.expire(session)
    assert await web.answering() == {"nobody"}


@pytest.mark.parametrize(("error", "answering"), [(InvalidRequest, "nobody"), (NoLeader, "a")])
async def test_a_failed_lookup_is_retried_unless_it_was_refused(
    web: Service, error: type[Exception], answering: str
) -> None:
    session = await web.register("a")
    picker = await web.follow()
    read_history = picker._read_history

    async def fail_once(ids: list[str]) -> None:
        picker._read_history = read_history
        raise error("no history")

    picker._read_history = fail_once
    web.expire(session)
    assert await web.answering() == {answering}


async def test_calls_do_not_wait_for_a_lookup_that_hangs(web: Service) -> None:
    session = await web.register("a")
    picker = await web.follow()

    async def hang(ids: list[str]) -> None:
        web.at += _expiry_picker.LOOKUP_SECONDS
        await asyncio.Event().wait()

    picker._read_history = hang
    web.expire(session)
    assert await web.answering() == {"nobody"}


async def test_a_call_waits_for_the_history_only_until_its_timeout(web: Service) -> None:
    session = await web.register("a")
    picker = await web.follow()
    picker._read_history = lambda ids: asyncio.Event().wait()
    web.expire(session)
    await until(lambda: picker._lookup)
    with pytest.raises(httpx.ConnectTimeout, match="have left"):
        await httpx.AsyncClient(transport=web.transport).get("http://web/", timeout=0.02)
