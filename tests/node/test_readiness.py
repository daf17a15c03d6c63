"""When a starting member says that it is ready."""

from pathlib import Path

import pytest

from coordinator.node.node import Node
from coordinator.testing import EmbeddedMember

ANY_PORT = "http://127.0.0.1:0"


async def test_a_new_member_is_not_ready_before_it_has_published_its_format(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """It has a leader by then, but would refuse the newest commands as needing an upgrade."""
    publish, readiness = Node._publish_member, []

    async def watched_publish(node: Node) -> bool:
        readiness.append(node.is_ready())
        is_published = await publish(node)
        readiness.append(node.is_ready())
        return is_published

    monkeypatch.setattr(Node, "_publish_member", watched_publish)
    ports = "--listen-client-urls", ANY_PORT, "--listen-peer-urls", ANY_PORT
    member = EmbeddedMember(["--data-dir", str(tmp_path), *ports])
    await member.start()
    await member.stop()
    assert readiness == [False, True]
