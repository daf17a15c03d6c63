"""Run many seeds of the random test of applications; a single seed also prints its trace."""

from __future__ import annotations

import argparse
import sys
from collections import Counter

from tests.sdk.connection.applications.run import Violation, run_seed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=2000, help="how many seeds to run")
    parser.add_argument("--from", type=int, default=0, dest="first", help="the first seed")
    options = parser.parse_args()
    counts: Counter[str] = Counter()
    failures = 0
    for seed in range(options.first, options.first + options.seeds):
        try:
            counts += run_seed(seed)
        except Violation as violation:
            failures += 1
            trace = violation.__notes__ if options.seeds == 1 else []
            print(*trace, violation, sep="\n", flush=True)  # noqa: T201
    print(", ".join(f"{name} {count}" for name, count in sorted(counts.items())))  # noqa: T201
    print(f"{options.seeds - failures} of {options.seeds} seeds passed")  # noqa: T201
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
