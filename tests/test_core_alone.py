"""The four main features need neither the recipes nor other products' APIs."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.blocks import blocks

MEMBER = """
import asyncio, os, sys

sys.modules["coordinator.recipes"] = sys.modules["coordinator.compat"] = None  # Imports fail.

from coordinator.app import build_app
from coordinator.config import Config
from coordinator.domains.elections.api import API as elections
from coordinator.domains.locks.api import API as locks
from coordinator.domains.services.api import API as services
from coordinator.domains.topics.api import API as topics
from coordinator.engines.select import engine_of
from coordinator.node.node import Node
from coordinator.server.server import Server, listen

async def main():
    urls, domains = ("http://127.0.0.1:0",), (services, topics, locks, elections)
    config = Config(data_dir="data", listen_client_urls=urls, advertise_client_urls=urls,
                    listen_peer_urls=urls)
    sockets = listen(config)
    node = Node(config, [api.domain for api in domains], engine_of(config))
    await node.start()
    app = build_app(node, domains)
    server = Server(app, app.state.serving, sockets)
    await server.startup()
    serving = asyncio.ensure_future(server.until_stopped())
    os.environ["COORDINATOR_ENDPOINTS"] = f"http://127.0.0.1:{sockets[0][0].getsockname()[1]}"
    program = await asyncio.create_subprocess_exec(sys.executable, "quickstart.py")
    status = await program.wait()
    server.stop()
    await serving
    await node.stop()
    return status

sys.exit(asyncio.run(main()))
"""


@pytest.mark.process
@pytest.mark.medium
def test_the_core_alone_serves_the_quick_start(repository: Path, tmp_path: Path) -> None:
    (tmp_path / "quickstart.py").write_text(blocks(repository / "README.md")["quickstart.py"])
    done = subprocess.run(
        [sys.executable, "-c", MEMBER], cwd=tmp_path, capture_output=True, text=True, timeout=50
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("found reports at 127.0.0.1:8080\nheld with fencing token ")
    assert done.stdout.endswith("received nightly\n")
