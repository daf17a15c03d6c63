"""Run the TypeScript client's own tests, which are in `sdk/typescript/test`, against members."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator_sdk import errors
from coordinator_sdk.testing import CoordinatorProcess, running, running_cluster
from tests.support import production
from tests.support.marks import VARIANT
from tests.support.nodejs import CLIENT, run_client_tests

pytestmark = pytest.mark.medium

QUICK = ("protocol", "keys", "topics", "users", "filters", "arguments")
SLOW = ("grants", "deadlines", "services", "exit", "run", "runtimes", "fleet")
"""These wait for sessions to expire or for a member that hangs, or simulate many clients."""


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    with running() as process:
        yield process


@pytest.mark.production
def test_calls_and_streams(member: CoordinatorProcess) -> None:
    run_client_tests(QUICK, [member])


@pytest.mark.slow
@pytest.mark.timeout(150)
@pytest.mark.production
def test_what_sessions_hold(member: CoordinatorProcess) -> None:
    run_client_tests(SLOW, [member], run_seconds=120)


@pytest.mark.slow
@pytest.mark.own_authentication
@pytest.mark.production
def test_authentication() -> None:
    with running(options=["--auth-token=simple,ttl=3s"]) as process:
        run_client_tests(["authentication"], [process])


@pytest.mark.slow
@pytest.mark.production
def test_token_functions_and_revoked_keys(tmp_path: Path) -> None:
    with production.ProductionCluster(tmp_path, 1) as cluster:
        run_client_tests(["tokens"], cluster.members, production.environment())


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("outages", [4, pytest.param(20, marks=VARIANT)])
def test_run_keeps_one_leader_through_outages(outages: int) -> None:
    variables = {"TEST_OUTAGES": str(outages)}
    with running_cluster() as cluster:
        run_client_tests(["outages"], cluster.members, variables, test_seconds=240, run_seconds=260)


@pytest.mark.slow
@pytest.mark.production
def test_failover() -> None:
    with running_cluster() as cluster:
        run_client_tests(["failover"], cluster.members)


@pytest.mark.slow
@pytest.mark.production
def test_failover_and_timeouts_with_each_credential(tmp_path: Path) -> None:
    with production.ProductionCluster(tmp_path) as cluster:
        run_client_tests(["standby"], cluster.members, production.environment())
        run_client_tests(["credentials"], cluster.members, production.environment())


@pytest.mark.slow
@pytest.mark.production
def test_client_certificates(tmp_path: Path) -> None:
    options = [f"--trusted-ca-file={production.certificate('ca')}", "--client-cert-auth"]
    variables = {
        **production.environment(),
        "TEST_CERT": production.certificate(production.USER),
        "TEST_KEY": production.certificate(f"{production.USER}-key"),
    }
    with production.ProductionCluster(tmp_path, 1, options=options) as cluster:
        run_client_tests(["certificates"], cluster.members, variables)


def test_every_test_file_is_run() -> None:
    found = {path.name.removesuffix(".test.ts") for path in CLIENT.glob("test/*.test.ts")}
    separate = {"authentication", "standby", "failover", "credentials", "certificates", "leaks"}
    assert found == {*QUICK, *SLOW, *separate, "tokens", "outages", "zones"}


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
