"""The long form: runs seeds until the time is up, and prints what they covered."""

import argparse
import asyncio
import faulthandler
import sys
import tempfile
import time
import traceback
from pathlib import Path

from tests.property.requests.trial import Coverage, Trial, Violation

STEPS = 1500
SEED_SECONDS_MAX = 600


def main() -> int:
    """Return 1 if any seed has found a violation."""
    parser = argparse.ArgumentParser(prog="make fuzz-requests", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=int(time.time()), help="the first seed")
    arguments = parser.parse_args()
    coverage, seed, violations = Coverage(), arguments.seed, 0
    deadline = time.monotonic() + arguments.seconds
    while seed == arguments.seed or time.monotonic() < deadline:
        # The member shares this thread, so an endless loop in it would also stop every timeout.
        print(f"seed {seed}", flush=True)
        faulthandler.dump_traceback_later(SEED_SECONDS_MAX, exit=True)
        with tempfile.TemporaryDirectory() as folder:
            try:
                asyncio.run(Trial(seed, Path(folder), coverage).run(STEPS))
            except Violation:
                violations += 1
                traceback.print_exc(limit=-4)
        seed += 1
    print(
        f"seeds {arguments.seed} to {seed - 1}: {coverage.sent.total():,} requests of "
        f"{len(coverage.sent)} of {len(coverage.operations)} operations, "
        f"{coverage.restarts} restarts, {violations} violations"
    )
    if refused := sorted(coverage.operations - coverage.succeeded.keys()):
        print(f"never succeeded: {', '.join(refused)}")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
