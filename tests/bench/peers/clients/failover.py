"""The longest gap between a client's acknowledged writes when one of three members fails.

The clients are those of the availability drill. The SDK is connected to the failing member, and
etcd's client takes turns among all members, including that one.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import time
from contextlib import AsyncExitStack, suppress
from functools import partial
from unittest.mock import patch

from coordinator_sdk._connection import standby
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


async def gaps_ms(
    system: str, ports: list[int], failure: signal.Signals, **standbys: bool
) -> Figures:
    """Signal the first member, and return the gap of each named client. A frozen member resumes."""
    async with AsyncExitStack() as stack:
        probes = []
        for with_standby in standbys.values():
            client = await connect(system, ports, with_standby=with_standby)
            stack.push_async_callback(client.close)
            probes.append(Probe(client.write, client.errors))
        writing = await stack.enter_async_context(asyncio.TaskGroup())
        for probe in probes:
            stack.callback(writing.create_task(probe.run(INTERVAL_SECONDS)).cancel)
        await written(probes)
        start = time.monotonic()
        os.kill(METER.servers[ports[0]], failure)
        stack.callback(os.kill, METER.servers[ports[0]], signal.SIGCONT)
        await written(probes)
        return {
            name: 1000 * longest_gap(probe.successes, start, time.monotonic())[0]
            for name, probe in zip(standbys, probes, strict=True)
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
        **await gaps_ms(system, ports[::-1], signal.SIGSTOP, follower_ms=True),
        **await gaps_ms(system, await roles(), signal.SIGSTOP, frozen_ms=True, new_client_ms=False),
        **await gaps_ms(system, await roles(), signal.SIGKILL, killed_ms=True),
    }


MEASURED = {f"failover/{system}": partial(failover, system) for system in ("ours", "etcd")}

if __name__ == "__main__":
    run(MEASURED, sys.argv[1:])
