"""``python -m tests.simulation``: run the simulator.

    --seed N             run one seed, and print its report
    --seeds N --from M   run many seeds, and fail if they cover too few events
    --jobs N             use N processes
    --resume FILE        record completed seeds, and skip those recorded for the same source code
    --shared-log         simulate replicas on a shared log
    --liveness           check that a healthy majority serves during long faults of the others
    --adversarial        use short runs with rapid faults, and check invariants at each step
    --mutants [NAME]     try each mutation with up to N seeds, and print a table of the results

The exit status is 1 if a guarantee was violated, if too few events were covered, or if repeating
a seed with another hash seed produced a different run.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from tests.simulation.faults import AS_DRAWN, Profile
from tests.simulation.hunting import PAGE, hunt_all
from tests.simulation.mutants import MUTANTS
from tests.simulation.progress import ROOT, Progress
from tests.simulation.run import Result, simulate

FLOOR_LINE = re.compile(r"^\| ([a-z -]+) \| (\d+) \|$")
REPLAY_EVERY = 20
"""Of so many seeds one is played again, to see whether it gives the same run."""
HASH_SEEDS = ("1", "4242")
SEEDS_MANY = 500
"""From so many seeds on the floors hold in full."""
SEEDS_PER_PROCESS = 25
"""Worker processes are replaced, because Python cannot free a member that was killed with requests
in flight: those are hidden from the garbage collector, for speed."""
SECONDS_MAX = 3.0
"""CPU time that a seed may take on average."""
SHARED_LOG_PAGE = PAGE.parent / "sharedlog" / "README.md"
ADVERSARIAL_PAGE = PAGE.parent / "adversarial" / "README.md"
LIVENESS_PAGE = PAGE.parent / "liveness" / "README.md"


def flags_of(profile: Profile) -> list[str]:
    """Return the command-line flags that select a mode."""
    if profile.is_adversarial:
        return ["--adversarial"]
    return ["--shared-log"] * profile.shares_log + ["--liveness"] * profile.checks_liveness


def page_of(profile: Profile) -> Path:
    """Return the page that has the minimum coverage of a mode."""
    if profile.is_adversarial:
        return ADVERSARIAL_PAGE
    if profile.checks_liveness:
        return LIVENESS_PAGE
    return SHARED_LOG_PAGE if profile.shares_log else PAGE


def floors(page: Path = PAGE) -> dict[str, int]:
    """Read from a page how much has to happen in a hundred seeds."""
    return {
        match[1]: int(match[2])
        for line in page.read_text().splitlines()
        if (match := FLOOR_LINE.match(line))
    }


def report(result: Result, verbose: bool, profile: Profile = AS_DRAWN) -> None:
    """Print one line about a seed, and what it broke."""
    if verbose or result.violations:
        state = "BROKEN" if result.violations else "ok"
        print(f"seed {result.seed}: {state} {result.digest}", flush=True)
    for text in result.violations[:10]:
        print(f"    {text}")
    if result.violations:
        print("  what happened last:")
        for text in result.trace[-30:]:
            print(f"    {text}")
        flags = " ".join(flags_of(profile))
        flag = f' ARGS="{flags}"' if flags else ""
        print(f"  replay with: make sim SEED={result.seed}{flag}", flush=True)


def digest_under(seed: int, hash_seed: str, profile: Profile = AS_DRAWN) -> str:
    """Play a seed in a process of its own; give the last word of the line about it."""
    output = subprocess.run(
        [sys.executable, "-m", "tests.simulation", "--seed", str(seed), *flags_of(profile)],
        env=os.environ | {"PYTHONHASHSEED": hash_seed},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    ).stdout
    return output.splitlines()[0].rpartition(" ")[2] if output else ""


def play(seeds: Sequence[int], jobs: int, profile: Profile = AS_DRAWN) -> Iterator[Result]:
    """Play seeds, in order."""
    simulated = partial(simulate, profile=profile)
    batch = jobs * SEEDS_PER_PROCESS
    for first in range(0, len(seeds), batch):
        with ProcessPoolExecutor(jobs) as pool:
            yield from pool.map(simulated, seeds[first : first + batch])


def main(argv: list[str]) -> int:
    """Play seeds."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--from", type=int, default=1, dest="first")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--resume", type=Path)
    parser.add_argument("--shared-log", action="store_true")
    parser.add_argument("--liveness", action="store_true")
    parser.add_argument("--adversarial", action="store_true")
    parser.add_argument("--mutants", nargs="*", choices=MUTANTS, metavar="NAME")
    arguments = parser.parse_args(argv)
    if arguments.adversarial and (arguments.shared_log or arguments.liveness):
        parser.error("--adversarial cannot be combined with another mode")
    profile = Profile(
        shares_log=arguments.shared_log,
        checks_liveness=arguments.liveness,
        is_adversarial=arguments.adversarial,
    )
    if arguments.seed is not None:
        return play_one(arguments.seed, profile=profile)
    if arguments.mutants is not None:
        return hunt_all(arguments.mutants or MUTANTS, arguments.seeds)
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    progress = Progress(arguments.resume, " ".join(flags_of(profile)))
    return soak(seeds, arguments.jobs, progress, profile=profile)


