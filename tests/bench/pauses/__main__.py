"""``python -m tests.bench.pauses [--check] [groups...]``: measure the pauses at the limits.

Each group of loads runs on a new member. A run at full size replaces the rows of its groups in
tests/bench/RESULTS.md. tests/bench/README.md explains the method.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import uvloop

from coordinator_sdk import Client
from coordinator_sdk.protocol.auth import AuthInit
from tests.bench.measure import machine_facts
from tests.bench.pauses import (
    access_loads,
    full_quota,
    grant_loads,
    key_loads,
    leadership,
    table,
    topic_loads,
)
from tests.bench.pauses.bystander import PASSWORD, Pause, bystander, root_client
from tests.bench.pauses.driver import Driver, Loads
from tests.bench.server import Server, serving

GROUPS: dict[str, Callable[[Driver], Loads]] = {
    "services": grant_loads.services,
    "locks": grant_loads.locks,
    "elections": grant_loads.elections,
    "topics": topic_loads.topics,
    "consumers": topic_loads.consumers,
    "signals": topic_loads.signals,
    "semaphores": grant_loads.semaphores,
    "groups": grant_loads.groups,
    "tasks": grant_loads.tasks,
    "requests": key_loads.requests,
    "keys": key_loads.keys,
    "leases": key_loads.leases,
    "sessions": grant_loads.sessions,
    "users": access_loads.users,
}
NAMES = (*GROUPS, "quota", "leadership")
"""All groups. Of the last two, one needs three members, and the other none."""
FACTOR_MAX = 2
"""With ``--check``, a pause above the goal may be this many times as long as the table states."""


async def _run(server: Server, group: str, part: int) -> dict[str, Pause]:
    async with Client(server.url) as client:
        await client._connection.call(AuthInit(PASSWORD))
    pauses = {}
    async with root_client(server.url) as client, bystander(server.url, server.pid) as pause:
        async for title, work in GROUPS[group](Driver(client, server.url, part)):
            await pause()  # Discard the pauses of the preparation.
            await work
            pauses[title] = await pause()
            print(table.row(title, pauses[title]), flush=True)
    return pauses


def measure(group: str, part: int) -> table.Outcome:
    """Run one group of loads."""
    with tempfile.TemporaryDirectory() as scratch:
        facts = machine_facts(Path(scratch))
        taken = f"{datetime.now(UTC):%Y-%m-%d} with {facts['cpu']}, {facts['python']}"
        if group == "quota":
            return table.Outcome(taken, full_quota.measure(Path(scratch), part))
        if group not in GROUPS:
            return table.Outcome(taken, leadership.measure(part))
        with serving(Path(scratch) / "member") as server:
            return table.Outcome(taken, uvloop.run(_run(server, group, part)))


def understated(measured: table.Outcome, stated: table.Outcome | None) -> list[str]:
    """Return the loads whose pauses exceed the goal, and far exceed what the table states."""
    stated_pauses = {} if stated is None else stated.pauses
    titles = []
    for title, pause in measured.pauses.items():
        former = stated_pauses.get(title, Pause(0, 0))
        pairs = (pause.write_ms, former.write_ms), (pause.renewal_ms, former.renewal_ms)
        if any(new > max(table.GOAL_MS, FACTOR_MAX * old) for new, old in pairs):
            titles.append(title)
    return titles


def main(argv: list[str]) -> int:
    """Measure the groups, and either record or check their results."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.pauses", description=__doc__)
    parser.add_argument("groups", nargs="*", choices=[*NAMES, []], metavar="GROUP")
    parser.add_argument("--check", action="store_true", help="exit 1 if a pause is understated")
    parser.add_argument("--part", type=int, default=1, help="divide large sizes by this")
    arguments = parser.parse_args(argv)
    found: list[str] = []
    for group in arguments.groups or NAMES:
        outcome = measure(group, arguments.part)
        outcomes = table.stored()
        if arguments.check:
            found += understated(outcome, outcomes.get(group))
        elif arguments.part == 1:
            outcomes[group] = outcome
            table.store({name: outcomes[name] for name in NAMES if name in outcomes})
    for title in found:
        print(f"LONGER THAN STATED: {title}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
