"""``python -m tests.bench.capacity``: measure memory and disk, for docs/operating/sizing.md."""

from __future__ import annotations

import argparse
import asyncio
import json
import tempfile
import time
from pathlib import Path

from tests.bench.capacity.page import DETAILS, PAGE, RESULTS, render, render_peaks
from tests.bench.capacity.peaks import measure
from tests.bench.measure import machine_facts
from tests.bench.report import ROOT, replaced

DATA_MIB = {16: (16, 64), 8192: (128, 256)}
"""The two amounts of data for each value size."""


def _row(value_bytes: int, data_mib: int) -> dict[str, int]:
    with tempfile.TemporaryDirectory() as scratch:
        row = asyncio.run(measure(Path(scratch), value_bytes, data_mib))
    print(row, flush=True)
    return row


def main() -> None:
    """Measure, record the results, and rewrite the page."""
    argparse.ArgumentParser(prog="python -m tests.bench.capacity", description=__doc__).parse_args()
    result = {
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "machine": machine_facts(ROOT),
        "series": [[_row(value, mib) for mib in sizes] for value, sizes in DATA_MIB.items()],
    }
    RESULTS.write_text(json.dumps(result, indent=2) + "\n")
    PAGE.write_text(replaced(PAGE.read_text(), render(result)))
    DETAILS.write_text(replaced(DETAILS.read_text(), render_peaks(result)))


if __name__ == "__main__":
    main()
