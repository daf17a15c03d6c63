"""The summary of a CI run fails it for unlisted skips, failures, missing results and reruns."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk.errors import ConnectFailed
from coordinator_sdk.testing import CoordinatorProcess
from tools.ci_plugin import ABORTED
from tools.ci_report import RERUNS_MAX, main
from tools.ci_reruns import RERUNNABLE, is_environment_failure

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
        (1, "pass", 0, "    AssertionError: assert ''"),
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


def test_only_an_ordinary_user_may_skip_tests_that_need_root(tmp_path, monkeypatch):
    suite = SUITE.format(flaky=1, other="pytest.skip('needs root to mount')")
    (tmp_path / "test_suite.py").write_text(suite)
    command = [*PYTEST, "--junitxml=quick.xml"]
    subprocess.run(command, cwd=tmp_path, env={"RERUN": "1", **ENVIRONMENT}, check=True)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert main(tmp_path) == 0
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert main(tmp_path) == 1


FAILS_ONCE = """
import errno, os, pathlib, pytest

def collide(): raise OSError(errno.EADDRINUSE, "Address already in use")

def collide_in_cleanup():
    try: assert False, "two holders"
    finally: collide()

@pytest.mark.{marker}
def test_it():
    if not os.path.exists("mark"):
        pathlib.Path("mark").touch()
        {failure}
"""
UNSAFE = "a safety test has failed"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("folder", "marker", "failure", "status", "line"),
    [
        ("chaos", "slow", "assert False, 'two holders'", 1, UNSAFE),
        ("new", "slow", "raise TimeoutError", 1, UNSAFE),
        ("chaos", "slow", "collide_in_cleanup()", 1, UNSAFE),
        ("docs", "guarantee('fencing')", "os._exit(1)", 1, UNSAFE),
        ("chaos", "slow", "collide()", 0, "passed only in a rerun"),
        ("docs", "slow", "assert False", 0, " s  tests/docs/test_suite.py"),
        ("docs", "slow", "pass", 0, " s  quick\n"),
    ],
)
def test_a_safety_test_may_not_fail_once(tmp_path, folder, marker, failure, status, line):
    file = tmp_path / "tests" / folder / "test_suite.py"
    file.parent.mkdir(parents=True)
    file.write_text(FAILS_ONCE.format(marker=marker, failure=failure))
    check_steps(tmp_path, 'tested quick test "-n 1 --dist loadfile"', status, line)


def test_the_rerunnable_paths_exist():
    assert [prefix for prefix in RERUNNABLE if not any(ROOT.glob(f"{prefix}*"))] == []


@pytest.mark.slow
@pytest.mark.process
def test_a_failed_recovery_is_not_blamed_on_the_environment(tmp_path):
    server = CoordinatorProcess(tmp_path / "data").start(within=60)
    server.kill()
    with pytest.raises(ConnectFailed) as failure:
        server.start(within=0.001)
    assert not is_environment_failure(failure.value)


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("cause", ["client port", "peer port", "slow start", "refusal"])
def test_a_refusal_to_start_is_not_blamed_on_the_environment(tmp_path, cause):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        url = f"http://127.0.0.1:{port}"
        arguments = {
            "client port": {"port": port},
            "peer port": {"options": ["--listen-peer-urls", url]},
            "refusal": {"options": ["--no-such-flag"]},
        }
        server = CoordinatorProcess(tmp_path / "data", **arguments.get(cause, {}))
        with pytest.raises(ConnectFailed) as failure:
            server.start(within=0.001 if cause == "slow start" else 60)
    assert is_environment_failure(failure.value) == (cause != "refusal")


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
