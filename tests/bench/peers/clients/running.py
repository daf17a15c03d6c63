"""``python -m tests.bench.peers.clients.NAME WORKLOAD PORT SECONDS [PORT:PID...]``: run one."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping

import uvloop

from tests.bench.key_exchange import group_at
from tests.bench.measure import Figures
from tests.bench.meter import METER

Measured = Callable[[int, float], Awaitable[Figures]]
"""Given the port of a server and for how many seconds to measure."""

CALL_SECONDS_MAX = 60


def run(measured: Mapping[str, Measured], argv: list[str], hello: bytes = b"") -> None:
    """Measure what the command line names; print the figures as JSON.

    A client that uses TLS passes its first message as ``hello``, to record the key exchange.
    """
    name, port, seconds, *servers = argv
    for server in servers:
        its_port, pid = server.split(":")
        METER.servers[int(its_port)] = int(pid)
    tls = {"tls_group": group_at(int(port), hello)} if hello else {}
    work = measured[name](int(port), float(seconds))
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        figures = runner.run(_limited(work))
    print(json.dumps(figures | METER.figures() | tls))


async def _limited(work: Awaitable[Figures]) -> Figures:
    return await asyncio.wait_for(work, CALL_SECONDS_MAX)
