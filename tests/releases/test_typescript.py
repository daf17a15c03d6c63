"""Programs written against the last release's TypeScript client keep working."""

import json
import subprocess
from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess, running
from tests.releases.released import FORMATS, release_of
from tests.support.nodejs import CLIENT, node, run_client_tests

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

PROGRAM = str(Path(__file__).with_name("program.mjs"))
RESULTS = {
    "instances": [[80, ["blue"], "warning"]],
    "deregistered": [],
    "contended": "acquire_timeout",
    "released": True,
    "overrun": "lock_lost",
    "watched": "guarded",
    "stale": "conflict",
    "leader": "elected",
    "messages": ["first", "second"],
    "attached": [],
}


def check_program(client: Path, server: CoordinatorProcess) -> set[str]:
    """Check the program's results with a client and a server; return its public names."""
    command = [node(), PROGRAM, (client / "src").as_uri(), server.url, "orders"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    assert report["results"] == RESULTS
    return {name for name in report["names"] if "._" not in name}


def test_either_the_client_or_the_server_may_be_upgraded_first(tmp_path: Path) -> None:
    """A program gets the same results in both cases, and no export or method vanishes."""
    release = release_of(max(FORMATS))
    with running() as server:
        released_names = check_program(release.path / "sdk" / "typescript", server)
    server = CoordinatorProcess(tmp_path / "data")
    release.take(server)
    with server:
        current_names = check_program(CLIENT, server)
    assert {"sdk.connect", "locks.request", "lock.token"} <= released_names
    assert released_names - current_names == set()


def test_run_works_with_the_released_server(tmp_path: Path) -> None:
    """`elections.run` needs nothing new from the cluster."""
    server = CoordinatorProcess(tmp_path / "data")
    release_of(max(FORMATS)).take(server)
    with server:
        run_client_tests(["run"], [server])
