"""APScheduler 4, a pre-release that can't be installed beside version 3."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.waiting import block_until

PROGRAM = Path(__file__).parent / "clients" / "elected_scheduler.py"

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(120)]


def test_only_the_leading_scheduler_runs_jobs(server: CoordinatorProcess, repository: Path) -> None:
    """Of two processes only the leader runs due jobs; the other takes over after it."""
    folder = Path(os.environ.get("COMPAT_CLIENTS", repository / ".data" / "compat-clients"))
    python = folder / "apscheduler4" / "bin" / "python"
    if not python.is_file():
        pytest.skip("APScheduler 4 is not installed: make compat-clients")
    environment = {
        **os.environ,
        "COORDINATOR_ENDPOINTS": server.url,
        "PYTHONPATH": str(repository / "sdk"),
    }

    def start() -> subprocess.Popen[str]:
        return subprocess.Popen(
            [python, "-B", PROGRAM], env=environment, stdout=subprocess.PIPE, text=True
        )

    with Client(server.url) as client, start() as first:
        assert first.stdout is not None
        assert [first.stdout.readline() for _ in range(2)] == ["leads\n", "report\n"]
        with start() as second:
            assert second.stdout is not None
            block_until("a candidate", lambda: client.elections.get("reports").waiting)
            first.kill()
            assert first.stdout.read() == ""
            assert [second.stdout.readline() for _ in range(2)] == ["leads\n", "report\n"]
            second.kill()
