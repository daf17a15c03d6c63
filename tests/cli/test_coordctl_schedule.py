"""coordctl schedule against a real coordinator."""

import json

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]


@pytest.mark.medium
def test_schedule_commands(server: CoordinatorProcess) -> None:
    """Schedules are listed and shown, run by hand, paused, resumed and removed."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    with Client(server.url) as client:

        @client.schedules.every("0 3 * * *", "nightly", zone="Europe/Berlin")
        def nightly() -> None:
            raise ValueError("no paper")

        client.schedules.ready()
        assert "will run as soon as a worker is ready" in ctl.ok("schedule", "run", "nightly")
        with client.kv.watch(prefix=b"", system=True) as changes:
            while (
                not (found := client.schedules.get("nightly")).runs[0].ended_ms or not found.next_ms
            ):
                next(changes)
        titles, row = ctl.ok("schedule", "ls").splitlines()
        assert titles.split() == ["SCHEDULE", "EVERY", "ZONE", "NEXT", "WORKERS", "LAST", "RUN"]
        assert row.startswith("nightly")
        assert "failed, " in row
        shown = ctl.ok("schedule", "show", "nightly")
        assert "nightly runs every 0 3 * * * (Europe/Berlin); next: in " in shown
        assert "ValueError: no paper" in shown
        assert ctl.ok("schedule", "pause", "nightly") == "schedule nightly paused\n"
        assert ctl.ok("schedule", "pause", "nightly") == "schedule nightly is already paused\n"
        assert json.loads(ctl.ok("schedule", "show", "nightly", "-w", "json"))["paused"]
        assert ctl.ok("schedule", "resume", "nightly") == "schedule nightly resumed\n"
    assert "no worker is ready" in ctl.ok("schedule", "show", "nightly")
    assert ctl.ok("schedule", "rm", "nightly") == "schedule nightly removed\n"
    assert ctl.ok("schedule", "ls").splitlines()[1:] == []
    ctl.end()
