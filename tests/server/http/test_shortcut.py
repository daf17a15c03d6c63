"""Repeated reads of cached lists bypass FastAPI, and get what its route would have answered."""

from __future__ import annotations

import asyncio
import gc
import logging
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from coordinator.api.admission.connection_slots import ConnectionSlot
from coordinator.api.http import list_reads
from coordinator.api.http.json_writer import HTTP_JSON
from coordinator.api.login.caller import Caller
from coordinator.api.long_answers import ITEMS_PER_TURN
from coordinator.domains.services.api import API
from coordinator.domains.services.model import instance_key
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.services import (
    ServiceDiscover,
    ServiceDiscoverResult,
    ServiceList,
    ServiceRegister,
)
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.named import to_json
from tests.support.raw_clients import Answer
from tests.support.users import Guarded, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

ORDERS = "/v1/services/orders/instances"
PERMANENT: dict[str, Any] = {"permanent": True, "session": "0" * 16}
Headers = Sequence[tuple[str, str]]


async def register(member: Running | Guarded, service: str, instance: str, **fields: Any) -> None:
    body = PERMANENT | {"instance": instance, "address": "10.0.0.5", "port": 80} | fields
    answer = await member.request("POST", f"/v1/services/{service}/instances", body)
    assert answer.status == 200, answer.body


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def open_member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member without authentication, with some instances."""
    async with running(tmp_path_factory.mktemp("open"), domains=[API]) as member:
        await register(member, "orders", "a", tags=["blue"], metadata={"city": "Köln"})
        await register(member, "orders", "b", status="critical")
        await register(member, "orders", "c")
        await register(member, "eu%2Forders", "d")
        yield member


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def secured(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Guarded]:
    """A member with authentication, and two services."""
    async with guarded(tmp_path_factory.mktemp("secured"), domains=[API]) as member:
        await register(member, "orders", "a")
        await register(member, "secret", "b")
        yield member


def counters(member: Running) -> list[int]:
    """Return the counts of list requests, of their measured durations, and of all requests."""
    dispatcher = member.serving.dispatcher
    dispatcher.times.begin()
    return [
        dispatcher.served["services.discover"] + dispatcher.served["services.list"],
        sum(sum(times.counts) for _, times in dispatcher.times.read()),
        member.server.server_state.total_requests,
    ]


async def observed(member: Running, target: str, headers: Headers) -> tuple[Answer, Any]:
    """Make a request; return its answer, and all that must not depend on who has served it."""
    before, clients = counters(member), list[str]()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(member.serving.dispatcher.accounts, "count", clients.append)
        answer = await member.request("GET", target, headers=headers)
    counted = [after - earlier for after, earlier in zip(counters(member), before, strict=True)]
    varying = ("date", "coordinator-leaderless-ms")
    lines = [(name, name in varying or value) for name, value in answer.headers.items()]
    return answer, (answer.status, lines, answer.body, counted, clients)


async def compared(
    member: Running, target: str, headers: Headers = (), *, is_bypassed: bool = True
) -> Answer:
    """Make a request through FastAPI and through the shortcut, and check that both agree."""
    shortcut, routed = member.serving.shortcut, list[str]()
    stack = member.app.middleware_stack

    async def noting(scope: Any, receive: Any, send: Any) -> None:
        routed.append(scope["path"])
        await stack(scope, receive, send)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(member.serving, "shortcut", None)
        _, expected = await observed(member, target, headers)
        patch.setattr(member.serving, "shortcut", shortcut)
        patch.setattr(member.app, "middleware_stack", noting)
        answer, actual = await observed(member, target, headers)
    assert actual == expected
    assert bool(routed) != is_bypassed
    return answer


@pytest.mark.parametrize(
    ("target", "query"),
    [
        (ORDERS, ServiceDiscover("default", "orders")),
        (f"{ORDERS}?tags=blue&_=1", ServiceDiscover("default", "orders", ["blue"])),
        (f"{ORDERS}?statuses=*", ServiceDiscover("default", "orders", statuses=["*"])),
        (f"{ORDERS}?limit=1", ServiceDiscover("default", "orders", limit=1)),
        (f"{ORDERS}?revision=1", ServiceDiscover("default", "orders", revision=1)),
        (f"{ORDERS}?serializable=true", ServiceDiscover("default", "orders")),
        (f"{ORDERS}?namespace=other", ServiceDiscover("other", "orders")),
        ("/v1/services/eu%2Forders/instances", ServiceDiscover("default", "eu/orders")),
        ("/v1/services", ServiceList("default")),
    ],
)
async def test_the_answer_is_that_of_the_operation(
    open_member: Running, target: str, query: Any
) -> None:
    """Both paths answer alike, with the result that the operation has without any cache."""
    answer = await compared(open_member, target)
    revision, result = await open_member.serving.dispatcher.call(query, Caller())
    assert list(answer.json.items()) == list(to_json(result).items())
    assert answer.headers["coordinator-revision"] == str(revision)


@pytest.mark.parametrize(
    ("query", "headers", "status", "is_bypassed"),
    [
        ("", [("connection", "close")], 200, True),
        ("", [("host", "evil.example")], 403, True),
        ("", [("x-long", "x" * 70_000)], 431, True),
        ("", [("authorization", "a"), ("authorization", "b")], 401, False),
        ("?tag=blue", [], 400, False),
        ("?version=>x", [], 400, False),
        (f"?revision={1 << 52}", [], 400, False),
    ],
)
async def test_odd_requests_are_answered_alike(
    open_member: Running, query: str, headers: Headers, status: int, is_bypassed: bool
) -> None:
    """The limits and checks of a request hold for a known URL too."""
    await compared(open_member, ORDERS)
    answer = await compared(open_member, ORDERS + query, headers, is_bypassed=is_bypassed)
    assert answer.status == status


async def test_other_methods_are_not_taken_for_a_read(open_member: Running) -> None:
    """HEAD has the headers of GET, and a POST to a known URL registers."""
    target = "/v1/services/methods/instances"
    read = await compared(open_member, target)
    head = await open_member.request("HEAD", target)
    assert (head.status, head.headers["etag"]) == (200, read.headers["etag"])
    await register(open_member, "methods", "a")
    assert len((await compared(open_member, target)).json["instances"]) == 1


async def test_the_quota_of_connections_holds(
    open_member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A connection is counted for its caller on both paths."""

    def refuse(slot: ConnectionSlot, caller: Caller) -> None:
        raise Exhausted("too many connections", limit="connections")

    await compared(open_member, ORDERS)
    monkeypatch.setattr(ConnectionSlot, "take", refuse)
    assert (await compared(open_member, ORDERS)).status == 429


