"""Arbitrary names in paths, and parameters in queries."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import quote

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.api.http.lazy_routes import lazy_endpoints
from coordinator.api.http.routes import JsonRoute
from coordinator.api.http.targets import Parameters
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")

WORDS = (
    "jobs/tickets/5",
    "a/acquire",
    "a/observe",
    "a/instances",
    "a/instances/b/status",
    "a/messages",
    "a/subscribe",
    "a/grant",
    "%2F",
    "a%2Fb/c?d#e",
)
"""Names that hold a part of a route, or what is written as one."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


async def ask(member: Running, method: str, target: str, body: Any = b"") -> Any:
    """Make a request that is served; gives the answer."""
    answer = await member.request(method, f"/v1/{target}", body)
    assert answer.status in (200, 201), answer.body
    return answer.json


@pytest.mark.medium
@pytest.mark.parametrize("name", WORDS)
async def test_names_that_contain_route_words_work(member: Running, name: str) -> None:
    """Names that contain a word of a route are created, read and removed over HTTP, with slashes
    quoted: locks, elections, services and their instances, topics, users and roles."""
    quoted = quote(name, safe="")
    session = (await ask(member, "POST", "sessions", {"ttl_ms": 60_000}))["session"]
    holder = {"session": session, "owner": "me"}
    for kind, verb, end in (("locks", "acquire", "release"), ("elections", "campaign", "resign")):
        ticket = await ask(member, "POST", f"{kind}/{quoted}/{verb}", holder)
        found = await ask(member, "GET", f"{kind}/{quoted}")
        assert found["name"] == name
        answer = await ask(member, "GET", f"{kind}/{quoted}/tickets/{ticket['ticket']}")
        assert answer["state"] == ticket["state"]
        mine = holder | {"token": ticket["token"]}
        await ask(member, "POST", f"{kind}/{quoted}/{end}", mine)
    place = f"services/{quoted}/instances"
    created = {"session": session, "instance": name, "address": "10.0.0.1", "port": 1}
    await ask(member, "POST", place, created)
    assert [one["instance"] for one in (await ask(member, "GET", place))["instances"]] == [name]
    await ask(member, "PUT", f"{place}/{quoted}/status", {"status": "critical"})
    await ask(member, "DELETE", f"{place}/{quoted}")
    assert (await ask(member, "GET", f"{place}?statuses=*"))["instances"] == []
    await ask(member, "POST", f"topics/{quoted}/messages", {"payload": "1"})
    assert (await ask(member, "GET", f"topics/{quoted}"))["topic"] == name
    assert len((await ask(member, "GET", f"topics/{quoted}/messages"))["messages"]) == 1
    await ask(member, "POST", "roles", {"role": name})
    await ask(member, "POST", f"roles/{quoted}/grant", {"key": {"access": "read", "key": "a"}})
    assert (await ask(member, "GET", f"roles/{quoted}"))["role"] == name


async def test_unambiguous_slashes_need_no_quoting(member: Running) -> None:
    """Slashes in a name need no quoting where the path is unambiguous."""
    session = (await ask(member, "POST", "sessions", {"ttl_ms": 60_000}))["session"]
    body = {"session": session, "owner": "me"}
    ticket = await ask(member, "POST", "locks/shop/orders/acquire", body)
    assert (await ask(member, "GET", "locks/shop/orders"))["name"] == "shop/orders"
    answer = await ask(member, "GET", f"locks/shop/orders/tickets/{ticket['ticket']}")
    assert answer["state"] == ticket["state"]


