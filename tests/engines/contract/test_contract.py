"""Runs the tests for members with their own log against members on a shared log."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.compat.etcd import etcd_program
from tests.engines.contract.differences import DIFFERENCES, ON_THE_PAGE
from tests.engines.postgres.servers import RELEASES, programs

CONTRACT = {
    "etcd": (
        *("tests/domains", "tests/sdk/test_cache.py", "tests/sdk/test_config.py"),
        *("tests/sdk/grants/test_grant_history.py", "tests/sdk/test_search.py"),
        *("tests/sdk/test_snapshot.py", "tests/sdk/grants/test_waits.py"),
    ),
    "postgres": ("tests/api", "tests/operations", "tests/server"),
}
"""All tests of domains and API that start members in their process, shared out among the systems:
each of them passes all, which takes twice as long."""
CHOICE = (
    "tests/server/etcd/test_leases.py",
    "tests/api/limits/test_session_quota.py",
    "tests/api/test_retries.py",
)


def run(repository: Path, cache: Path, *arguments: str) -> None:
    """Run tests in another process, which has another engine.

    What fails has one more chance, alone: beside others a replica may hear of the log so late that
    it takes it for lost, and the one on duty writes whenever it likes.
    """
    command = [sys.executable, "-m", "pytest", "-q", "-o", f"cache_dir={cache}", *arguments]
    again = "--last-failed", "--last-failed-no-failures=none"
    printed = ""
    for more in ((), again):
        tried = subprocess.run(
            [*command, *more], cwd=repository, capture_output=True, text=True, check=False
        )
        printed += tried.stdout[-6000:]
        if tried.returncode == 0:
            return
    pytest.fail(f"it failed twice:\n{printed}")


def test_the_page_documents_engine_differences(repository: Path) -> None:
    """The page explains to operators why tests are skipped, and on which releases the others
    run."""
    page = (repository / "docs/howto/shared-log.md").read_text(encoding="utf-8")
    differs = page.partition("\n## What differs\n")[2].partition("\n## ")[0]
    assert {*DIFFERENCES.values()} == ON_THE_PAGE.keys()
    assert [words for words in ON_THE_PAGE.values() if words not in differs] == []
    assert f"PostgreSQL {RELEASES[0]} to {RELEASES[-1]} were tested" in page


@pytest.mark.timeout(300)
def test_part_of_the_contract_holds_on_an_in_memory_log(repository: Path, tmp_path: Path) -> None:
    """Leases, quotas and retries behave the same on a shared log."""
    run(repository, tmp_path, "--engine=memory", "-m", "not slow", *CHOICE)


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("time_for_long_tests")
@pytest.mark.parametrize("engine", CONTRACT)
def test_the_contract_holds_on_etcd_and_postgresql(
    repository: Path, tmp_path: Path, engine: str
) -> None:
    """The contract holds on a real etcd and PostgreSQL, except for what `differences.py` lists."""
    if engine == "etcd":
        etcd_program(repository)
    else:
        programs()
    run(repository, tmp_path, f"--engine={engine}", "-m", "not slow", *CONTRACT[engine])


def test_every_difference_names_a_test(repository: Path) -> None:
    """Each entry of the list of skipped tests still matches a file, and a test in it."""
    stale = []
    for entry in DIFFERENCES:
        path, _, name = entry.partition("::")
        file = repository / path
        if not file.exists() or (name and f"def {name}" not in file.read_text(encoding="utf-8")):
            stale.append(entry)
    assert stale == []
