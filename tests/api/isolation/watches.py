"""Compares the streams that a front end makes itself: watches, and etcd's Observe."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Iterator
from typing import Any

import httpx

from coordinator.net.grpc.classes import METHODS
from tests.api.isolation import etcd
from tests.api.isolation.clusters import Cluster, Pair
from tests.api.isolation.masks import masked
from tests.api.isolation.routes import targets_for_both
from tests.api.isolation.teams import SECRET
from tests.support.waiting import until

WATCH = "/v1/watch"


async def probe_watches(pair: Pair) -> dict[str, list[Any]]:
    """Open them, have both teams work, and compare; return team A's items by stream."""
    received: dict[str, tuple[list[Any], list[Any]]] = {}
    async with etcd.callers(pair) as callers, contextlib.AsyncExitStack() as stack:

        def collect(label: str, streams: list[AsyncIterator[Any]]) -> None:
            received[label] = [], []
            for stream, items in zip(streams, received[label], strict=True):
                task = asyncio.ensure_future(_collect(stream, items))
                stack.push_async_callback(asyncio.wait, [task])
                stack.callback(task.cancel)

        clients = [await stack.enter_async_context(await _client(each)) for each in pair.clusters]
        paths = (await pair.clusters[0].auth_server.request("GET", "/openapi.json")).json["paths"]
        for targets in targets_for_both(pair, WATCH, paths[WATCH]["get"]):
            collect(targets[0], list(map(_lines, clients, targets)))
        for method in filter(etcd.is_endless, METHODS.values()):
            for label, requests in etcd.requests_to_both(pair, method):
                if method.client_streams and not requests[0].HasField("create_request"):
                    continue  # It controls a watch, and has no answer without one.
                both = zip(callers, requests, strict=True)
                collect(label, [caller.answers(method, request) for caller, request in both])

        def are_open() -> bool:
            # An observer of an election gets a first item only if there is a leader.
            return all(rich and (bare or SECRET in repr(rich)) for rich, bare in received.values())

        await until(are_open, interval=0.01, deadline=20)
        await asyncio.gather(*(cluster.stir([]) for cluster in pair.clusters))
        # Each stream is ordered, and team A has written last: its change follows any leak.
        last = pair.clusters[0].a.key(0)

        def has_settled() -> bool:
            flat = {label: [masked(_flat(one)) for one in both] for label, both in received.items()}
            own = [one for label, one in flat.items() if label.startswith(WATCH)]
            is_seen = any(last.decode() in repr(rich) for rich, _ in own)
            return is_seen and all(rich == bare for rich, bare in flat.values())

        with contextlib.suppress(TimeoutError):  # The comparison says more.
            await until(has_settled, interval=0.05, deadline=5)
        for label, (rich, bare) in received.items():
            pair.compare(f"items of {label}", _flat(rich), _flat(bare))
    return {label: _flat(rich) for label, (rich, _) in received.items()}


async def _client(cluster: Cluster) -> httpx.AsyncClient:
    token = await cluster.auth_server.token(cluster.a.user, cluster.a.password)
    return httpx.AsyncClient(
        base_url=f"http://127.0.0.1:{cluster.auth_server.member.port}",
        headers={"authorization": f"Bearer {token}", "accept": "application/x-ndjson"},
        limits=httpx.Limits(max_connections=None),
        timeout=None,
        trust_env=False,
    )


async def _lines(client: httpx.AsyncClient, target: str) -> AsyncIterator[Any]:
    async with client.stream("GET", target) as response:
        async for line in response.aiter_lines():
            if line:
                yield json.loads(line)


async def _collect(stream: AsyncIterator[Any], items: list[Any]) -> None:
    async for item in stream:
        items.append(item)


def _flat(items: list[Any]) -> list[Any]:
    """Undo what depends on timing: batches of events, and reports of progress."""

    def singles() -> Iterator[Any]:
        for item in items:
            if item.get("type") != "progress" and list(item) != ["header"]:
                yield from item.get("events", [item])

    return list(singles())
