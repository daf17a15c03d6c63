"""Run fuzz targets under atheris, one process after the other: `make fuzz-parsers`."""

import argparse
import re
import resource
import subprocess
import sys
import tempfile
from importlib import import_module
from pathlib import Path

from tests.fuzz import TARGETS, load

HANG_SECONDS = 20
INPUT_BYTES_MAX = 8192
RESIDENT_MIB_MAX = 1024
ADDRESS_SPACE_MAX = 4 << 30
"""Turns a huge allocation into a MemoryError, even if its pages are never touched."""


def fuzz(name: str, folder: Path, scratch: Path, seconds: int) -> None:
    """Fuzz one target in this process, which libFuzzer ends."""
    atheris = import_module("atheris")
    with atheris.instrument_imports(include=[*TARGETS[name], f"tests.fuzz.{name}"]):
        module = load(name)
    assert set(TARGETS[name]) <= set(sys.modules), "a module was not imported, so not instrumented"
    corpus = folder / "corpus" / name
    corpus.mkdir(parents=True, exist_ok=True)
    for number, data in enumerate([*module.SEEDS, *module.FAULTS.values()]):
        (corpus / f"seed-{number}").write_bytes(data)
    if sys.platform == "linux":
        resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE_MAX, ADDRESS_SPACE_MAX))
    options = [
        *(f"-max_total_time={seconds}", f"-timeout={HANG_SECONDS}", f"-max_len={INPUT_BYTES_MAX}"),
        *(f"-rss_limit_mb={RESIDENT_MIB_MAX}", f"-artifact_prefix={folder / name}-"),
        "-print_final_stats=1",
    ]
    with module.target(scratch) as parse:

        def one_input(data: bytes) -> None:
            parse(data)

        atheris.Setup([sys.argv[0], *options, str(corpus)], one_input)
        atheris.Fuzz()


def supervise(name: str, folder: Path, seconds: int) -> bool:
    """Fuzz one target in a new process, print the outcome, and return whether it passed."""
    log = folder / f"{name}.log"
    with tempfile.TemporaryDirectory() as scratch, log.open("wb") as output:
        command = [sys.executable, "-m", "tests.fuzz", name, f"--seconds={seconds}"]
        command += [f"--folder={folder}", f"--scratch={scratch}"]
        status = subprocess.run(command, stdout=output, stderr=output, check=False).returncode
    text = log.read_text(errors="replace")
    executions = re.search(r"number_of_executed_units: (\d+)", text)
    if status == 0 and executions is not None:
        print(f"{name}: {int(executions[1]):,} executions, no fault", flush=True)
        return True
    print(*text.splitlines()[-40:], f"{name}: FAILED, see {log}", sep="\n", flush=True)
    return False


def main() -> int:
    """Fuzz the chosen targets; the status is 1 if one of them failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help=f"all by default: {', '.join(TARGETS)}")
    parser.add_argument("--seconds", type=int, default=120, help="for each target")
    parser.add_argument("--folder", type=Path, required=True, help="for corpora, logs and faults")
    parser.add_argument("--scratch", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.names) - set(TARGETS):
        parser.error(f"unknown target {min(unknown)}; the targets are {', '.join(TARGETS)}")
    if options.seconds < 1:
        parser.error("--seconds must be at least 1")  # To libFuzzer, 0 means no limit.
    options.folder.mkdir(parents=True, exist_ok=True)
    if options.scratch is not None:
        fuzz(options.names[0], options.folder, options.scratch, options.seconds)
    passed = [supervise(name, options.folder, options.seconds) for name in options.names or TARGETS]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
