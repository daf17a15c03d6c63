"""The manual's process pool leaves the messages to its parent, whatever the start method."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.docs.blocks import blocks
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]

LAUNCH = """
import multiprocessing, runpy, sys
multiprocessing.set_start_method(sys.argv[1])
runpy.run_path("pool.py", run_name="__main__")
"""


@pytest.mark.parametrize("method", ["forkserver", "spawn"])
def test_the_pool_handles_every_message(method: str, repository: Path, tmp_path: Path) -> None:
    """The second batch arrives when the pool's processes have connected, and none of it fails."""
    program_text = blocks(repository / "docs/building/stopping.md")["pool.py"]
    (tmp_path / "pool.py").write_text(program_text)
    log = tmp_path / "log"
    with running() as server, Client(server.url) as client, log.open("w") as errors:

        def render(pages: range) -> None:
            for page in pages:
                client.topics.publish("pages", str(page))
            block_until("pages", lambda: len(client.kv.range(prefix="rendered/").kvs) == pages.stop)

        settings = {"COORDINATOR_ENDPOINTS": server.url, "PYTHONPATH": str(repository / "sdk")}
        with subprocess.Popen(
            [sys.executable, "-c", LAUNCH, method],
            cwd=tmp_path,
            env=os.environ | settings,
            stderr=errors,
            start_new_session=True,
        ) as program:
            try:
                render(range(10))
                render(range(10, 40))
                assert "Traceback" not in log.read_text()
            finally:
                os.killpg(program.pid, signal.SIGKILL)
