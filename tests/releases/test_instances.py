"""Host drains and permanent instances before, during and after the upgrade from format 5."""

from __future__ import annotations

import platform
from pathlib import Path

import pytest

from coordinator_sdk.errors import UpgradeNeeded
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of, today
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]


def statuses(client: Client) -> list[str]:
    return [found.status for found in client.services.discover("orders", statuses=["*"])]


def test_drains_and_permanent_instances_across_an_upgrade(tmp_path: Path) -> None:
    """A drain never ends maintenance, and after the upgrade it outlasts maintenance."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    old, new = cluster.members
    release_of(5).take(old)
    drain = "drain", platform.node()
    with cluster, Client(new.url) as client:
        for name in ("a", "b"):
            client.services.register("orders", instance=name, ttl=120)
        client.services.set_status("orders", "a", "maintenance")
        for member in (old, new):
            with Client(member.url) as operator, pytest.raises(UpgradeNeeded):
                operator.services.register_permanent("database", instance="main")
            Ctl(member.url).ok(*drain)
            assert statuses(client) == ["maintenance", "draining"]
            Ctl(member.url).ok(*drain, "--off")
            assert statuses(client) == ["maintenance", "passing"]

        old.stop()
        today(old)
        old.start()
        block_until("format 6", lambda: new.status()["format"] >= 6)
        assert client.services.register_permanent("database", instance="main").created
        assert client.services.discover("orders", statuses=["maintenance"])[0].sources is None
        Ctl(new.url).ok(*drain)
        client.services.set_status("orders", "b", "maintenance")
        for name in ("a", "b"):
            client.services.set_status("orders", name, "passing")
        assert statuses(client) == ["draining", "draining"]
        Ctl(new.url).ok(*drain, "--off")
        assert statuses(client) == ["passing", "passing"]
