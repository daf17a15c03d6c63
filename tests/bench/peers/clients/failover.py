"""The longest gap in writes, and how many fail or hang, when one of three members fails.

The clients are those of the availability drill. The SDK is connected to the failing member, and
etcd's client takes turns among all members, including that one.
"""

from __future__ import annotations

import asyncio
import math
import os
import signal
import sys
import time
from contextlib import AsyncExitStack, suppress
from functools import partial
from unittest.mock import patch

from coordinator_sdk._connection import standby
from tests.bench.key_exchange import grpc_hello, python_hello
from tests.bench.measure import Figures
from tests.bench.meter import METER
from tests.bench.peers.clients.running import run
from tests.bench.peers.zones import post
from tests.drill.availability.etcd_holder import EtcdHolder
from tests.drill.availability.probes import Holder, Probe, longest_gap
from tests.drill.availability.sdk_holder import SdkHolder

CA = os.environ.get("COORDINATOR_CACERT", "")
INTERVAL_SECONDS = 0.025
WRITES = 20
"""How many must succeed before a failure, and after it."""
WINDOW_SECONDS = 5.0
"""The writes that start within this time after a failure are counted."""
HANGING_SECONDS = 0.5
"""A write that takes longer counts as hanging, even if it succeeds later."""


class TimedWrites:
    """Records how long each of a client's writes took to succeed."""

    def __init__(self, client: Holder) -> None:
        self._client = client
        self._seconds_by_start: dict[float, float] = {}

    async def write(self) -> None:
        """Write once. The duration stays infinite unless the write succeeds."""
        began = time.monotonic()
        self._seconds_by_start[began] = math.inf
        await self._client.write()
        self._seconds_by_start[began] = time.monotonic() - began

    def failed_percent(self, start: float) -> float:
        """Return the share of writes that failed or hung, in the window that begins at `start`."""
        durations = [
            seconds
            for began, seconds in self._seconds_by_start.items()
            if start <= began < start + WINDOW_SECONDS
        ]
        return 100 * sum(seconds > HANGING_SECONDS for seconds in durations) / len(durations)


async def roles() -> list[int]:
    """Return the members' ports, the leader's first, once all of them serve and agree on it."""
    while True:
        with suppress(OSError):
            for port in METER.servers:
                post(port, "kv/range", {"key": "aw=="}, ca=CA)
            states = {port: post(port, "maintenance/status", {}, ca=CA) for port in METER.servers}
            ports = {state["header"]["member_id"]: port for port, state in states.items()}
            leaders = {state.get("leader") for state in states.values()}
            if len(leaders) == 1 and (leader := ports.get(leaders.pop())):
                return [leader, *(port for port in states if port != leader)]
        await asyncio.sleep(INTERVAL_SECONDS)


async def connect(system: str, ports: list[int], *, with_standby: bool) -> Holder:
    """Connect a client that uses the first member."""
    if system == "etcd":
        peer = EtcdHolder("key", ports, CA)
        await peer.connect()
        return peer
    ours = SdkHolder("key", ports, CA, spread="none")
    # A client normally runs for many seconds before it opens its standby.
    delay = (0, 0) if with_standby else standby.FIRST_SECONDS
    with patch.object(standby, "FIRST_SECONDS", delay):
        await ours.connect()
        while with_standby and not ours.has_standby:  # noqa: ASYNC110
            await asyncio.sleep(INTERVAL_SECONDS)
    assert str(ours.client.endpoint).endswith(f":{ports[0]}"), "the client chose another member"
    return ours


async def written(probes: list[Probe]) -> None:
    """Wait until each client has completed further writes."""
    for probe, before in [(probe, len(probe.successes)) for probe in probes]:
        while len(probe.successes) < before + WRITES:  # noqa: ASYNC110
            await asyncio.sleep(INTERVAL_SECONDS)


async def disrupt(
    system: str, ports: list[int], failure: signal.Signals, **standbys: bool
) -> Figures:
    """Signal the first member, and return each named client's figures. A frozen member resumes."""
    async with AsyncExitStack() as stack:
        probes = []
        timed = {}
        for name, with_standby in standbys.items():
            client = await connect(system, ports, with_standby=with_standby)
            stack.push_async_callback(client.close)
            timed[name] = TimedWrites(client)
            probes.append(Probe(timed[name].write, client.errors))
        writing = await stack.enter_async_context(asyncio.TaskGroup())
        for probe in probes:
            stack.callback(writing.create_task(probe.run(INTERVAL_SECONDS)).cancel)
        await written(probes)
        start = time.monotonic()
        os.kill(METER.servers[ports[0]], failure)
        stack.callback(os.kill, METER.servers[ports[0]], signal.SIGCONT)
        await written(probes)
        gaps = {
            f"{name}_ms": 1000 * longest_gap(probe.successes, start, time.monotonic())[0]
            for name, probe in zip(standbys, probes, strict=True)
        }
        # The member stays frozen until the last write of the window has had its time.
        await asyncio.sleep(start + WINDOW_SECONDS + HANGING_SECONDS - time.monotonic())
        return gaps | {
            f"{name}_failed_percent": writes.failed_percent(start) for name, writes in timed.items()
        }


async def failover(system: str, port: int, seconds: float) -> Figures:
    """Freeze a follower, freeze the leader, and kill the next. CPU is that of earlier writes."""
    ports = await roles()
    client = await connect(system, ports, with_standby=False)
    METER.start()
    for _ in range(WRITES):
        await client.write()
    METER.stop(WRITES)
    await client.close()
    return {
        **await disrupt(system, ports[::-1], signal.SIGSTOP, follower=True),
        **await disrupt(system, await roles(), signal.SIGSTOP, frozen=True, new_client=False),
        **await disrupt(system, await roles(), signal.SIGKILL, killed=True),
    }


MEASURED = {f"failover/{system}": partial(failover, system) for system in ("ours", "etcd")}

if __name__ == "__main__":
    run(MEASURED, sys.argv[1:], grpc_hello() if sys.argv[1].endswith("etcd") else python_hello())
