"""``python -m tests.drill NAME [--check]``: run one timed scenario, and write what came of it.

The result goes to drill-results/NAME.json. With --check the exit status is 1 if the scenario
did not pass.
"""

from __future__ import annotations

import argparse
import asyncio
import inspect
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from tests.bench.measure import disk_sync, machine_facts
from tests.drill.alone import alone
from tests.drill.availability.firewall import FirewalledLoop
from tests.drill.availability.page import write_page as write_availability_page
from tests.drill.availability.results import FAULTS, SYSTEMS
from tests.drill.availability.scenario import availability
from tests.drill.backlog import backlog
from tests.drill.catchup import catchup
from tests.drill.consumers import consumers
from tests.drill.dashboard import dashboard
from tests.drill.database_failovers import database_failovers
from tests.drill.deploys import deploys
from tests.drill.etcd_engine import etcd_engine
from tests.drill.etcd_log import etcd_log
from tests.drill.failover import failover
from tests.drill.fleet.overload import overload
from tests.drill.fleet.scenario import SCENARIOS, fleet
from tests.drill.fuzz.scenario import fuzz
from tests.drill.languages import languages
from tests.drill.partition import partition
from tests.drill.pauses import pauses
from tests.drill.postgres_engine import postgres_engine
from tests.drill.powercut import powercut
from tests.drill.production.page import ENGINES
from tests.drill.production.page import write_page as write_soak_page
from tests.drill.production.scenario import production
from tests.drill.tickets import tickets
from tests.drill.toolbox import toolbox
from tests.drill.visitors.scenario import visitors
from tests.drill.workers import workers
from tests.support import slow_disk

RESULTS = Path(__file__).resolve().parents[2] / "drill-results"

DRILLS: dict[str, Callable[..., Coroutine[Any, Any, dict[str, Any]]]] = {
    "alone": alone,
    "availability": availability,
    "backlog": backlog,
    "catchup": catchup,
    "consumers": consumers,
    "dashboard": dashboard,
    "database-failovers": database_failovers,
    "deploys": deploys,
    "etcd-engine": etcd_engine,
    "etcd-log": etcd_log,
    "failover": failover,
    "fleet": fleet,
    "fuzz": fuzz,
    "languages": languages,
    "overload": overload,
    "partition": partition,
    "pauses": pauses,
    "postgres-engine": postgres_engine,
    "powercut": powercut,
    "production": production,
    "tickets": tickets,
    "toolbox": toolbox,
    "visitors": visitors,
    "workers": workers,
}
PAGE_WRITERS = {"availability": write_availability_page, "production": write_soak_page}


def main(argv: list[str]) -> int:
    """Run a drill."""
    parser = argparse.ArgumentParser(prog="python -m tests.drill", description=__doc__)
    parser.add_argument("name", choices=sorted(DRILLS))
    parser.add_argument("--check", action="store_true", help="exit 1 if it did not pass")
    parser.add_argument("--seconds", type=float, help="trouble for so long instead")
    parser.add_argument("--seed", type=int, help="choose other faults")
    of_fleet = parser.add_argument_group("fleet")
    of_fleet.add_argument("--clients", type=int, help="the size of the fleet")
    of_fleet.add_argument("--scenarios", nargs="+", choices=SCENARIOS, help="run only these")
    flag: dict[str, Any] = {"action": "store_true", "default": None}
    of_fleet.add_argument("--light", **flag, help="use 10,000 clients without streams")
    of_fleet.add_argument("--baseline", **flag, help="compare the idle CPU use with 0.6.0")
    of_overload = parser.add_argument_group("overload")
    of_overload.add_argument("--costly-handshakes", **flag, help="use a slow key exchange")
    of_availability = parser.add_argument_group("availability")
    of_availability.add_argument("--round-trips", nargs="+", type=int, help="in milliseconds")
    of_availability.add_argument("--faults", nargs="+", choices=FAULTS, help="run only these")
    of_availability.add_argument("--systems", nargs="+", choices=SYSTEMS, help="run only these")
    of_production = parser.add_argument_group("production")
    of_production.add_argument("--engine", choices=ENGINES, help="only soak, unless it is raft")
    of_production.add_argument("--commit", help="only soak, with the server of this commit")
    parser.add_argument("--page", **flag, help="write the result to the manual")
    arguments = parser.parse_args(argv)
    drill = DRILLS[arguments.name]
    chosen = {key: value for key, value in vars(arguments).items() if key not in ("name", "check")}
    options = {name: value for name, value in chosen.items() if value is not None}
    loop_factory = FirewalledLoop if drill is availability else None
    if arguments.name in PAGE_WRITERS:
        options.pop("page", None)
    if unknown := options.keys() - inspect.signature(drill).parameters.keys():
        parser.error(f"{arguments.name} takes no --{min(unknown)}")
    RESULTS.mkdir(exist_ok=True)
    began = time.time()
    with (
        tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch,
        asyncio.Runner(loop_factory=loop_factory) as runner,
    ):
        directory = Path(scratch)
        report = {
            "drill": arguments.name,
            "taken_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(began)),
            "machine": machine_facts(directory),
            "disk": disk_sync(directory),
            **runner.run(drill(directory, **options)),
            "seconds": round(time.time() - began, 1),
        }
    variant = "light" if arguments.light else arguments.costly_handshakes and "costly"
    parts = (arguments.name, variant, arguments.engine, arguments.commit)
    path = RESULTS / f"{'-'.join(filter(None, parts))}.json"
    path.write_text(json.dumps(report, indent=2) + "\n")
    print(json.dumps(report, indent=2))
    print(f"written to {path}")
    if arguments.page:
        PAGE_WRITERS[arguments.name](report)
    return 1 if arguments.check and not report["passed"] else 0


if __name__ == "__main__":
    slow_disk.use_everywhere()
    os.environ.update(slow_disk.with_site({}))  # For servers that a drill starts by other means.
    sys.exit(main(sys.argv[1:]))
