"""``python -m tests.bench.agent [--check]``: what 1,000 blocking queries cost the agent.

The figures go into tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import resource
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import cast

import psutil
import uvloop

from coordinator_sdk import Client
from tests.bench.measure import Idleness, machine_facts
from tests.bench.meter import cpu_seconds_of
from tests.bench.report import PAGE, ROOT, replaced
from tests.bench.server import serving
from tests.compat.consul.servers import running_agent

BEGIN = "<!-- agent: written by `python -m tests.bench.agent` -->"
END = "<!-- end of agent -->"
QUERIES = 1000
SERVICES = 100
INSTANCES = 5
CHANGES = 20
ANSWER_FACTOR_MAX = 50
"""How much longer a change may take to reach all queries than to reach one hundredth of them."""
SECONDS_MAX = 120


@dataclass(frozen=True)
class Answer:
    """An answer's index and body, and when its last byte arrived."""

    index: int
    body: bytes
    arrived: float


@dataclass
class Costs:
    """For each change: the time until its last answer, and the agent's CPU time and memory."""

    answer_ms: list[float] = field(default_factory=list)
    cpu_ms: list[float] = field(default_factory=list)
    memory_mb: list[float] = field(default_factory=list)


class Query(asyncio.Protocol):
    """A connection that asks for one service; a library's client would cost more than the agent."""

    answer: asyncio.Future[Answer]
    transport: asyncio.Transport

    def __init__(self) -> None:
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def ask(self, service: str, index: int = 0, wait: str = "5m") -> asyncio.Future[Answer]:
        """Send a query, which blocks if it has an index."""
        self.answer = asyncio.get_running_loop().create_future()
        target = f"/v1/health/service/{service}?passing&index={index}&wait={wait}"
        self.transport.write(f"GET {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
        return self.answer

    def data_received(self, data: bytes) -> None:
        self._received += data
        head, separator, body = self._received.partition(b"\r\n\r\n")
        if separator and len(body) >= header(head, b"content-length"):
            self._received = b""
            index = header(head, b"x-consul-index")
            self.answer.set_result(Answer(index, body, time.perf_counter()))


def header(head: bytes, name: bytes) -> int:
    """Return a numeric header of an answer."""
    found = re.search(name + rb": (\d+)", head.lower())
    assert found, head
    return int(found[1])


async def measure(url: str, address: str, pid: int, watched: int) -> Costs:
    """Spread the queries over `watched` services, and change one service at a time."""
    host, port = address.split(":")
    loop = asyncio.get_running_loop()
    names = [f"service-{watched}-{number}" for number in range(SERVICES)]
    costs = Costs()
    async with Client(url) as client, AsyncExitStack() as stack:

        async def connect() -> Query:
            transport, query = await loop.create_connection(Query, host, int(port))
            stack.callback(transport.close)
            return query

        async def register(name: str, number: int) -> None:
            instance = client.services.register(name, address=host, port=8000 + number, ttl=60)
            await stack.enter_async_context(instance)

        for name in names:
            await asyncio.gather(*(register(name, number) for number in range(INSTANCES)))
        control = await connect()
        groups = {
            name: [await connect() for _ in range(QUERIES // watched)] for name in names[:watched]
        }
        for name, queries in groups.items():
            current = await control.ask(name)
            while len(json.loads(current.body)) < INSTANCES:
                current = await control.ask(name, current.index)
            for query in queries:
                query.ask(name, current.index)

        for change in range(CHANGES):
            name = names[change % watched]
            # This query times out after the agent has read those that were sent before it.
            before = await control.ask(name)
            await control.ask(name, before.index, "200ms")
            assert not any(query.answer.done() for group in groups.values() for query in group)
            instances = await client.services.discover(name, statuses=["*"])
            status = "critical" if instances[0].status == "passing" else "passing"
            began, cpu_before = time.perf_counter(), cpu_seconds_of(pid)
            await client.services.set_status(name, instances[0].instance, status)
            answers = await asyncio.gather(*(query.answer for query in groups[name]))
            costs.cpu_ms.append(1000 * (cpu_seconds_of(pid) - cpu_before))
            costs.answer_ms.append(1000 * (max(answer.arrived for answer in answers) - began))
            costs.memory_mb.append(psutil.Process(pid).memory_info().rss / 1e6)
            expected = INSTANCES - (status == "critical")
            assert {len(json.loads(body)) for body in {each.body for each in answers}} == {expected}
            for query, answer in zip(groups[name], answers, strict=True):
                query.ask(name, answer.index)
    return costs


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.agent", description=__doc__)
    parser.add_argument(
        "--check", action="store_true", help="exit 1 if the agent is too large or slow"
    )
    arguments = parser.parse_args(argv)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * QUERIES), hard))

    rows, others, medians, is_within = [], [], [], True
    for watched in (SERVICES, 1):
        with (
            tempfile.TemporaryDirectory() as scratch,
            serving(Path(scratch) / "member") as member,
            running_agent(Path(scratch), member.url) as (address, agent),
        ):
            idleness, before = Idleness(), member.cpu_seconds() + cpu_seconds_of(agent.pid)
            work = measure(member.url, address, agent.pid, watched)
            costs = uvloop.run(asyncio.wait_for(work, SECONDS_MAX))
            used = member.cpu_seconds() + cpu_seconds_of(agent.pid) - before
            others.append(idleness.others_percent(used))
            member_mb = member.memory_mb()
        taken, memory = costs.answer_ms, max(costs.memory_mb)
        is_within &= memory <= member_mb
        medians.append(median(taken))
        rows.append(
            f"| {QUERIES // watched:,} | {median(taken):,.0f} ms | {max(taken):,.0f} ms "
            f"| {median(costs.cpu_ms):,.0f} ms | {memory:.0f} MB |"
        )

    is_within &= medians[1] <= ANSWER_FACTOR_MAX * medians[0]
    machine = machine_facts(ROOT)
    method = (
        f"One agent holds {QUERIES:,} blocking `health/service` queries, each on its own "
        f"connection. One member stores {SERVICES} services with {INSTANCES} instances each. "
        f"The SDK changes an instance's status {CHANGES} times. Latency runs from that call until "
        "the last affected query returns, so it includes the member's disk write. "
        f"Measured with {machine['cores']} cores of {machine['cpu']}, {machine['system']}, "
        f"{machine['python']}. Other programs used {max(others):.0f} % of one core."
    )
    head = [
        "| Affected queries | Median | Slowest | Agent CPU time | Agent memory |",
        "| --- | --- | --- | --- | --- |",
    ]
    part = "\n".join([BEGIN, "", method, "", *head, *rows, "", END])
    PAGE.write_text(replaced(PAGE.read_text(), part))
    print(part)
    return 1 if arguments.check and not is_within else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
