"""The named subprotocol does all that the positional ones do, and explains bad input."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from websockets.exceptions import ConnectionClosed

from coordinator.all_domains import apis
from coordinator.api.long_answers import ITEMS_PER_TURN
from coordinator.state.machine.requests import RECORDS_PER_CLIENT
from coordinator_sdk.protocol.codec import JSON
from coordinator_sdk.protocol.topics import TopicMessages, TopicReady, TopicSubscribe
from tests.support.member import Running, few, running
from tests.support.named import NamedSocket, named_socket
from tests.support.users import PASSWORD, guarded

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(60)]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    async with running(tmp_path_factory.mktemp("named"), domains=apis()) as made:
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def socket(member: Running) -> AsyncIterator[NamedSocket]:
    async with named_socket(member.port) as made:
        yield made


async def test_each_stream_gets_its_own_item(member: Running, socket: NamedSocket) -> None:
    """Subscribers of both JSON subprotocols get a message in their own form, without a greeting."""
    ids = [await socket.send("topics.subscribe", {"pattern": "each.>"}) for _ in range(2)]
    for id in ids:
        assert (await socket.next(id))["result"] is None
        assert (await socket.next(id))["item"]["type"] == "ready"
    async with member.web_socket(JSON) as positional:
        await positional.call(TopicSubscribe("default", "each.>"))
        await positional.stream_item(TopicReady)
        for fields in ({"payload": "grüß"}, {"payload": "/w==", "encoding": "base64"}):
            await socket.call("topics.publish", {"topic": "each.one", **fields})
            for id in ids:
                (message,) = (await socket.next(id))["item"]["messages"]
                assert fields.items() <= message.items()
        item = await positional.stream_item(TopicMessages)
        assert item.messages[0].payload == "grüß".encode()


@pytest.mark.medium
async def test_results_are_those_of_http(member: Running, socket: NamedSocket) -> None:
    """A result equals the HTTP answer, also if its list is encoded in several turns."""
    keys = [f"long/{number}" for number in range(ITEMS_PER_TURN + 1)]
    for start in range(0, len(keys), 100):
        puts = [{"type": "put", "key": key, "value": "v"} for key in keys[start : start + 100]]
        await socket.call("kv.txn", {"success": puts})
    for end in ("long/1", "long0"):
        params = {"key": "long/", "range_end": end}
        over_http = await member.request("POST", "/v1/kv/range", params)
        assert await socket.call("kv.range", params) == over_http.json


@pytest.mark.parametrize(
    ("sent", "field"),
    [
        ({"op": "topics.subscribe"}, "pattern"),
        ({"op": "topics.subscribe", "pattern": "a"}, "pattern"),
        ({"op": "topics.subscribe", "params": {"pattern": "a", "strat": "earliest"}}, "strat"),
        ({"op": "topics.subscribe", "params": {"pattern": "a", "start": "soon"}}, "start"),
        ({"op": "topics.subscribe", "params": ["default", "a"]}, "params"),
        ({"op": "sessions.open", "params": {"ttl_ms": "5000"}}, "ttl_ms"),
        ({"op": "leases.keepalive", "params": {"leases": [7]}}, "leases[0]"),
        ({"op": "kv.put", "params": {"key": "k", "guard": {"kind": "locks"}}}, "guard.namespace"),
        ({"op": "kv.put", "params": {"key": "k", "value": "?", "encoding": "base64"}}, "value"),
        ({"op": "kv.put", "params": {"key": "k", "value": "\ud800"}}, "value"),
        ({"op": "users.add", "params": {"user": "u", "password_hash": "x"}}, "password_hash"),
        ({"op": "ping", "floor": -1}, "floor"),
        ({"op": "ping", "sent_ms": 1.5}, "sent_ms"),
        ({"op": ["ping"]}, "op"),
    ],
)
async def test_an_error_names_the_field(socket: NamedSocket, sent: Any, field: str) -> None:
    """Bad input fails alone; the other requests of its message are served."""
    await socket.inner.send(json.dumps([{"id": 1, **sent}, {"id": 2, "op": "ping"}]))
    error = (await socket.next(1))["error"]
    assert (error["code"], error["details"]["field"]) == ("invalid_request", field)
    assert error["message"].startswith(f"{field}: ")
    assert (await socket.next(2))["type"] == "result"


async def test_a_message_without_an_id_keeps_the_connection(socket: NamedSocket) -> None:
    """It gets one error, with the id null."""
    bad = {"{": "message", "[1, 2]": "message", "[" * 100_000: "message", '{"op": "ping"}': "id"}
    for text, field in (bad | {'{"id": true}': "id", '{"id": 0}': "id"}).items():
        await socket.inner.send(text)
        answer = await socket.next(None)
        assert (answer["id"], answer["error"]["details"]["field"]) == (None, field)
    error = (await socket.ask("lock.acquire"))["error"]
    assert error["code"] == "unknown_operation"
    assert "'locks.acquire'" in error["message"]


@pytest.mark.medium
async def test_a_resent_change_is_applied_once(member: Running, socket: NamedSocket) -> None:
    """A change that is resent on a new connection gets its first outcome, down to the floor."""
    hello = await socket.call("hello")
    assert "parts" not in hello["features"]
    params = {"topic": "once", "payload": "x"}
    first = await socket.call("topics.publish", params, id=2, floor=2)
    await socket.call("topics.publish", params, id=3, floor=2)
    async with named_socket(member.port) as again:
        known = {name: hello[name] for name in ("client", "cluster")}
        assert (await again.call("hello", known, id=4))["resumed"]
        assert await again.call("topics.publish", params, id=2, floor=2) == first
        assert (await again.call("topics.get", {"topic": "once"}, id=5))["last_sequence"] == 2


async def test_a_late_change_is_refused(socket: NamedSocket) -> None:
    """`sent_ms` also counts for the request that waits for an implicit greeting."""
    assert (await socket.ask("kv.put", {"key": "late"}, sent_ms=1))["type"] == "error"
    answer = await socket.ask("kv.range", {"key": "late"})
    assert answer["result"]["kvs"] == []
    await socket.call("kv.put", {"key": "late"}, sent_ms=answer["header"]["clock_ms"])


@pytest.mark.medium
@pytest.mark.parametrize("is_array", [True, False])
async def test_a_burst_without_a_floor_waits(socket: NamedSocket, is_array: bool) -> None:
    """More changes at once than the cluster keeps outcomes are all applied, in their order."""
    ids = range(1, 4 * RECORDS_PER_CLIENT)
    puts = [{"id": id, "op": "kv.put", "params": {"key": "burst"}} for id in ids]
    for message in [puts] if is_array else puts:
        await socket.inner.send(json.dumps(message))
    answers = [await socket.next(id) for id in ids]
    assert [answer["error"] for answer in answers if answer["type"] == "error"] == []
    revisions = [answer["revision"] for answer in answers]
    assert revisions == sorted(revisions)


@pytest.mark.medium
async def test_the_floor_rises_by_itself(socket: NamedSocket) -> None:
    """A client that sends no floor can make more changes than the cluster keeps outcomes."""
    for _ in range(3):
        ids = list(itertools.islice(socket.ids, 200))
        puts = [{"id": id, "op": "kv.put", "params": {"key": "floor"}} for id in ids]
        await socket.inner.send(json.dumps(puts))
        assert {(await socket.next(id))["type"] for id in ids} == {"result"}


async def test_credit_progress_and_cancel(socket: NamedSocket) -> None:
    """A stream waits for credit, reports its progress, and ends when it is cancelled."""
    watch = (await socket.ask("watch.create", {"key": "credit", "credit": 1}))["id"]
    for value in "ab":
        await socket.call("kv.put", {"key": "credit", "value": value})
    (event,) = (await socket.next(watch))["item"]["events"]
    assert (event["type"], event["kv"]["value"]) == ("put", "a")
    await socket.call("ping")
    assert socket.unread == []
    await socket.send("stream.credit", {"stream": watch, "amount": 9})
    assert (await socket.next(watch))["item"]["events"][0]["kv"]["value"] == "b"
    await socket.call("watch.progress", {"stream": watch})
    assert (await socket.next(watch))["item"]["type"] == "progress"
    await socket.call("stream.cancel", {"stream": watch})
    await socket.call("kv.put", {"key": "credit"})
    await socket.call("ping")
    assert socket.unread == []


async def test_omitted_retention_limits_stay(socket: NamedSocket) -> None:
    """Changing one limit of a topic does not reset another."""
    for retention in ({"max_messages": 5}, {"max_age_ms": 60_000}):
        await socket.call("topics.create", {"topic": "kept", "retention": retention})
    kept = (await socket.call("topics.get", {"topic": "kept"}))["retention"]
    assert (kept["max_messages"], kept["max_age_ms"]) == (5, 60_000)


@pytest.mark.medium
async def test_the_lock_of_the_manual(
    member: Running, socket: NamedSocket, repository: Path
) -> None:
    """The page's requests wait for a lock, write under its guard, and report its loss."""
    page = (repository / "docs/reference/protocol.md").read_text(encoding="utf-8")
    section = page.partition("## Holding a lock")[2]
    opening, *lines = re.findall(r'^\{"id".*', section, re.MULTILINE)

    async def ask(line: str) -> dict[str, Any]:
        return await socket.ask(json.loads(line)["op"], json.loads(line)["params"])

    session = (await ask(opening))["result"]["session"]
    renew, acquire, follow, put, cancel, close = (
        line.replace("1b7ee0c4a1f20d55", session) for line in lines
    )
    assert (await ask(renew))["result"] == {"ttls_ms": [10_000]}
    async with named_socket(member.port) as other:
        rival = (await other.call("sessions.open", {"ttl_ms": 60_000}))["session"]
        await other.call("locks.acquire", {"name": "report", "session": rival, "owner": "rival"})
        for _ in range(2):
            state = (await ask(acquire))["result"]
            assert (state["state"], state["position"]) == ("queued", 1)
        stream = (await ask(follow))["id"]
        await other.call("sessions.close", {"session": rival})
        state = (await socket.next(stream))["item"]
        assert state["state"] == "granted"
        put = put.replace('"token": 1896055200004211', f'"token": {state["token"]}')
        assert (await ask(put))["type"] == "result"
        await other.call("locks.force_release", {"name": "report", "reason": "stuck"})
    assert (await socket.next(stream))["item"]["state"] == "released"
    assert (await ask(put))["error"]["code"] == "guard_failed"
    assert [(await ask(line))["type"] for line in (cancel, cancel, close)] == ["result"] * 3
    assert (await ask(renew))["result"] == {"ttls_ms": [0]}


