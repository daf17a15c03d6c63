"""``python -m tests.bench.sizing [--check]``: what size a cluster needs, into docs/howto/sizing.md.

Measures what a client, a watch, a write and so on cost a member, works out from that how many
members a fleet needs, and compares the model with a small fleet that really lives on one member.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.bench.measure import Idleness, machine_facts
from tests.bench.report import ROOT, number, replaced
from tests.bench.sizing.measure import CHECKED, TTL, check, costs
from tests.bench.sizing.model import (
    BUSY_MAX,
    MEMORY_MB_MAX,
    Costs,
    Fleet,
    Load,
    Write,
    plan_for,
)

PAGE = ROOT / "docs" / "howto" / "sizing.md"
BEGIN = "<!-- sizing: written by `python -m tests.bench.sizing` -->"
END = "<!-- end of sizing -->"
FLEETS = [
    Fleet(1_000, 100, 10_000, 1, 100),
    Fleet(10_000, 1_000, 100_000, 10, 1_000),
    Fleet(100_000, 10_000, 1_000_000, 100, 1_000),
    Fleet(100_000, 100_000, 1_000_000, 100, 10_000),
]
"""What the page has a cluster for."""
FACTOR_MAX = 2.0
"""How far the model may be off."""


def cost_table(costs: Costs) -> list[str]:
    """Give what one of each costs."""

    def write(name: str, cost: Write, who: str) -> str:
        spent = f"{number(cost.alone_us)} µs; {number(cost.together_us)} µs batched"
        return f"| {name} | {spent} | | {who} |"

    client = f"{number(costs.client_us)} µs/s | {number(costs.client_kb)} kB"
    return [
        "| Item | CPU | Memory | Cost applies to |",
        "| --- | --- | --- | --- |",
        f"| Idle member | | {costs.base_mb:.0f} MB | That member |",
        f"| Client with a session (TTL {TTL:g} s) | {client} | The client's member |",
        f"| Session renewals | {number(costs.renew_us)} µs/s | | The leader |",
        f"| Service instance | | {number(costs.instance_kb)} kB | Every member |",
        f"| Service watch | | {number(costs.watch_kb)} kB | The client's member |",
        f"| Instance change | {number(costs.change_us)} µs | | Every member |",
        f"| Notification, per watcher | {number(costs.notify_us)} µs | | The client's member |",
        write("Write", costs.put, "The leader"),
        write("Replication, per follower", costs.confirm, "The leader"),
        write("Replicated write", costs.follow, "Every follower"),
    ]


def fleet_table(costs: Costs) -> list[str]:
    """Give the cluster that each fleet needs."""
    lines = [
        (
            "| Processes | Services | Watches | Changes/s | Writes/s | Clusters × members "
            "| CPU (one core) | Memory |"
        ),
        "| --- | --- | --- | --- | --- | --- | --- | --- |",
    ]
    for fleet in FLEETS:
        plan = plan_for(costs, fleet)
        load = plan.load
        lines.append(
            f"| {fleet.processes:,} | {fleet.services:,} | {fleet.watches:,} "
            f"| {fleet.changes:,g} | {fleet.puts:,g} | {plan.groups} × {plan.members} "
            f"| leader {load.leader:.0%}, others {load.other:.0%} | {load.memory_mb:,.0f} MB |"
        )
    return lines


def complaints(expected: Load, measured: Load) -> list[str]:
    """Say where the model is too far off."""
    return [
        f"{what}: the model says {mine:.3g}, measured were {real:.3g}"
        for what, mine, real in (
            ("part of a core", expected.leader, measured.leader),
            ("MB", expected.memory_mb, measured.memory_mb),
        )
        if not 1 / FACTOR_MAX <= mine / real <= FACTOR_MAX
    ]


def page_part(costs: Costs, expected: Load, measured: Load, facts: str) -> str:
    """Give the part of the page that a measurement writes."""
    checked = CHECKED
    compared = (
        f"For one member with {checked.processes:,} clients, {checked.watches:,} watches, "
        f"{checked.changes:g} changes/s and {checked.puts:g} writes/s, the model predicts "
        f"{expected.leader:.0%} of a core and {expected.memory_mb:.0f} MB. "
        f"The measured usage was {measured.leader:.0%} and {measured.memory_mb:.0f} MB."
    )
    room = (
        f"In these configurations, each member uses less than {BUSY_MAX:.0%} of one core and "
        f"less than {MEMORY_MB_MAX / 1000:g} GB of memory, "
        "which leaves headroom for bursts and failover. "
        "The estimates are calculated from the following costs:"
    )
    parts = [BEGIN, "", *fleet_table(costs), "", room, "", *cost_table(costs), "", facts]
    return "\n".join([*parts, "", compared, "", END])


def main(argv: list[str]) -> int:
    """Measure, print, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.sizing", description=__doc__)
    parser.add_argument("--check", action="store_true", help="exit 1 if the model is far off")
    parser.add_argument(
        "--part", type=int, default=1, help="divide all numbers by this, for a look"
    )
    arguments = parser.parse_args(argv)
    results = ROOT / "bench-results"
    results.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=results, prefix="run-") as folder:
        scratch, idleness = Path(folder), Idleness()
        machine = machine_facts(scratch)
        each = costs(scratch, arguments.part)
        expected, measured = check(scratch, each, arguments.part)
    others = idleness.others_percent(0.0)
    facts = (
        f"The costs were measured on {machine['cores']} cores of an {machine['cpu']} processor, "
        f"with {machine['system']} and {machine['python']}."
    )
    part = page_part(each, expected, measured, facts)
    print(part)
    print(f"servers and others took {others:.0f} % of one core")
    if arguments.part == 1:
        PAGE.write_text(replaced(PAGE.read_text(), part))
        print(f"{PAGE} has these figures")
    found = complaints(expected, measured)
    for line in found:
        print(f"FAR OFF: {line}")
    return 1 if found and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
