"""Clients that stand for separate programs do not pace each other."""

import asyncio
import contextlib

import pytest

from coordinator_sdk._connection.connect_timeouts import ATTEMPT_SECONDS_MAX
from coordinator_sdk._connection.tls import ATTEMPTS_AT_ONCE
from tests.bench.subscribers import clients as subscribers
from tests.drill.fleet.commands import client_processes
from tests.support.listeners import listening
from tests.support.production import certificate


@pytest.mark.slow
@pytest.mark.process
async def test_the_clients_of_a_fleet_share_no_handshake_limit():
    """A server that answers nothing gets more handshakes than the SDK allows one process."""
    size = 4 * ATTEMPTS_AT_ONCE
    accepted = asyncio.Semaphore(0)

    async def stay_silent(reader, writer):
        accepted.release()
        await reader.read()

    async with contextlib.AsyncExitStack() as stack:
        port = await stack.enter_async_context(listening(stay_silent))
        settings = {"system": "ours", "ports": [port], "ca": certificate("ca")}
        processes = client_processes(subscribers.__name__, size, settings)
        fleet = await stack.enter_async_context(processes)
        assert size > len(fleet.processes) * ATTEMPTS_AT_ONCE
        await fleet.ask("plan", patterns=[[]] * size, tokens=["token"] * size)
        # Any later, a shared limit would admit more, because the first handshakes time out.
        async with asyncio.timeout(ATTEMPT_SECONDS_MAX - 1):
            stack.callback(asyncio.create_task(fleet.join(size)).cancel)
            for _ in range(size):
                await accepted.acquire()
