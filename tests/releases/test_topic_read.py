"""The permission ``topic:read`` during and after the upgrade from format 7."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator_sdk.errors import InvalidRequest, UpgradeNeeded
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of, today
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]


def test_the_grant_is_refused_until_the_last_member_is_upgraded(tmp_path: Path) -> None:
    """Both releases refuse it, and the new one says what to do."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    old, new = cluster.members
    release_of(7).take(old)
    grant = "visitors", "topic:read", "default", "users.{user}"
    with cluster:
        with Client(new.url) as client:
            client.auth.add_role("visitors")
            with pytest.raises(UpgradeNeeded, match=r"topic:read .*format 8.*upgrade"):
                client.auth.allow(*grant)
        with Client(old.url) as client, pytest.raises(InvalidRequest):
            client.auth.allow(*grant)
        old.stop()
        today(old)
        old.start()
        block_until("format 8", lambda: new.status()["format"] >= 8)
        Ctl(new.url).ok("role", "grant-permission", *grant)
        with Client(old.url) as client:
            assert [each.name for each in client.auth.role("visitors").domains] == ["users.{user}"]
