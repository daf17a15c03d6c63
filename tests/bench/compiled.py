"""``python -m tests.bench.compiled``: what compiling gives, written to tests/bench/README.md.

Compiles the modules that a request passes through, by mypyc, in a copy of the checkout. Then what
`tests.bench.cpu` measures of a member's own thread is measured with and without them, in turns.
"""

from __future__ import annotations

import argparse
import importlib
import json
import os
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from tests.bench.report import PAGE, ROOT, replaced
from tests.deploy.installed import copy_checkout

BEGIN = "<!-- compiled: written by `python -m tests.bench.compiled` -->"
END = "<!-- end of compiled -->"

COMPILED: Final = (
    *("server/etcd/http2/connection.py", "server/etcd/http2/headers.py"),
    *("net/grpc/frames.py", "net/grpc/hpack_decoder.py", "state/keyspace/*.py"),
    *("node/loop.py", "raft/*.py", "state/machine/entry.py", "state/machine/machine.py"),
    *("engines/raft/order.py", "replica/replica.py"),
    *("storage/sync_queue.py", "storage/segments.py", "storage/wal.py"),
)
INTERPRETED: Final = {
    "state/keyspace/__init__.py": "does nothing but import",
    "state/keyspace/records.py": "defines structs, of which mypyc ignores `array_like=True`",
    "state/keyspace/batches.py": "does little but make structs, and is slower compiled",
    "state/keyspace/space.py": "derives from a class that has a metaclass",
    "raft/__init__.py": "does nothing but import",
    "raft/core.py": "defines a struct, of which mypyc ignores `gc=False`",
    "raft/log.py": "defines a struct, of which mypyc ignores `gc=False`",
}
"""What of these can't be compiled, or is no better for it."""

CALLS = 16
"""A run is so short that others on the machine leave some of them alone."""
RUNS = 400
ROUNDS = 2

Figures = dict[str, float]


def modules() -> list[str]:
    """Give the files to compile, relative to the checkout."""
    server = ROOT / "coordinator"
    paths = [path for pattern in COMPILED for path in sorted(server.glob(pattern))]
    names = [path.relative_to(server).as_posix() for path in paths]
    return [f"coordinator/{name}" for name in names if name not in INTERPRETED]


def compile_into(folder: Path) -> None:
    """Put extension modules beside the sources in a copy of the checkout; takes minutes."""
    try:
        setuptools = importlib.import_module("setuptools")
    except ImportError:
        sys.exit("mypyc needs setuptools: `.venv/bin/pip install setuptools`")
    from mypyc.build import mypycify

    with tempfile.TemporaryDirectory() as scratch:
        extensions = mypycify(modules(), target_dir=scratch, opt_level="2", debug_level="0")
        command = setuptools.Distribution({"ext_modules": extensions}).get_command_obj("build_ext")
        command.build_lib, command.build_temp = str(folder), scratch
        command.ensure_finalized()
        command.run()


def figures() -> Figures:
    """Measure the modules that this process has: microseconds by what is done."""
    from tests.bench import cpu

    cpu.be_steady()
    costs: Figures = {}
    for title, measure in cpu.WORKLOADS.items():
        cpu.PUTS = 64 if "of 64" in title else CALLS
        cpu.RUNS = RUNS
        costs[title] = measure()[0]
    return costs


def of_checkout(folder: Path, best: Figures) -> None:
    """Measure the modules in a folder; the least of each figure counts."""
    paths = {"PYTHONPATH": os.pathsep.join((str(folder), str(folder / "sdk")))}
    command = [sys.executable, "-m", "tests.bench.compiled", "--own"]
    output = subprocess.check_output(command, cwd=folder, text=True, env=os.environ | paths)
    for row, cost in json.loads(output.splitlines()[-1]).items():
        best[row] = min(cost, best.get(row, cost))


def table(plain: Figures, compiled: Figures) -> list[str]:
    """Give both figures of each row, and what is saved."""
    return [
        "| Request | Interpreted | Compiled | Time saved |",
        "| --- | --- | --- | --- |",
        *[
            f"| {row} | {cost:.1f} µs | {compiled[row]:.1f} µs | {1 - compiled[row] / cost:.0%} |"
            for row, cost in plain.items()
        ],
    ]


def compare(plain: Path, compiled: Path) -> list[str]:
    """Measure two copies of the checkout in turns; give the part of the page."""
    costs: tuple[Figures, Figures] = ({}, {})
    for _ in range(ROUNDS):
        of_checkout(plain, costs[0])
        of_checkout(compiled, costs[1])
    version = ".".join(map(str, sys.version_info[:3]))
    facts = (
        f"Measured on {datetime.now(UTC):%Y-%m-%d} with Python {version}. "
        "Figures are the minimum over many short runs."
    )
    if os.getloadavg()[0] > (os.cpu_count() or 1):
        facts += " The machine was busy, so differences of a few percent are noise."
    return [BEGIN, "", *table(*costs), "", facts, "", END]


def main(argv: list[str]) -> int:
    """Compile, measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.compiled", description=__doc__)
    parser.add_argument("--own", action="store_true", help="measure what is here, and print JSON")
    if parser.parse_args(argv).own:
        print(json.dumps(figures()))
        return 0
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder)
        copy_checkout(copy)
        compile_into(copy)
        part = "\n".join(compare(ROOT, copy))
    PAGE.write_text(replaced(PAGE.read_text(), part))
    print(part)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
