"""Instances that release 0.5.2 stored get a status for each source when they next change."""

from __future__ import annotations

import platform
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import release_of, today
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

REGISTER = """
import os, sys
from coordinator_sdk.sync import Client

with Client(sys.argv[1]) as client:
    held = [client.services.register("orders", instance=name, ttl=120) for name in "ab"]
    client.services.set_status("orders", "a", "maintenance")
    os._exit(0)  # The instances stay registered.
"""


def statuses(client: Client) -> list[str]:
    return [found.status for found in client.services.discover("orders", statuses=["*"])]


def test_a_drain_outlasts_the_maintenance_of_a_stored_instance(tmp_path: Path) -> None:
    server = CoordinatorProcess(tmp_path / "data")
    release_of(5).take(server)
    with server:
        done = release_of(5).run("-c", REGISTER, server.url)
        assert done.returncode == 0, done.stderr
    today(server)
    drain = "drain", platform.node()
    with server, Client(server.url) as client:
        assert client.services.discover("orders", statuses=["maintenance"])[0].sources is None
        Ctl(server.url).ok(*drain)
        client.services.set_status("orders", "b", "maintenance")
        for name in ("a", "b"):
            client.services.set_status("orders", name, "passing")
        assert statuses(client) == ["draining", "draining"]
        Ctl(server.url).ok(*drain, "--off")
        assert statuses(client) == ["passing", "passing"]
