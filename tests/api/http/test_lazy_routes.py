"""Routes are registered with FastAPI on first use, with no visible difference."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator
from itertools import pairwise
from typing import Any

import pytest
import pytest_asyncio
from fastapi import APIRouter, Request, Response
from fastapi.openapi.utils import get_openapi
from msgspec import Struct

from coordinator.api.http import description, models
from coordinator.api.http.lazy_routes import LazyRouter, lazy_endpoints
from coordinator.api.http.routes import new_router
from coordinator.node.clients.turns import Turns
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member."""
    async with running(tmp_path_factory.mktemp("member")) as made:
        yield made


@pytest.fixture
def router(member: Running) -> Iterator[LazyRouter]:
    """Three routes that the member serves besides its own, and that nobody has asked for yet."""
    added = new_router("Tests", "/v1/lazy")

    @added.get("/{name}", operation_id="lazy_get")
    async def get(request: Request, name: str, count: int = 1) -> Response:
        return Response(name * count)

    @added.put("/{name}", operation_id="lazy_put")
    async def put(request: Request, name: str) -> Response:
        return Response(await request.body())

    @added.get("/{name}/parts/{part}", operation_id="lazy_part")
    async def part(request: Request, name: str, part: str) -> Response:
        return Response(f"{name} {part}")

    member.app.router.routes[:0] = added.routes
    yield added
    del member.app.router.routes[: len(added.routes)]


def described(router: LazyRouter) -> list[str | None]:
    """Give the operations that have been needed so far."""
    endpoints = lazy_endpoints(router.routes)
    return [endpoint.route.operation_id for endpoint in endpoints if endpoint.is_described]


@pytest.mark.medium
async def test_a_request_registers_only_its_own_route(member: Running, router: LazyRouter) -> None:
    """A request registers its route; a wrong method or a nearly matching path does not."""
    refused = await member.request("DELETE", "/v1/lazy/a")
    assert (refused.status, refused.headers["allow"]) == (405, "GET, HEAD, PUT")
    assert (await member.request("GET", "/v1/lazy/a/b/c")).status == 404
    assert described(router) == []
    assert (await member.request("GET", "/v1/lazy/a%2Fparts%2Fb?count=2")).body == b"a/parts/b" * 2
    assert described(router) == ["lazy_get"]
    assert (await member.request("GET", "/v1/lazy/a?cuont=2")).status == 400
    assert (await member.request("HEAD", "/v1/lazy/a/parts/b")).headers["content-length"] == "3"
    assert described(router) == ["lazy_get", "lazy_part"]


@pytest.mark.medium
async def test_building_the_openapi_document_blocks_no_request(
    member: Running, router: LazyRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The document has all routes, used or not, and building it delays no other client."""
    began, may_end = threading.Event(), threading.Event()

    def write(**options: Any) -> dict[str, Any]:
        began.set()
        assert may_end.wait(30)
        return get_openapi(**options)

    monkeypatch.setattr(description, "get_openapi", write)
    asked = [asyncio.create_task(member.request("GET", "/openapi.json")) for _ in range(3)]
    assert await asyncio.to_thread(began.wait, 30)
    assert (await member.request("GET", "/livez")).status == 200
    may_end.set()
    answers = await asyncio.gather(*asked)
    assert {answer.body for answer in answers} == {answers[0].body}
    assert described(router) == ["lazy_get", "lazy_put", "lazy_part"]
    assert set(answers[0].json["paths"]["/v1/lazy/{name}"]) == {"get", "put"}


async def test_one_route_is_registered_per_loop_turn() -> None:
    """Other tasks run between the registrations of two new routes."""
    steps: list[str] = []

    async def others() -> None:
        while True:
            steps.append("others")
            await asyncio.sleep(0)

    def describe(router: APIRouter) -> None:
        steps.append("describe")
        router.add_api_route("/counted", lambda: None)

    router = new_router("Tests")
    for _ in range(3):
        router.add_lazily("/counted", ["GET"], describe)
    served = asyncio.create_task(others())
    assert len(await description.describe_in_turns(router.routes, Turns())) == 3
    served.cancel()
    assert steps.count("describe") == 3
    assert ("describe", "describe") not in pairwise(steps)


class Inner(Struct):
    """A request that is also part of another."""

    size: int


class Outer(Struct):
    """A request with another in it."""

    inner: Inner


async def test_a_body_keeps_its_example_in_any_build_order() -> None:
    """A body is documented with its example even if a model that contains it was built first."""
    models.body_model(Outer)
    described_body = models.body_model(Inner, example={"size": 3}).model_json_schema()
    assert described_body["examples"] == [{"size": 3}]
