"""Promises about programs that leave a `with` block, are interrupted or exit."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.testing import ClusterProcess
from tests.sdk.interrupting import interrupt_everywhere
from tests.support.processes import START_SECONDS
from tests.support.waiting import block_until

pytestmark = [
    pytest.mark.production,
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(180),
]

TTL = 3600
"""Longer than any test, so that expiry releases nothing."""
OPENINGS: dict[str, Callable[[Any], Any]] = {
    "lock": lambda client: client.locks.lock("l", ttl=TTL),
    "permit": lambda client: client.locks.semaphore("s", limit=1, ttl=TTL),
    "leadership": lambda client: client.elections.lead("e", ttl=TTL),
    "registration": lambda client: client.services.register("web", ttl=TTL),
}
EXITS = f"""
import sys
from coordinator_sdk.sync import Client

client = Client(sys.argv[1])
lock = client.locks.lock("l", ttl={TTL}).acquire()
registration = client.services.register("web", ttl={TTL}).__enter__()
print("holding", flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterProcess]:
    """Three members."""
    cluster = ClusterProcess(tmp_path_factory.mktemp("cluster"))
    try:
        cluster.start(START_SECONDS)
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture
def observer(processes: ClusterProcess) -> Iterator[sync.Client]:
    """A client of a member that the programs do not use."""
    with sync.Client(processes.urls[1]) as client:
        yield client


def held(observer: sync.Client) -> int:
    """Count what programs hold."""
    return (
        sum(len(lock.holders) for lock in observer.locks.list())
        + len(observer.semaphores.get("s").holders)
        + sum(election.leader is not None for election in observer.elections.list())
        + len(observer.services.discover("web", statuses=["*"]))
    )


@pytest.mark.guarantee("bounded-release")
async def test_leaving_a_body_does_not_wait_for_the_cluster(
    processes: ClusterProcess, observer: sync.Client
) -> None:
    """A `with` block ends while no member answers, and what it held is released once they do."""
    entered, paused = asyncio.Barrier(len(OPENINGS) + 1), asyncio.Event()
    async with Client(processes.urls[0], timeout=TTL) as client:

        async def hold(opening: Callable[[Any], Any]) -> None:
            async with opening(client):
                await entered.wait()
                await paused.wait()

        holding = asyncio.gather(*map(hold, OPENINGS.values()))
        await entered.wait()
        assert await asyncio.to_thread(held, observer) == len(OPENINGS)
        try:
            for member in processes.members:
                member.pause()
            paused.set()
            await holding
        finally:
            for member in processes.members:
                member.resume()
        await asyncio.to_thread(block_until, "the release", lambda: not held(observer))


# An interruption may come between creating something and using it.
@pytest.mark.filterwarnings("ignore:.* was never (asked for|opened):RuntimeWarning")
@pytest.mark.parametrize("kind", OPENINGS)
@pytest.mark.guarantee("release-on-exit")
def test_an_interrupted_program_leaves_nothing_held(
    processes: ClusterProcess, observer: sync.Client, kind: str
) -> None:
    """Wherever a signal hits a `with` of the sync client, what it acquired is released."""
    with sync.Client(processes.urls[0]) as client:
        with OPENINGS[kind](client):
            assert held(observer) == 1

        def work() -> None:
            with OPENINGS[kind](client):
                pass

        def check() -> None:
            client.cluster.ping()
            block_until("the release", lambda: not held(observer))

        assert interrupt_everywhere(work, check) > 20


@pytest.mark.guarantee("release-on-exit")
def test_a_program_that_exits_leaves_nothing_held(
    processes: ClusterProcess, observer: sync.Client
) -> None:
    """What a program still holds when it exits is released, although it closed no client."""
    command = [sys.executable, "-c", EXITS, processes.urls[0]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        assert program.stdout is not None
        assert program.stdout.readline() == b"holding\n"
        assert held(observer) == 2
    assert program.returncode == 0
    block_until("the release", lambda: not held(observer))
