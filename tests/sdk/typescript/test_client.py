"""Run the TypeScript client's own tests, which are in `sdk/typescript/test`, against members."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator, Sequence

import pytest

from coordinator_sdk import errors
from coordinator_sdk.testing import CoordinatorProcess, running, running_cluster
from tests.support.nodejs import CLIENT, environment, node

TEST_SECONDS = 20
RUN_SECONDS = 55
QUICK = ("protocol", "keys", "topics")
SLOW = ("grants", "services", "exit")
"""These wait for sessions to expire, or for a member that hangs."""


def run_tests(names: Sequence[str], members: Sequence[CoordinatorProcess]) -> None:
    """Run test files one after the other, in one process."""
    listed = [{"url": member.url, "pid": member.pid} for member in members]
    options = ["--test", "--test-isolation=none", f"--test-timeout={TEST_SECONDS * 1000}"]
    done = subprocess.run(
        [node(), *options, "--test-reporter=spec", *(f"test/{name}.test.ts" for name in names)],
        cwd=CLIENT,
        env={**environment(), "TEST_MEMBERS": json.dumps(listed)},
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    with running() as process:
        yield process


def test_calls_and_streams(member: CoordinatorProcess) -> None:
    run_tests(QUICK, [member])


@pytest.mark.slow
def test_what_sessions_hold(member: CoordinatorProcess) -> None:
    run_tests(SLOW, [member])


@pytest.mark.slow
def test_authentication() -> None:
    with running(options=["--auth-token=simple,ttl=3s"]) as process:
        run_tests(["authentication"], [process])


@pytest.mark.slow
def test_failover() -> None:
    with running_cluster() as cluster:
        run_tests(["failover"], cluster.members)


def test_every_test_file_is_run() -> None:
    found = {path.name.removesuffix(".test.ts") for path in CLIENT.glob("test/*.test.ts")}
    assert found == {*QUICK, *SLOW, "authentication", "failover"}


def test_errors_are_classified_as_in_python() -> None:
    source = (CLIENT / "src" / "errors.ts").read_text(encoding="utf-8")
    listed = {
        name: set(re.findall(r'"(\w+)"', codes))
        for name, codes in re.findall(r"const (\w+)_CODES = \[(.*?)\]", source, re.DOTALL)
    }
    kinds = [
        kind
        for kind in vars(errors).values()
        if isinstance(kind, type) and issubclass(kind, errors.CoordinatorError)
    ]
    not_applied = {kind.code for kind in kinds if issubclass(kind, errors.NotApplied)}
    # A change that was sent ends with `outcome_unknown` instead of these two.
    assert listed["NOT_APPLIED"] == not_applied | {"connect_failed", "client_closed"}
    assert listed["RETRYABLE"] == {kind.code for kind in kinds if kind.retryable}