def play_one(seed: int, profile: Profile = AS_DRAWN) -> int:
    """Play one seed and tell everything about it."""
    result = simulate(seed, profile)
    report(result, verbose=True, profile=profile)
    show(result.counts)
    return 1 if result.violations else 0


def soak(seeds: range, jobs: int, progress: Progress, profile: Profile = AS_DRAWN) -> int:
    """Play many seeds and count."""
    different, replayed = [], 0
    left = [seed for seed in seeds if seed not in progress]
    for number, result in enumerate(play(left, jobs, profile), 1):
        report(result, verbose=False, profile=profile)
        if result.seed % REPLAY_EVERY == 0:
            replayed += 1
            digests = {digest_under(result.seed, each, profile=profile) for each in HASH_SEEDS}
            if digests != {result.digest}:
                different.append(result.seed)
                result.violations.append("it is not the same run under another hash seed")
                print(f"seed {result.seed}: NOT THE SAME RUN under another hash seed", flush=True)
        progress.add(result)
        if number % 100 == 0:
            print(f"{time.strftime('%H:%M:%S')} {number} seeds", flush=True)
    results = [result for result in progress if result.seed in seeds]
    totals = sum((result.counts for result in results), Counter())
    broken = [result.seed for result in results if result.violations]
    show(totals)
    below = too_little(totals, len(seeds), page_of(profile))
    for line in below:
        print(line)
    seconds = sum(result.cpu_seconds for result in results) / len(seeds)
    is_slow = seconds > SECONDS_MAX and not profile.checks_liveness
    print(
        f"{len(seeds)} seeds, {len(seeds) - len(left)} of them played before, {seconds:.2f} s of "
        f"CPU each{' (TOO SLOW)' if is_slow else ''}; {replayed} replayed, different: "
        f"{different or 'none'}; broken: {broken or 'none'}"
    )
    return 1 if broken or below or different else 0


def show(totals: Counter[str]) -> None:
    """Print what happened."""
    for name, number in sorted(totals.items()):
        print(f"{number:10,} {name}")


def too_little(totals: Counter[str], seeds: int, page: Path = PAGE) -> list[str]:
    """Compare with the floors; in few seeds what is rare may be rarer still."""
    if seeds < 40:
        return []
    share = 1 if seeds >= SEEDS_MANY else 8
    least = {name: floor * seeds // (100 * share) for name, floor in floors(page).items()}
    return [
        f"TOO LITTLE: {totals[name]} {name}, the floor for {seeds} seeds is {floor}"
        for name, floor in least.items()
        if totals[name] < floor
    ]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
