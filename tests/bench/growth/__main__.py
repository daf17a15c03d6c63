"""``python -m tests.bench.growth [--check] [names...]``: does cost grow faster than the number?

Ever more keys, watches, sessions, topics and so on, each on a fresh member, and beside etcd where
it has the same: what a call costs the member's processor, and how long a put of another client
takes at most meanwhile. Only a complete run draws the picture and writes the tables of
bench-results/growth/README.md.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from msgspec import Struct

from tests.bench.growth.curves import Curve, complaints, find_etcd, measure_both
from tests.bench.growth.pages import measure_pages, page_complaints, page_table
from tests.bench.growth.picture import sheet, slowest
from tests.bench.growth.subjects import ALONE, BESIDE_ETCD
from tests.bench.measure import Idleness, machine_facts
from tests.bench.report import ROOT

TEXT = """\
# Scaling with data size

The charts show a member's CPU time per call, in microseconds, against the number of keys, watches,
sessions and other objects. Both axes are logarithmic, so a flat line means that the cost does not
depend on the size. etcd is measured with the same client and calls.

![CPU time per call against the number of objects](growth.svg)

The first table shows another client's slowest put during each operation. A dash means that no put
overlapped the operation. The second table shows the cost of monitoring."""
RESULTS = ROOT / "bench-results" / "growth"
PAGE = RESULTS / "README.md"
PICTURE = RESULTS / "growth.svg"
PEERS = ROOT / ".data" / "bench-peers"
SUBJECTS = {subject.__name__: subject for subject in (*BESIDE_ETCD, *ALONE)}
PAGES = "pages"
NAMES = [*SUBJECTS, PAGES]


class Outcome(Struct):
    """What was measured under one name.

    Attributes:
        taken: When, and on what.
        others_percent: What other programs took of the processors, in percent of one core.
        curves: The calls.
        pages: The pages of the dashboard and Prometheus, in percent of a core.
    """

    taken: str
    others_percent: float
    curves: list[Curve] = []
    pages: dict[str, float] = {}

    def complaints(self) -> list[str]:
        """Name what costs or takes too much."""
        return complaints(self.curves) + page_complaints(self.pages)


def measure(name: str, part: int, scratch: Path) -> Outcome:
    """Measure one subject, or the pages."""
    facts = machine_facts(scratch)
    taken = (
        f"{datetime.now(UTC):%Y-%m-%d} with {facts['cores']} cores of {facts['cpu']}, "
        f"{facts['system']}, {facts['python']}"
    )
    idleness = Idleness()
    outcome = Outcome(taken, 0.0)
    if name == PAGES:
        outcome.pages, seconds = measure_pages(scratch, part)
    else:
        subject = SUBJECTS[name]
        sizes = tuple(max(size // part, 1) for size in (BESIDE_ETCD | ALONE)[subject])
        etcd = find_etcd(PEERS) if subject in BESIDE_ETCD else None
        outcome.curves, seconds = measure_both(subject, sizes, scratch, etcd)
    outcome.others_percent = idleness.others_percent(seconds)
    return outcome


def tables(outcomes: list[Outcome]) -> list[str]:
    """Return the lines of the page."""
    taken = "; ".join(dict.fromkeys(outcome.taken for outcome in outcomes))
    others = max(outcome.others_percent for outcome in outcomes)
    facts = f"Measured on {taken}. Other programs used at most {others:.0f} % of one core."
    curves = [curve for outcome in outcomes for curve in outcome.curves]
    pages = {page: cost for outcome in outcomes for page, cost in outcome.pages.items()}
    return [TEXT, "", facts, "", *slowest(curves), "", *page_table(pages), ""]


def main(argv: list[str]) -> int:
    """Measure; draw the picture and write the tables once all has been measured."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.growth", description=__doc__)
    parser.add_argument("names", nargs="*", choices=[*NAMES, []], metavar="NAME")
    parser.add_argument("--check", action="store_true", help="exit 1 if a curve bends")
    parser.add_argument("--part", type=int, default=1, help="divide all sizes by this, for a look")
    arguments = parser.parse_args(argv)
    if (missing := find_etcd(PEERS).missing) is not None:
        print(f"measured without etcd, which `make bench-peers` gets: {missing}")
    RESULTS.mkdir(parents=True, exist_ok=True)
    found: list[str] = []
    outcomes: list[Outcome] = []
    for name in arguments.names or NAMES:
        began = time.monotonic()
        with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
            outcome = measure(name, arguments.part, Path(scratch))
        title = f"{name}, measured in {time.monotonic() - began:.0f} s:"
        print("\n".join([title, *slowest(outcome.curves)[2:]]), flush=True)
        found += outcome.complaints()
        outcomes.append(outcome)
        (RESULTS / f"{name}.json").write_bytes(msgspec.json.encode(outcome))
    if arguments.part == 1 and not arguments.names:
        PICTURE.write_text(sheet([curve for outcome in outcomes for curve in outcome.curves]))
        PAGE.write_text("\n".join(tables(outcomes)))
        print(f"{PICTURE} and {PAGE} have these figures")
    for line in found:
        print(f"GROWS TOO FAST: {line}")
    return 1 if found and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
