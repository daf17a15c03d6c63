"""The README is true: its program is taken from the page and runs as it is printed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks


@pytest.mark.process
def test_the_quick_start_runs(server: CoordinatorProcess, repository: Path, tmp_path: Path) -> None:
    """The README's program finds a server on another port, discovers its instance, takes the lock,
    makes a guarded write, and receives its message."""
    programs = blocks(repository / "README.md")
    assert list(programs) == ["quickstart.py"]
    (tmp_path / "quickstart.py").write_text(programs["quickstart.py"])
    done = subprocess.run(
        [sys.executable, "quickstart.py"],
        cwd=tmp_path,
        env={**os.environ, "COORDINATOR_ENDPOINTS": server.url},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("found reports at 127.0.0.1:8080\nheld with fencing token ")
    assert done.stdout.endswith("received nightly\n")
    with Client(server.url) as client:
        assert client.kv.get("reports/last") is not None