@pytest.mark.medium
async def test_a_login_precedes_the_implicit_greeting(tmp_path: Path) -> None:
    """Requests are refused until the client logs in, and may then follow the login at once."""
    async with guarded(tmp_path) as auth_server, named_socket(auth_server.member.port) as socket:
        assert (await socket.ask("kv.put", {"key": "k"}))["error"]["code"] == "unauthenticated"
        await socket.call("auth.login", {"user": "root", "password": PASSWORD})
        await socket.call("kv.put", {"key": "k"})
        async with named_socket(auth_server.member.port) as other:
            await other.send("auth.reauthenticate", {"token": auth_server.root})
            await other.call("kv.put", {"key": "k"})


@pytest.mark.medium
async def test_limits_and_closing_notices(tmp_path: Path) -> None:
    """Large requests are refused, and a slow client and a shutdown each get a notice."""
    limits = few(request_bytes=65_536, output_bytes=262_144)
    async with running(tmp_path, limits=limits) as member, named_socket(member.port) as socket:
        answer = await socket.ask("kv.put", {"key": "k", "value": "x" * 70_000})
        assert answer["error"]["code"] == "request_too_large"
        async with named_socket(member.port) as other:
            await other.send("kv.put", {"key": "k", "value": "x" * limits.text_bytes})
            with pytest.raises(ConnectionClosed):
                await other.next(1)
            assert other.inner.close_code == 1009
        async with named_socket(member.port) as other:
            for _ in range(10):
                await other.call("watch.create", {"key": "k"})
            await socket.call("kv.put", {"key": "k", "value": "x" * 60_000})
            assert (await other.next(None))["error"]["details"] == {"limit": "output_bytes"}
        member.server.stop()
        notice = await socket.next(None)
        assert (notice["type"], notice["error"]["code"]) == ("closing", "stopping")
        assert notice["endpoints"] == []


@pytest.mark.medium
async def test_a_login_keeps_the_connection_open(tmp_path: Path) -> None:
    """No greeting is due after it, whereas a failed login does not extend the time."""
    async with guarded(tmp_path, limits=few(greeting_s=1.0)) as auth_server:
        port = auth_server.member.port
        async with named_socket(port) as known, named_socket(port) as stranger:
            await known.call("auth.reauthenticate", {"token": auth_server.root})
            await stranger.send("auth.reauthenticate", {"token": "wrong"})
            await stranger.inner.wait_closed()
            assert (await known.call("hello"))["client"]
