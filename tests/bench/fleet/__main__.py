"""``python -m tests.bench.fleet [PART...] [--check]``: measure fleets of thousands of clients.

Each part writes bench-results/fleet-PART.json. At full size, `consul` also writes its table in
tests/bench/peers/README.md. `scale` and `failure` write their figures in docs/operating/sizing.md
and tests/bench/RESULTS.md if they run together.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from tests.bench.fleet.comparisons import against_consul
from tests.bench.fleet.failure import killed_leader
from tests.bench.fleet.pages import parts_of
from tests.bench.fleet.scale import scale
from tests.bench.key_exchange import group_within_python, name_of
from tests.bench.measure import machine_facts
from tests.bench.peers.servers import consul_program
from tests.bench.report import ROOT, replaced
from tests.support import production

RESULTS = ROOT / "bench-results"
PARTS = ("scale", "consul", "failure")
CLIENTS, INSTANCES = 10_000, 172_000
WATCHERS, REGISTRATIONS = 1000, 20_000
DELIVERY_MS_MAX = 1000
TIMES_CONSULS_RATE_MIN = 3
SHARE_OF_CONSULS_TIME_MAX = 0.5


def missed_goals(part: str, result: dict[str, Any]) -> list[str]:
    """Return the goals that the result of a part has missed."""
    ours, peer = result.get("ours", {}), result.get("peer", {})
    if part == "scale":
        goals = {
            "a change reaches all watchers in a second": result["median_ms"] < DELIVERY_MS_MAX,
            "no session is lost": not result["sessions_lost"],
        }
    elif part == "consul":
        times = ours["registrations_per_s"] / peer["registrations_per_s"]
        share = ours["median_ms"] / peer["median_ms"]
        goals = {
            "three times Consul's registrations": times >= TIMES_CONSULS_RATE_MIN,
            "half of Consul's time to the last watcher": share <= SHARE_OF_CONSULS_TIME_MAX,
        }
    else:
        goals = {"no session is lost": not (ours["lost"] or ours["lost_before"])}
    return [f"{part}: {goal}" for goal, is_met in goals.items() if not is_met]


async def measure(part: str, scratch: Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Run one part."""
    by, folder = arguments.divide, arguments.peers
    if part == "scale":
        return await scale(scratch, arguments.clients // by, INSTANCES // by)
    if part == "consul":
        return await against_consul(
            scratch, consul_program(folder), WATCHERS // by, REGISTRATIONS // by
        )
    return await killed_leader(scratch, arguments.clients // by)


def main(argv: list[str]) -> int:
    """Measure, print, and rewrite the pages."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.fleet", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {PARTS}; all by default")
    parser.add_argument("--check", action="store_true", help="exit 1 if a goal is missed")
    parser.add_argument("--clients", type=int, default=CLIENTS, help="for scale and failure")
    parser.add_argument("--divide", type=int, default=1, help="divide all sizes, for a trial")
    parser.add_argument("--peers", type=Path, default=ROOT / ".data" / "bench-peers")
    arguments = parser.parse_args(argv)
    parts = arguments.parts or PARTS
    if unknown := set(parts) - set(PARTS):
        parser.error(f"there is no part {min(unknown)}")
    if "consul" in parts and consul_program(arguments.peers).missing:
        parser.error(f"consul is missing: run `sh tools/bench_peers.sh {arguments.peers}`")
    RESULTS.mkdir(exist_ok=True)
    missed = []
    key_exchange = name_of(group_within_python(production.server_context()))
    for part in parts:
        began = time.time()
        with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
            result = {
                "taken_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(began)),
                "machine": machine_facts(Path(scratch)) | {"key_exchange": key_exchange},
                **asyncio.run(measure(part, Path(scratch), arguments)),
                "seconds": round(time.time() - began, 1),
            }
        (RESULTS / f"fleet-{part}.json").write_text(json.dumps(result, indent=2) + "\n")
        for page, text in parts_of(part, result):
            print(text, flush=True)
            if arguments.divide == 1 and (part == "consul" or {"scale", "failure"} <= set(parts)):
                page.write_text(replaced(page.read_text(), text))
        missed += missed_goals(part, result)
    for goal in missed:
        print(f"MISSED: {goal}")
    return 1 if missed and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
