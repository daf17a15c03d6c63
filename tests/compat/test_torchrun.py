"""PyTorch's elastic launcher, whose agents rendezvous through a member.

Run ``make compat-clients TORCH=2.13.0``, and then ``make compat ARGS="-k torchrun"``.
"""

from __future__ import annotations

import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess

HERE = Path(__file__).parent / "clients"

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(600)]


@pytest.fixture
def programs(repository: Path) -> Path:
    """Return the folder of the programs of an environment with torch."""
    folder = Path(os.environ.get("COMPAT_CLIENTS", repository / ".data" / "compat-clients"))
    programs = folder / "torch" / "bin"
    if not (programs / "torchrun").is_file():
        pytest.skip(f"torch is not installed in {programs}: make compat-clients TORCH=2.13.0")
    return programs


def test_backend_and_store_meet_torchs_contract(programs: Path, server: CoordinatorProcess) -> None:
    """State changes only by compare-and-set; the store waits for keys and adds to counters."""
    command = [str(programs / "python"), "-B", str(HERE / "drive_rendezvous.py"), str(server.port)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert "all of it works" in done.stdout, done.stderr


def test_agents_rendezvous_again_after_a_failure_or_a_join(
    programs: Path, server: CoordinatorProcess, tmp_path: Path
) -> None:
    """Two agents start, restart after a worker dies, and restart again when a third joins."""
    command = [
        str(programs / "torchrun"),
        "--rdzv-backend=coordinator",
        f"--rdzv-endpoint=127.0.0.1:{server.port}",
        "--rdzv-id=training",
        "--rdzv-conf=last_call_timeout=1",
        "--nnodes=2:3",
        "--max-restarts=3",
        "--local-addr=127.0.0.1",
        str(HERE / "elastic_worker.py"),
        str(tmp_path / "died"),
    ]
    logs = [tmp_path / f"agent-{number}" for number in range(3)]

    def times_logged(what: str) -> int:
        return sum(log.read_text().count(what) for log in logs if log.exists())

    with ExitStack() as stack:

        def start(log: Path) -> subprocess.Popen[bytes]:
            output = stack.enter_context(log.open("wb"))
            agent = subprocess.Popen(command, stdout=output, stderr=output)
            stack.callback(agent.wait)
            stack.callback(agent.terminate)
            return agent

        agents = [start(log) for log in logs[:2]]
        while times_logged("of 2 counts 2") < 4:
            assert [agent.poll() for agent in agents] == [None, None], logs[0].read_text()
            time.sleep(0.1)
        agents.append(start(logs[2]))
        printed = [agent.wait(300) for agent in agents]
        assert printed == [0, 0, 0], "\n".join(log.read_text() for log in logs)
    assert (tmp_path / "died").exists()
    assert times_logged("of 3 counts 3") == 3
