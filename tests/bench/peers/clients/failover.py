"""The longest gap between acknowledged writes when the leader of three members fails.

Every system gets the same client: it writes to a follower through etcd's JSON gateway, and tries
again after an error or a short timeout.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from contextlib import suppress
from itertools import pairwise

from tests.bench.measure import Figures
from tests.bench.meter import METER
from tests.bench.peers.clients.plain_http import ask, status
from tests.bench.peers.clients.running import run

ATTEMPT_SECONDS = 0.05
RETRY_SECONDS = 0.005
WRITES = 50
"""Before the failure, and after it."""
SECONDS_MAX = 20


def write(port: int) -> float:
    """Write a key, and return when that was acknowledged."""
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        with suppress(OSError):
            ask(port, "POST", "/v3/kv/put", {"key": "aw==", "value": "dg=="}, ATTEMPT_SECONDS)
            return time.monotonic()
        time.sleep(RETRY_SECONDS)
    raise TimeoutError("no write was acknowledged")


def roles() -> tuple[int, int]:
    """Return the ports of the leader and of a follower, once all members agree and serve."""
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        for port in METER.servers:
            write(port)
        states = {port: status(port) for port in METER.servers}
        ports = {state["header"]["member_id"]: port for port, state in states.items()}
        leaders = {state.get("leader") for state in states.values()}
        if len(leaders) == 1 and (leader := ports.get(leaders.pop())):
            return leader, next(port for port in states if port != leader)
    raise TimeoutError("the members agree on no leader")


def longest_gap_ms(failure: signal.Signals) -> float:
    """Send the leader a signal between two writes; a stopped leader is resumed afterwards."""
    leader, follower = roles()
    moments = [write(follower) for _ in range(WRITES)][-1:]
    os.kill(METER.servers[leader], failure)
    try:
        moments += [write(follower) for _ in range(WRITES)]
    finally:
        os.kill(METER.servers[leader], signal.SIGCONT)
    return 1000 * max(later - sooner for sooner, later in pairwise(moments))


async def failover(port: int, seconds: float) -> Figures:
    """Freeze the leader, resume it, and kill the next one. CPU is that of undisturbed writes."""
    _, follower = roles()
    METER.start()
    METER.stop(len([write(follower) for _ in range(WRITES)]))
    return {
        "frozen_ms": longest_gap_ms(signal.SIGSTOP),
        "killed_ms": longest_gap_ms(signal.SIGKILL),
    }


MEASURED = {"failover/ours": failover, "failover/etcd": failover}

if __name__ == "__main__":
    run(MEASURED, sys.argv[1:])
