"""Members that are started as the page prints it become a cluster by themselves."""

import asyncio
import os
import shutil
import signal
import time
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.docs.blocks import blocks, started
from tests.support.application_role import PASSWORD, add_application

READY_SECONDS = 90

pytestmark = [pytest.mark.timeout(600), pytest.mark.process]  # Others may have the ports first.


def wait_for(ports: tuple[int, ...], names: set[str]) -> None:
    """Wait for a cluster of these names that every member serves."""
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    deadline = time.monotonic() + READY_SECONDS
    with Client(*urls, connect_timeout=READY_SECONDS, timeout=READY_SECONDS) as client:
        while {member.name for member in client.cluster.members()} != names:
            assert time.monotonic() < deadline
            time.sleep(0.05)
        client.kv.put("greeting", "hello")
    for url in urls:
        with Client(url, connect_timeout=READY_SECONDS) as client:
            greeting = client.kv.get("greeting")
        assert greeting is not None
        assert greeting.value == b"hello"


@pytest.mark.slow
def test_members_form_a_cluster_by_their_addresses(repository: Path, tmp_path: Path) -> None:
    """Members that are given all addresses form a cluster."""
    block = blocks(repository / "docs/operating/cluster.md")["static.sh"]
    ports = (12379, 22379, 32379)
    with started(block, tmp_path, ports):
        wait_for(ports, {"a", "b", "c"})


@pytest.mark.slow
def test_an_added_member_takes_part(repository: Path, tmp_path: Path) -> None:
    """A member that is added as printed serves a running application once the others are gone."""
    shell = blocks(repository / "docs/operating/cluster.md")
    pause = f"until [ -e connected ]; do sleep 0.2; done; export COORDCTL_USER='root:{PASSWORD}'"
    ports = (12379, 22379, 32379, 24379)
    first, added = "http://127.0.0.1:12379", "http://127.0.0.1:24379"
    with started("\n".join((shell["static.sh"], pause, shell["join.sh"])), tmp_path, ports):
        wait_for(ports[:3], {"a", "b", "c"})
        options = {"connect_timeout": READY_SECONDS, **asyncio.run(add_application(first))}
        with Client(first, **options) as application:
            (tmp_path / "connected").touch()
            application.kv.put("shop/stock", "12")
            with Client(added, **options) as newcomer:
                assert newcomer.kv.get("shop/stock") is not None
                assert {each.name for each in newcomer.cluster.members()} == {"a", "b", "c", "d"}
            for _ in range(2):  # The second answer follows the new list of members.
                application.kv.get("shop/stock")
            for name in "abc":
                os.kill(int((tmp_path / f".data/{name}.pid").read_text()), signal.SIGKILL)
            assert application.kv.get("shop/stock", serializable=True) is not None


@pytest.mark.slow
def test_members_form_a_cluster_by_a_token(repository: Path, tmp_path: Path) -> None:
    """Members that meet at a token of a running coordinator form a cluster."""
    if shutil.which("curl") is None:
        pytest.skip("curl is not installed")
    block = blocks(repository / "docs/extras/cluster-bootstrap.md")["discovery.sh"]
    with running() as server:
        block = block.replace("http://127.0.0.1:2379", server.url)
        ports = (12479, 22479, 32479)
        with started(block, tmp_path, ports):
            wait_for(ports, {"n1", "n2", "n3"})
