"""The summary of a CI run fails it for unlisted skips, failures, and too many reruns."""

import subprocess
import sys

import pytest

from tools.ci_report import RERUNS_MAX, main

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
            [sys.executable, "-m", "pytest", "--last-failed", f"--junitxml={report}.xml"],
            cwd=tmp_path,
            env={"RERUN": rerun, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            capture_output=True,
            check=False,
        )
    assert main(tmp_path) == status
    assert line in capsys.readouterr().out


def test_a_run_without_reports_fails(tmp_path):
    """A summary never reports success for tests that it has not seen."""
    assert main(tmp_path) == 1
