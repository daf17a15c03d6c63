"""The summary of a CI run fails it for unlisted skips, failures, missing results and reruns."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tools.ci_plugin import ABORTED
from tools.ci_report import RERUNS_MAX, main

ROOT = Path(__file__).resolve().parents[2]
PYTEST = [sys.executable, "-m", "pytest", "-p", "tools.ci_plugin"]
ENVIRONMENT = {
    "PATH": os.environ["PATH"],
    "PYTHONPATH": str(ROOT),
    "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
}
SUITE = """
import os, pytest

def test_passes(): pass

@pytest.mark.parametrize("number", range({flaky}))
def test_flaky(number): assert os.environ.get("RERUN")

def test_other(): {other}
"""


@pytest.mark.parametrize(
    ("flaky", "other", "status", "line"),
    [
        (RERUNS_MAX, "pass", 0, "passed only in a rerun: quick: test_suite::test_flaky[0]"),
        (RERUNS_MAX + 1, "pass", 1, f"{RERUNS_MAX + 1} tests needed a rerun"),
        (1, "assert False", 1, "failed: quick: test_suite::test_other"),
        (1, "pytest.skip('no time')", 1, "not listed in allowed_skips.toml"),
        (1, "pytest.skip('CONFORMANCE_DIR is not set')", 0, "2 passed, 0 failed, 1 skipped"),
    ],
)
def test_the_summary_says_what_was_proved(tmp_path, capsys, flaky, other, status, line):
    """The reports are those of a real pytest, which runs the failed tests again."""
    (tmp_path / "test_suite.py").write_text(SUITE.format(flaky=flaky, other=other))
    for report, rerun in (("quick", ""), ("quick-rerun", "1")):
        subprocess.run(
            [*PYTEST, "--last-failed", f"--junitxml={report}.xml"],
            cwd=tmp_path,
            env={"RERUN": rerun, **ENVIRONMENT},
            capture_output=True,
            check=False,
        )
    assert main(tmp_path) == status
    assert line in capsys.readouterr().out


def test_a_run_without_reports_fails(tmp_path):
    """A summary never reports success for tests that it has not seen."""
    assert main(tmp_path) == 1


DISTURBED_SUITE = """
import os, pathlib

def test_before(): pass

def test_disturbs():
    is_first = not os.path.exists("mark")
    pathlib.Path("mark").touch()
    {disturbance}

def test_after(): pass
"""
NEVER_RAN = "never ran: quick: test_suite.py::test_after"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("disturbance", "status", "line"),
    [
        ("if 'PYTEST_XDIST_WORKER' in os.environ: os._exit(137)", 1, NEVER_RAN),
        ("if is_first: raise KeyboardInterrupt", 1, NEVER_RAN),
        ("if is_first: os._exit(1)", 0, "passed only in a rerun: quick: test_suite::test_disturbs"),
        ("pass\nimport no_such_module", 1, "failed: quick: ::test_suite"),
    ],
    ids=["workers always crash", "interrupt", "one worker crashes", "collection fails"],
)
def test_a_disturbed_run_is_summarized(tmp_path, disturbance, status, line):
    """The steps of CI pass only if every test has a result, and always print the summary."""
    (tmp_path / "test_suite.py").write_text(DISTURBED_SUITE.format(disturbance=disturbance))
    steps = 'tested quick test "-n 1 --max-worker-restart=1 --dist loadfile"'
    check_steps(tmp_path, steps, status, line)


UNFINISHED_SUITE = """
import os, pathlib, pytest

is_first = not os.path.exists("mark")
pathlib.Path("mark").touch()

def test_flaky(): assert not is_first

def test_last(request, subtests):
    with subtests.test(): pass
    {ending}

def interrupt(): raise KeyboardInterrupt
"""
UNFINISHED = "part/test_suite.py::test_last"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "conftest", "line"),
    [
        ("os._exit(0)", "", "quick: the whole session"),
        ("pass", "def pytest_sessionstart(): pytest.exit('', 0)", "quick: the whole session"),
        ("pass", "def pytest_collection(): pytest.exit('', 0)", f"quick: {ABORTED}"),
        ("pass", "def pytest_collection(): raise RuntimeError", f"quick: {ABORTED}"),
        ("interrupt()", "", f"quick: {UNFINISHED}"),
        ("request.addfinalizer(interrupt)", "", f"quick: {UNFINISHED}"),
        ("assert not is_first; pytest.exit('', 0)", "", f"quick-rerun: {UNFINISHED}"),
    ],
    ids=["dies", "never starts", "never collects", "plugin fails", "subtest", "teardown", "rerun"],
)
def test_an_unfinished_part_fails_the_run(tmp_path, ending, conftest, line):
    """Neither exit status 0, nor a rerun, nor another part that passes hides it."""
    (tmp_path / "test_other.py").write_text("def test_passes(): pass")
    (tmp_path / "part").mkdir()
    (tmp_path / "part" / "test_suite.py").write_text(UNFINISHED_SUITE.format(ending=ending))
    (tmp_path / "part" / "conftest.py").write_text(f"import pytest\n{conftest}")
    steps = "tested other test test_other.py; tested quick test part"
    check_steps(tmp_path, steps, 1, f"never ran: {line}")


def check_steps(folder: Path, steps: str, status: int, line: str) -> None:
    """Run steps of CI in a folder, and check their exit status and a line of their summary."""
    (folder / ".venv").symlink_to(sys.prefix)
    (folder / "Makefile").write_text(
        "test:\n\t.venv/bin/python -m pytest -p xdist.plugin $(ARGS)\n"
    )
    script = f'set -euo pipefail; . "$0"; {steps}; summarize'
    run = subprocess.run(
        ["bash", "-c", script, ROOT / ".ci" / "steps.sh"],
        cwd=folder,
        env=ENVIRONMENT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert line in run.stdout.partition("==== summary")[2], run.stdout + run.stderr
    assert run.returncode == status