@pytest.mark.parametrize(
    ("method", "target", "words"),
    [
        (
            "PUT",
            "kv/stock?cas=1",
            "cas: unknown query parameter for this route; it accepts lease, prev_kv",
        ),
        ("GET", "kv/stock?revison=2", "did you mean 'revision'?"),
        ("GET", "kv?prefx=a", "did you mean 'prefix'?"),
        ("GET", "services/web/instances?tag=stable", "did you mean 'tags'?"),
        ("GET", "topics/a/subscribe?strat=earliest", "did you mean 'start'?"),
        ("GET", "watch?key=a&revision=1", "did you mean 'start_revision'?"),
        ("POST", "locks/a/acquire?owner=me", "it belongs in the body"),
        ("GET", "cluster/status?x", "it accepts none"),
        ("GET", "maintenance/snapshot?revision=3", "it accepts none"),
        ("GET", "ws?token=x", ""),
    ],
)
async def test_an_unknown_parameter_is_rejected_with_a_suggestion(
    member: Running, method: str, target: str, words: str
) -> None:
    """An unknown query parameter is rejected by name, with a suggestion."""
    upgrade = [("connection", "Upgrade"), ("upgrade", "websocket"), ("sec-websocket-version", "13")]
    upgrade.append(("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="))
    headers = upgrade if target.startswith("ws") else []
    answer = await member.request(method, f"/v1/{target}", b"", headers)
    assert answer.status == 400
    assert words in answer.body.decode()
    if not headers:
        assert answer.error["details"]["field"] in target


@pytest.mark.medium
async def test_every_route_rejects_unknown_parameters(member: Running) -> None:
    """No documented route ignores an unknown parameter, except those that begin with _."""
    document = (await member.request("GET", "/openapi.json")).json
    paths = {path: found for path, found in document["paths"].items() if path.startswith("/v1/")}
    assert len(paths) > 50
    for path, operations in paths.items():
        for method in operations:
            target = path.replace("{", "").replace("}", "")
            answer = await member.request(method.upper(), f"{target}?_ts=1&nobody-knows=1")
            assert answer.status == 400, target
            assert answer.error["details"]["field"] == "nobody-knows", target
    assert (await member.request("GET", "/v1/kv?_=17&_ts=1")).status == 200


@pytest.mark.medium
async def test_parameters_are_read_from_signatures_as_fastapi_reads_them(member: Running) -> None:
    """Every route accepts the query parameters and checks the body that OpenAPI lists for it."""
    paths = (await member.request("GET", "/openapi.json")).json["paths"]
    described = {one["operationId"]: one for path in paths.values() for one in path.values()}
    routes = [endpoint.route for endpoint in lazy_endpoints(member.app.routes)]
    checked = [one for one in routes if isinstance(one, JsonRoute) and one.include_in_schema]
    assert len(checked) > 100
    for route in checked:
        operation = described[route.unique_id]
        parameters = Parameters(route.path, route.endpoint, is_stream=False)
        in_query = [one["name"] for one in operation.get("parameters", ()) if one["in"] == "query"]
        assert parameters.query_names == in_query, route.path
        if "requestBody" not in (route.openapi_extra or {}):  # Such a route reads its own body.
            assert (parameters.body is not None) == ("requestBody" in operation), route.path


@pytest.mark.parametrize(
    ("method", "body", "headers"),
    [
        ("DELETE", {"guard": {"token": 1}}, []),
        ("PUT", b"new", [("if-match", '"1"')]),
        ("PUT", b"new", [("if-none-match", "*")]),
        ("DELETE", b"", [("if-unmodified-since", "Thu, 01 Jan 1970 00:00:00 GMT")]),
    ],
)
async def test_a_write_is_not_applied_without_its_condition(
    member: Running, method: str, body: Any, headers: list[tuple[str, str]]
) -> None:
    """The route would not read it, so the request is refused."""
    await ask(member, "PUT", "kv/report", b"old")
    revision = member.node.revision
    assert (await member.request(method, "/v1/kv/report", body, headers)).status == 400
    assert member.node.revision == revision


@pytest.mark.parametrize("body", [b"", b"{}", b"null", b"{}\n"])
async def test_a_body_that_says_nothing_is_accepted(member: Running, body: bytes) -> None:
    """Some HTTP libraries send one with every request."""
    await ask(member, "PUT", "kv/report", b"old")
    await ask(member, "DELETE", "kv/report", body)
