"""Repeating a route of the agent and its undo, with ever new names, must not make it grow."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import logging
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple

import pytest

from coordinator.compat.consul_agent import catalog, keys, program
from coordinator.compat.consul_agent.address import HostAddress
from coordinator.compat.consul_agent.http.application import Application
from coordinator.compat.consul_agent.http.server import listen
from coordinator.compat.consul_agent.settings import Settings
from coordinator.compat.consul_agent.store import Store
from coordinator_sdk.testing._embedded import temporary_directory
from tests.leaks.batches import AT_ONCE, SIZES, WARM_UP, new_name
from tests.leaks.census import Census
from tests.support import production
from tests.support.waiting import PATIENCE_SECONDS, until

pytestmark = pytest.mark.process

NODE = "host1"
POLL_SECONDS = 0.02
NOT_REPEATED: dict[str, str] = {}
"""The routes that no exercise repeats, as ``METHOD path``, with the reasons."""


class Answer(NamedTuple):
    body: bytes
    consul_index: int


class Caller:
    """One connection to the agent, which counts its requests by route."""

    def __init__(self, agent: program._Agent, counts: Counter[str]) -> None:
        self.agent, self.port, self._counts = agent, agent._settings.port, counts

    async def __aenter__(self) -> Caller:
        self._reader, self._writer = await asyncio.open_connection("127.0.0.1", self.port)
        return self

    async def __aexit__(self, *error: object) -> None:
        self._writer.close()
        await self._writer.wait_closed()

    def another(self) -> Caller:
        return Caller(self.agent, self._counts)

    def send(self, method: str, path: str, document: object = None) -> None:
        body = b"" if document is None else json.dumps(document).encode()
        head = f"{method} /v1/{path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(body)}"
        self._writer.write(head.encode() + b"\r\n\r\n" + body)
        for pattern, endpoint in application_of(self.agent)._routes:
            if endpoint.method == method and pattern.fullmatch(f"/v1/{path.partition('?')[0]}"):
                self._counts[f"{method} {endpoint.path}"] += 1
                break

    async def receive(self, status: int = 200) -> Answer:
        first, *lines = (await self._reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        body = await self._reader.readexactly(int(headers["content-length"]))
        assert int(first.split()[1]) == status, body
        return Answer(body, int(headers.get("x-consul-index", 0)))

    async def delete(self, path: str) -> None:
        self.send("DELETE", path)
        await self.receive()

    async def get(self, path: str, status: int = 200) -> Answer:
        self.send("GET", path)
        return await self.receive(status)

    async def put(self, path: str, document: object = None, status: int = 200) -> None:
        self.send("PUT", path, document)
        await self.receive(status)

    async def block(self, path: str, index: int, topic: object) -> None:
        """Send a query, and return once the agent has made it wait."""
        self.send("GET", f"{path}?index={index}")
        await until(lambda: topic in self.agent._waiters._topics, interval=POLL_SECONDS)


def application_of(agent: program._Agent) -> Application:
    application = agent._server.config.app
    assert isinstance(application, Application)
    return application


# ---------------------------------------------------------------- exercises

Exercise = Callable[[Caller, str], Awaitable[None]]
EXERCISES: list[Exercise] = []


def exercise(function: Exercise) -> Exercise:
    EXERCISES.append(function)
    return function


@exercise
async def service_with_checks_and_its_queries(caller: Caller, name: str) -> None:
    """The checks that the agent runs probe its own port."""
    address = f"127.0.0.1:{caller.port}"
    targets = {"HTTP": f"http://{address}/{name}", "TCP": address, "GRPC": f"{address}/{name}"}
    checks = [{kind: target, "Interval": "10m"} for kind, target in targets.items()]
    await caller.put("agent/service/register", {"Name": name, "Tags": [name], "Checks": checks})
    running = caller.agent._registry.services[name].checks.values()
    await until(lambda: all(check.output for check in running), interval=POLL_SECONDS)

    check = {"Name": name, "ServiceID": name, "TTL": "10m", "Status": "passing"}
    await caller.put("agent/check/register", check)
    await caller.put(f"agent/check/update/{name}", {"Status": "passing", "Output": name})
    for verb in ("pass", "warn", "fail"):
        await caller.put(f"agent/check/{verb}/{name}?note={name}")
    for path in (
        f"agent/service/{name}",
        "agent/services",
        "agent/checks",
        "agent/self",
        f"health/service/{name}?passing&tag={name}",
        f"health/checks/{name}",
        "health/state/warning",
        f"health/node/{name}",
        f"catalog/service/{name}?consistent",
        "catalog/services",
        "catalog/nodes",
        f"catalog/node/{name}",
        "catalog/datacenters",
        "status/leader",
        "status/peers",
    ):
        await caller.get(path)
    await caller.put("agent/reload")
    await caller.put(f"agent/check/deregister/{name}")
    await caller.put(f"agent/service/maintenance/{name}?enable=true&reason={name}")
    await caller.put(f"agent/service/deregister/{name}")


@exercise
async def key(caller: Caller, name: str) -> None:
    await caller.put(f"kv/{name}/a", name)
    await caller.put(f"kv/{name}/b?cas=0", name)
    index = (await caller.get(f"kv/{name}/a?raw")).consul_index
    await caller.get(f"kv/{name}/?keys&separator={name}")
    await caller.delete(f"kv/{name}/a?cas={index}")
    await caller.delete(f"kv/{name}?recurse")


@exercise
async def blocking_queries_that_time_out_or_lose_their_caller(caller: Caller, name: str) -> None:
    path = f"health/service/{name}"
    index = (await caller.get(path)).consul_index
    await caller.get(f"{path}?index={index}&wait=1ms")
    async with caller.another() as leaving:
        await leaving.block(path, 1 << 62, catalog.topic_of(name))


@exercise
async def blocking_query_that_is_woken(caller: Caller, name: str) -> None:
    path = f"kv/{name}"
    index = (await caller.get(path, 404)).consul_index
    await caller.block(path, index, keys.Scope(name, False, False))
    async with caller.another() as writer:
        await writer.put(path, name)
        await caller.receive()
        await writer.delete(path)


@exercise
async def refused_requests(caller: Caller, name: str) -> None:
    await caller.get(name, 501)
    await caller.get(f"agent/service/{name}", 404)
    await caller.get(f"catalog/services?{name}=1", 400)
    await caller.put(f"agent/check/pass/{name}", status=404)
    # Only the cluster objects to this tag, so the agent has to undo the registration.
    await caller.put("agent/service/register", {"Name": name, "Tags": ["!"]}, 400)


# ---------------------------------------------------------------- the test


def caches(agent: program._Agent) -> dict[str, tuple[object, int, int]]:
    """Return the bounded caches by name, each with its size and its bound."""
    copy, copies = agent._catalog, agent._keys._copies
    return {
        "encoded answers": (copy._answers, copy._answer_bytes, catalog.ANSWER_BYTES_MAX),
        "indexes of deleted services": (copy._indexes, len(copy._indexes), catalog.DELETED_MAX),
        "copies of keys": (copies, len(copies), keys.COPIES_MAX),
    }


@pytest.fixture
async def agent(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[program._Agent]:
    """Run an agent in this process, and its member in another."""
    caplog.set_level(logging.CRITICAL, "coordinator.agent")  # pytest would keep every record.
    for name, value in production.environment().items():
        monkeypatch.setenv(name, value)
    with (
        temporary_directory(in_memory=True) as folder,
        production.ProductionCluster(folder, 1) as cluster,
        contextlib.closing(Store(str(folder / "agent"))) as store,
        listen("127.0.0.1", 0) as listener,
    ):
        host, port = listener.getsockname()
        settings = Settings(
            "", host, port, (cluster.url,), NODE, HostAddress(host), "dc1", "default", 60.0, "given"
        )
        running, stop = program._Agent(settings, store), asyncio.Event()
        commands = program.Commands(stop, asyncio.Event(), asyncio.Event())
        serving = asyncio.create_task(running.serve(listener, commands, lambda: None))
        await until(
            lambda: running._cluster.is_live, interval=POLL_SECONDS, deadline=PATIENCE_SECONDS
        )
        yield running
        stop.set()
        await serving


def is_idle(agent: program._Agent) -> bool:
    """Return whether no connection, write or delayed announcement is left."""
    publisher, timers = agent._publisher, vars(asyncio.get_running_loop())["_scheduled"]
    is_announcing = any(timer._callback == publisher._announce for timer in timers)
    return not (agent._server.server_state.connections or publisher._pending or is_announcing)


async def run_batch(agent: program._Agent, repeats: int) -> Counter[str]:
    """Repeat each exercise, and wait until the agent is idle; return the requests by route."""
    counts: Counter[str] = Counter()

    async def work(use: Exercise) -> None:
        async with Caller(agent, counts) as caller:
            for _ in range(repeats // AT_ONCE):
                await use(caller, new_name())

    for use in EXERCISES:
        async with asyncio.TaskGroup() as group:
            for _ in range(AT_ONCE):
                group.create_task(work(use))
    await until(lambda: is_idle(agent), interval=POLL_SECONDS, deadline=PATIENCE_SECONDS)
    gc.collect()  # The event loop lists closed connections until they are collected.
    return counts


@pytest.mark.parametrize("repeats", SIZES)
async def test_a_second_batch_adds_no_objects(agent: program._Agent, repeats: int) -> None:
    await run_batch(agent, WARM_UP)
    census = Census(agent, caches=lambda: [cache for cache, _, _ in caches(agent).values()])
    counts = await run_batch(agent, repeats)

    routes = {f"{each.method} {each.path}" for _, each in application_of(agent)._routes}
    assert {route for route in routes if counts[route] < repeats} == NOT_REPEATED.keys()
    census.assert_no_growth()
    for name, (_, size, bound) in caches(agent).items():
        assert size <= bound, name
