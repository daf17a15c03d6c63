"""The deferred tests can be run by package, and in parts that can be resumed."""

import os
import shutil
import subprocess

import pytest

from tests.shape.source import ROOT
from tests.support import deferred

NIGHTLY = """
set -euo pipefail
. .ci/parts.sh
parts="first second third"
run_part() {
    [ "$part" != "${FAILING:-}" ]
    echo "$part" >>.data/finished
}
run_parts "$@"
"""


@pytest.fixture
def nightly(tmp_path):
    """Return a function that runs a nightly script, and returns its status and finished parts."""
    (tmp_path / ".ci").mkdir()
    (tmp_path / ".data").mkdir()
    shutil.copy(ROOT / ".ci/parts.sh", tmp_path / ".ci")
    (tmp_path / ".ci/nightly").write_text(NIGHTLY)
    (tmp_path / ".gitignore").write_text(".data\n")
    environment = {"PATH": os.environ["PATH"]}
    commit = "git init -q && git add . && git -c user.name=a -c user.email=a@a commit -qm a"
    subprocess.run(commit, shell=True, cwd=tmp_path, env=environment, check=True)

    def run(*parts, failing=""):
        finished = tmp_path / ".data/finished"
        finished.write_text("")
        command = ["bash", ".ci/nightly", *parts]
        status = subprocess.call(command, cwd=tmp_path, env=environment | {"FAILING": failing})
        return status, finished.read_text().split()

    return run


def test_a_nightly_run_continues_after_a_failure_and_resumes_with_it(nightly):
    assert nightly(failing="second") == (1, ["first", "third"])
    assert nightly() == (0, ["second"])
    assert nightly() == (0, [])


def test_a_named_part_always_runs_and_counts(nightly):
    assert nightly("second") == (0, ["second"])
    assert nightly("second", "third") == (0, ["second", "third"])
    assert nightly() == (0, ["first"])


def test_a_part_that_fails_again_no_longer_counts(nightly):
    assert nightly()[0] == 0
    assert nightly("second", failing="second") == (1, [])
    assert nightly() == (0, ["second"])


@pytest.mark.parametrize("file", [".gitignore", "new.py"])
def test_no_result_counts_for_other_code(nightly, tmp_path, file):
    assert nightly()[0] == 0
    with (tmp_path / file).open("a") as changed:
        changed.write("# A change.\n")
    assert nightly() == (0, ["first", "second", "third"])


@pytest.mark.parametrize(
    ("package", "included", "excluded"),
    [
        ("coordinator/domains/topics", "tests/domains/topics/", "tests/chaos/"),
        ("coordinator/domains/topics/fanout.py", "tests/domains/topics/", "tests/chaos/"),
        ("coordinator/recipes/schedules", "tests/property/test_requests.py", "tests/raft/"),
        ("coordinator/storage/", "tests/chaos/", "tests/dashboard/"),
        ("sdk/coordinator_sdk/_connection", "tests/sdk/connection/", "tests/raft/"),
        ("sdk/typescript/src", "tests/sdk/typescript/", "tests/sdk/topics/"),
        ("dashboards/web", "tests/dashboard/", "tests/sdk/"),
        ("tests/chaos/test_kill.py", "tests/chaos/test_kill.py", "tests/chaos/test_memory.py"),
    ],
)
def test_a_package_has_the_tests_that_mirror_import_or_exercise_it(package, included, excluded):
    files = deferred.tests_of(package)
    assert any(file.startswith(included) for file in files)
    assert not any(file.startswith(excluded) for file in files)


def test_a_misspelled_package_is_refused(monkeypatch, capsys):
    monkeypatch.setattr("sys.argv", ["deferred", "coordinator/domains/topicks"])
    with pytest.raises(SystemExit, match="2"):
        deferred.main()
    assert "topicks" in capsys.readouterr().err
