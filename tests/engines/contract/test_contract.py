"""Runs the tests for members with their own log against members on a shared log."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.engines.contract.differences import DIFFERENCES

CHOICE = (
    "tests/compat/etcd_v3/test_leases.py",
    "tests/api/admission/test_session_quota.py",
    "tests/api/test_retries.py",
)


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_part_of_the_contract_holds_on_an_in_memory_log(repository: Path, tmp_path: Path) -> None:
    """Leases, quotas and retries behave the same on a shared log."""
    command = [sys.executable, "-m", "pytest", "-q", "-o", f"cache_dir={tmp_path}"]
    command += ["--engine=memory", "-m", "not slow", *CHOICE]
    done = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-6000:]


def test_every_difference_names_a_test(repository: Path) -> None:
    """Each entry of the list of skipped tests still matches a file, and a test in it."""
    stale = []
    for entry in DIFFERENCES:
        path, _, name = entry.partition("::")
        file = repository / path
        if not file.exists() or (name and f"def {name}" not in file.read_text(encoding="utf-8")):
            stale.append(entry)
    assert stale == []