@pytest.mark.medium
async def test_an_answer_is_encoded_once_for_each_state_of_the_service(
    open_member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every change of the service shows at once, and other changes only advance the revision."""
    encoded, encode = list[Any](), HTTP_JSON.encode

    def noting(result: Any, *, named: bool = False) -> bytes:
        if isinstance(result, ServiceDiscoverResult):
            encoded.append(result)
        return encode(result, named=named)

    monkeypatch.setattr(HTTP_JSON, "encode", noting)
    target = "/v1/services/moving/instances"
    instance = PERMANENT | {"instance": "a", "address": "10.0.0.5", "port": 1}
    changes: list[tuple[str, str, Any, list[int]]] = [
        ("POST", target, instance, [1]),
        ("POST", target, instance | {"port": 2}, [2]),
        ("POST", target, instance | {"instance": "b", "port": 3}, [2, 3]),
        ("PUT", f"{target}/a/status", {"status": "draining"}, [3]),
        ("DELETE", f"{target}/b", b"", []),
    ]
    for count, (method, url, body, ports) in enumerate(changes, 1):
        assert (await open_member.request(method, url, body)).status == 200
        first = await open_member.request("GET", target)
        assert [one["port"] for one in first.json["instances"]] == ports
        await open_member.request("PUT", "/v1/kv/unrelated", b"1")
        second = await compared(open_member, target)
        assert second.json == first.json | {"revision": open_member.node.revision}
        assert second.headers["etag"] == first.headers["etag"]
        assert len(encoded) == count


async def test_a_read_is_freed_without_garbage_collection(open_member: Running) -> None:
    """A finished read is in no reference cycle."""
    await compared(open_member, ORDERS)
    gc.disable()
    try:
        before = sum(type(one) is list_reads.ListRead for one in gc.get_objects(0))
        await open_member.request("GET", ORDERS)
        assert sum(type(one) is list_reads.ListRead for one in gc.get_objects(0)) <= before
    finally:
        gc.enable()


@pytest.mark.medium
async def test_a_list_of_many_instances(tmp_path: Path) -> None:
    """A list that is read and encoded in turns is whole, is cached, and follows a change."""
    async with running(tmp_path, domains=[API]) as member:
        call, count = member.serving.dispatcher.call, ITEMS_PER_TURN + 1
        await register(member, "orders", "first")
        changes = [
            ServiceRegister("default", "orders", 0, instance=f"i{number}", permanent=True)
            for number in range(count)
        ]
        await asyncio.gather(*(call(change, Caller()) for change in changes))
        assert len((await compared(member, ORDERS)).json["instances"]) == count + 1
        assert member.serving.dispatcher.answers.size
        await member.request("DELETE", f"{ORDERS}/first")
        first = await member.request("GET", ORDERS)
        assert len(first.json["instances"]) == count
        assert (await compared(member, ORDERS)).body == first.body


@pytest.mark.medium
async def test_a_replaced_state_is_not_answered_from_the_cache(tmp_path: Path) -> None:
    """A member that is rebuilt may get other records at the same revision."""
    async with running(tmp_path, domains=[API]) as member:
        for instance in "ab":
            await register(member, "orders", instance)
        etag = (await compared(member, ORDERS)).headers["etag"]
        member.node.keyspace.stores[SYSTEM].keys.remove(instance_key("default", "orders", "b"))
        member.node.containment.call_each(member.node.on_machine)
        answer = await compared(member, ORDERS, [("if-none-match", etag)])
        assert answer.status == 200
        assert [one["instance"] for one in answer.json["instances"]] == ["a"]


@pytest.mark.medium
async def test_if_none_match(open_member: Running) -> None:
    """The status is 304 for as long as the list is the same."""
    target = "/v1/services/tagged/instances"
    etag = (await compared(open_member, target)).headers["etag"]
    for value in (etag, etag.removeprefix("W/"), f'"other", {etag}', "*"):
        answer = await compared(open_member, target, [("if-none-match", value)])
        assert (answer.status, answer.headers["etag"]) == (304, etag)
        assert "content-length" not in answer.headers
    for value in ('"other"', "", etag[:-2] + '"', "\xff"):
        assert (await compared(open_member, target, [("if-none-match", value)])).status == 200
    await register(open_member, "tagged", "a")
    answer = await compared(open_member, target, [("if-none-match", etag)])
    assert answer.status == 200
    assert answer.headers["etag"] != etag


@pytest.mark.medium
@pytest.mark.parametrize("target", [ORDERS, f"{ORDERS}?serializable=true"])
async def test_pipelined_requests_keep_their_order(open_member: Running, target: str) -> None:
    """Answers of both paths leave in the order of their requests, however many are waiting."""
    expected = (await compared(open_member, target)).body
    targets = [*[target] * 400, "/v1/nothing", target]
    async with open_member.raw() as raw:
        raw.send("".join(f"GET {one} HTTP/1.1\r\nhost: [::1]\r\n\r\n" for one in targets).encode())
        answers = [await raw.answer() for _ in targets]
    assert [one.body == expected for one in answers] == [one == target for one in targets]


async def test_traced_requests_are_logged_and_have_spans(
    open_member: Running, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A request with a trace parent is logged, and under OpenTelemetry every one has a span."""
    await compared(open_member, ORDERS)
    parent = [("traceparent", f"00-{'1' * 32}-{'2' * 16}-01")]
    with caplog.at_level(logging.INFO, "coordinator.api"):
        await compared(open_member, ORDERS, parent, is_bypassed=False)
    assert caplog.messages.count("services_discover: 200") == 2
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    await compared(open_member, ORDERS, is_bypassed=False)
    kinds = [span.kind for span in spans.get_finished_spans()]
    assert kinds.count(trace.SpanKind.SERVER) == 2


@pytest.mark.medium
async def test_every_request_is_authorized(secured: Guarded) -> None:
    """A cached answer goes only to those who may read it now; its ETag tells others nothing."""
    member = secured.member
    right = {"domain": {"action": "service:read", "namespace": "default", "name": "orders"}}
    await secured.add_user("reader", right)
    root = [("authorization", f"Bearer {secured.root}")]
    token = await secured.token("reader")
    reader = [("authorization", f"Bearer {token}")]
    secret = "/v1/services/secret/instances"
    for target in (ORDERS, secret):
        assert (await compared(member, target, root)).status == 200
    assert (await compared(member, ORDERS, reader)).status == 200
    page = [("x-coordinator-token", token)]
    assert (await compared(member, ORDERS, page)).status == 200
    assert (await compared(member, secret, [*reader, ("if-none-match", "*")])).status == 403
    for headers in ([], [("authorization", "Bearer wrong")]):
        assert (await compared(member, ORDERS, headers, is_bypassed=False)).status == 401
    for headers, names in ((root, ["orders", "secret"]), (reader, ["orders"])):
        listed = await compared(member, "/v1/services", headers)
        assert [one["service"] for one in listed.json["services"]] == names
    assert (await secured.request("DELETE", "/v1/users/reader/roles/reader")).status == 200
    assert (await compared(member, ORDERS, reader)).status == 403


@pytest.mark.slow
async def test_reads_are_linearizable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A follower shows each acknowledged change, and one that is cut off does not use its cache."""
    async with together(tmp_path, [API]) as cluster:
        name = cluster.follower()
        leader, follower = cluster.members[cluster.leader()], cluster.members[name]
        for count in range(1, 6):
            await register(leader, "orders", f"i{count}")
            answer = await follower.request("GET", ORDERS)
            assert len(answer.json["instances"]) == count
        assert (await leader.request("GET", ORDERS)).headers["etag"] == answer.headers["etag"]
        cluster.cut_off(name)
        await register(leader, "orders", "unseen")
        assert (await follower.request("GET", ORDERS)).status == 503
        await until(lambda: follower.node.cluster.leader_watch.leaderless_ms > 0)
        for query, status in (("", 503), ("?serializable=true", 200)):
            answer = await follower.request("GET", ORDERS + query)
            assert answer.status == status
            assert "coordinator-leaderless-ms" in answer.headers
        await compared(follower, f"{ORDERS}?serializable=true")
        # The error says how long there has been no leader, so that clock must stand still.
        watch = type(follower.node.cluster.leader_watch)
        monkeypatch.setattr(watch, "leaderless_ms", property(lambda _: 5_000))
        assert (await compared(follower, ORDERS)).status == 503
