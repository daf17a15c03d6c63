"""The command line: ``python -m tests.raft.checker --help``."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Sequence

from tests.raft.checker.adapter import Start
from tests.raft.checker.bounds import LARGE, SMALL
from tests.raft.checker.exhaustive import Search
from tests.raft.checker.member import Event
from tests.raft.checker.model import Violation
from tests.raft.checker.random_runs import RandomRun
from tests.raft.checker.released import ReleasedCore

CORES: dict[str, tuple[Start, ...]] = {"released": (ReleasedCore,)}
SIZES = {"small": SMALL, "large": LARGE}


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.raft.checker")
    add = parser.add_argument
    add("--cores", choices=CORES, default=next(iter(CORES)), help="the cores of the members")
    add("--seeds", type=int, default=0, metavar="N", help="the number of random runs")
    add("--first-seed", type=int, default=0, metavar="SEED")
    add("--exhaustive", choices=SIZES, help="the size of the exhaustive searches")
    add("--only", choices=SMALL, help="run only this exhaustive search")
    add("--trace", action="store_true", help="print the events that lead to a violation")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the searches, and return 1 if any of them found a violation."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if not options.seeds and not options.exhaustive:
        parser.error("give --seeds, --exhaustive or both")
    starts = CORES[options.cores]
    violations = []

    def report(violation: Violation, trace: list[Event], selection: str) -> None:
        violations.append(violation)
        if options.trace:
            print(*trace, sep="\n")
        print(f"VIOLATION of {violation}")
        print(f"  replay: {parser.prog} --cores {options.cores} {selection} --trace", flush=True)

    counts: Counter[str] = Counter()
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        run = RandomRun(seed, starts)
        try:
            counts.update(run.run())
        except Violation as violation:
            report(violation, run.group.trace, f"--seeds 1 --first-seed {seed}")
    if options.seeds:
        totals = ", ".join(f"{count:,} {name}" for name, count in counts.items())
        print(f"{options.seeds - len(violations):,} of {options.seeds:,} seeds passed: {totals}")
    for name, bounds in SIZES.get(options.exhaustive, {}).items():
        if options.only in (None, name):
            search = Search(bounds, starts)
            try:
                print(f"{name}: {search.run():,} states", flush=True)
            except Violation as violation:
                report(violation, search.trace, f"--exhaustive {options.exhaustive} --only {name}")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
