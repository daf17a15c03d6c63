"""Run what CI leaves out of the tests of some packages: ``make test-deferred PACKAGES=...``.

The tests of a package are those in the folder that mirrors it, those that import from it, and
those that `ALSO` names. They run in up to three sessions, which `sessions` lists.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path, PurePosixPath
from typing import Final

import pytest

from tests.engines.contract.plugin import PORTABLE

ROOT: Final = Path(__file__).resolve().parents[2]
MIRRORS: Final = {
    "coordinator": "tests",
    "sdk/coordinator_sdk": "tests/sdk",
    "sdk": "tests/sdk",
    "dashboards": "tests/dashboard",
    "alembic": "tests/storage",
    "deploy": "tests/deploy",
    "docs": "tests/docs",
    "examples": "tests/examples",
    "tools": "tests/shape",
    "tests": "tests",
}
"""The folder of tests that mirrors each source folder; the first match counts."""
ALSO: Final = {
    "tests/chaos": ("engines/raft", "net", "node", "raft", "replica", "storage"),
    "tests/recovery": ("engines", "node", "storage"),
    "tests/releases": ("state", "storage", "wire"),
    "tests/simulation": ("raft", "replica", "state"),
}
"""Suites that test the server's packages through whole members, and so do not import them."""


def _mirror(package: PurePosixPath) -> PurePosixPath | None:
    """Return the nearest folder or file of tests that mirrors a package."""
    for source, tests in MIRRORS.items():
        if package.is_relative_to(source):
            parts = package.relative_to(source).parts
            if source != "tests":  # The folders of tests have no leading underscores.
                parts = tuple(part.lstrip("_") for part in parts)
            mirror = PurePosixPath(tests, *parts)
            nearest = next(path for path in (mirror, *mirror.parents) if (ROOT / path).exists())
            return None if parts and nearest == PurePosixPath("tests") else nearest
    return None


def tests_of(package: str) -> set[str]:
    """Return the test files of a package, which is a path in the checkout."""
    path = PurePosixPath(package)
    folders = [
        PurePosixPath(suite)
        for suite, packages in ALSO.items()
        if any(path.is_relative_to(f"coordinator/{each}") for each in packages)
    ]
    if mirror := _mirror(path):
        folders.append(mirror)
    module = str(path.with_suffix("")).removeprefix("sdk/").replace("/", ".")
    imports = re.compile(rf"^from {re.escape(module)}[. ]", re.MULTILINE)
    files = (file.relative_to(ROOT) for file in (ROOT / "tests").rglob("test_*.py"))
    return {
        file.as_posix()
        for file in files
        if any(map(file.is_relative_to, folders))
        or imports.search((ROOT / file).read_text(encoding="utf-8"))
    }


def sessions(files: list[str], mark: str) -> list[list[str]]:
    """Return pytest's arguments for the deferred tests in some files, and their repetitions."""
    portable = [file for file in files if file.startswith(PORTABLE)]
    kinds = [
        ("deferred and not production", [], files),
        ("production", ["--profile=production"], files),
        ("not slow", ["--engine=postgres"], portable),
    ]
    return [
        ["-m", f"{markers} and ({mark})" if mark else markers, *options, *paths]
        for markers, options, paths in kinds
        if paths
    ]


def main() -> int:
    """Run every session, and return 1 if any of them has failed."""
    parser = argparse.ArgumentParser(prog="make test-deferred", description=__doc__)
    parser.add_argument("packages", nargs="+", metavar="PACKAGES", help="such as coordinator/raft")
    parser.add_argument("--mark", default="", help="run only the tests with these markers")
    options = parser.parse_args()
    files: set[str] = set()
    for package in options.packages:
        found = tests_of(package) if (ROOT / package).exists() else set()
        if not found:
            parser.error(f"{package} is not a path with tests, such as coordinator/domains/topics")
        files |= found
    workers = (os.cpu_count() or 1) + 1
    command = [sys.executable, "-m", "pytest", "--forked", f"-n{workers}", "--dist=loadfile"]
    statuses = {
        subprocess.run([*command, *arguments], cwd=ROOT, check=False).returncode
        for arguments in sessions(sorted(files), options.mark)
    }
    return 0 if statuses <= {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED} else 1


if __name__ == "__main__":
    sys.exit(main())
