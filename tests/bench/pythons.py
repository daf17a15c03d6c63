"""``python -m tests.bench.pythons``: which Python is the quickest, for tests/bench/README.md.

What `tests.bench.cpu` measures of a member's own thread, on each Python that ``make pythons`` gets.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from tests.bench.report import PAGE, ROOT, replaced
from tests.deploy import pythons

BEGIN = "<!-- pythons: written by `python -m tests.bench.pythons` -->"
END = "<!-- end of pythons -->"
RUNS = 30
ROUNDS = 2
RESULTS = ROOT / "bench-results" / "pythons"

Figures = dict[str, float]


def figures() -> Figures:
    """Measure this very Python: microseconds by what is done."""
    import uvloop

    from coordinator.storage import wal
    from tests.bench import cpu

    wal.QUICK_SYNC_SECONDS = float("inf")  # type: ignore[misc]
    cpu.RUNS = RUNS
    return {
        "unbatched put": uvloop.run(cpu.of_member(1))[0],
        "put in a batch of 64": uvloop.run(cpu.of_member(64))[0],
        "applying a put": cpu.of_machine()[0],
    }


def table(measured: dict[str, Figures]) -> list[str]:
    """Give the figures, one column for each Python, and name the quickest."""
    names = list(measured)
    rows = list(measured[names[0]])
    lines = ["| CPU time in µs | " + " | ".join(names) + " |", "| --- |" + " --- |" * len(names)]
    lines += [
        f"| {row} | " + " | ".join(f"{measured[name][row]:.1f}" for name in names) + " |"
        for row in rows
    ]
    return [*lines, "", f"{quickest(measured)} is the fastest."]


def quickest(measured: dict[str, Figures]) -> str:
    """Name the Python with the smallest sum of ratios to the best of each row."""
    best = {
        row: min(each[row] for each in measured.values()) for row in next(iter(measured.values()))
    }
    return min(
        measured, key=lambda name: sum(cost / best[row] for row, cost in measured[name].items())
    )


def keep(version: str, found: Figures) -> None:
    """Keep the best figures of a Python among all runs, as others disturb these least."""
    path = RESULTS / f"{version}.json"
    former: Figures = json.loads(path.read_text()) if path.exists() else {}
    best = {row: min(cost, former.get(row, cost)) for row, cost in found.items()}
    print(version, found, "best:", best, flush=True)
    path.write_text(json.dumps(best))


def of_python(python: Path) -> Figures:
    """Measure another Python a few times; the best counts, as others disturb it least."""
    best: Figures = {}
    paths = {"PYTHONPATH": os.pathsep.join((str(ROOT), str(ROOT / "sdk")))}
    with tempfile.TemporaryDirectory() as folder:
        own = pythons.environment(python, Path(folder, "venv"))
        command = [str(own), "-m", "tests.bench.pythons", "--own"]
        for _ in range(ROUNDS):
            output = subprocess.check_output(command, cwd=ROOT, text=True, env=os.environ | paths)
            for row, cost in json.loads(output.splitlines()[-1]).items():
                best[row] = min(cost, best.get(row, cost))
    return best


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page once there are figures of each."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.pythons", description=__doc__)
    parser.add_argument("versions", nargs="*", metavar="VERSION", help="only these, such as 3.12")
    parser.add_argument("--check", action="store_true", help="exit 1 if one of them is missing")
    parser.add_argument("--own", action="store_true", help="measure only this one, and print JSON")
    arguments = parser.parse_args(argv)
    if arguments.own:
        print(json.dumps(figures()))
        return 0
    RESULTS.mkdir(parents=True, exist_ok=True)
    for version in arguments.versions or pythons.versions():
        python = pythons.FOLDER / version / "bin/python"  # Others are built in other ways.
        if python.exists():
            keep(version, of_python(python))
        else:
            print(f"Python {version} is missing: `make pythons` gets it")
    kept = {version: RESULTS / f"{version}.json" for version in pythons.versions()}
    missing = [version for version, path in kept.items() if not path.exists()]
    if not missing:
        measured = {f"Python {name}": json.loads(path.read_text()) for name, path in kept.items()}
        busy = os.getloadavg()[0] / (os.cpu_count() or 1)
        facts = (
            f"Measured on {datetime.now(UTC):%Y-%m-%d}. Figures are the minimum over all runs, and "
            "differences below a tenth are noise."
        )
        facts += " The machine was busy during the run." if busy > 1 else ""
        part = "\n".join([BEGIN, "", *table(measured), facts, "", END])
        PAGE.write_text(replaced(PAGE.read_text(), part))
        print(f"{PAGE} has these figures")
    return 1 if missing and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
