"""How the availability drill measures gaps, judges its rows and writes its table."""

from __future__ import annotations

import asyncio
import json
from contextvars import Context
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock, call

import pytest

from tests.drill.availability import scenario
from tests.drill.availability.firewall import FirewalledLoop, open_ports
from tests.drill.availability.links import Network, Side
from tests.drill.availability.page import BEGIN, END, PAGE, write_page
from tests.drill.availability.probes import Probe, has_lost_lock, longest_gap, service
from tests.drill.availability.results import HUNG_DISK, STANDBY, verdict


def measured(system: str, **changes: object) -> dict[str, Any]:
    """Return the measurement of an uneventful trial, with some changes."""
    return {
        "system": system,
        "round_trip_ms": 80,
        "fault": "leader-pause",
        "route": "direct",
        "lost_locks": 0,
        "gap_s": 1.0,
        "failed_calls": 0,
        "link_lag_p99_ms": 2.0,
        "fault_took_effect": True,
        **changes,
    }


@pytest.mark.parametrize(
    ("successes", "expected"),
    [
        ([11, 12, 18, 19], (6, 2)),
        ([1, 17, 19], (7, 0)),
        ([11, 12, 99], (8, 2)),
        ([], (10, 0)),
    ],
)
def test_a_gap_may_reach_either_end(successes: list[float], expected: tuple[int, int]) -> None:
    """Service that never returns is a gap too, and time outside the period does not count."""
    assert longest_gap(successes, 10, 20) == expected


def test_a_served_client_does_not_hide_a_stalled_one() -> None:
    """A row has the gap of its worst probe, and the calls of all probes."""
    served, stalled = Probe(AsyncMock(), ()), Probe(AsyncMock(), ())
    served.successes = [12, 14, 16, 18]
    stalled.successes = [11, 19]
    stalled.failures = [5, 16]
    expected = {"gap_s": 8, "gap_began_s": 1, "successful_calls": 6, "failed_calls": 1}
    assert service([served, stalled], 10, 20) == expected


@pytest.mark.medium
async def test_a_failed_call_is_no_service() -> None:
    """A client's error counts as a failure, and any other exception ends the trial."""
    probe = Probe(AsyncMock(side_effect=[OSError, None, KeyError]), (OSError,))
    with pytest.raises(ExceptionGroup):
        await probe.run()
    assert (len(probe.failures), len(probe.successes)) == (1, 1)


@pytest.mark.parametrize("answer", [True, False, OSError, TimeoutError])
async def test_only_a_confirmed_lock_counts_as_kept(answer: object) -> None:
    """An error or a missing answer counts as a lost lock."""
    holder = Mock(errors=(OSError,), holds_lock=AsyncMock(side_effect=[answer]))
    assert await has_lost_lock(holder) == (answer is not True)


def test_a_partition_holds_back_one_members_traffic() -> None:
    """Other links keep working, and the held data arrives in order afterward."""
    network = Network(round_trip=0)
    network.isolated = "m1"
    cut, healthy = (Mock(asyncio.Transport, is_closing=lambda: False) for _ in range(2))
    for name, transport in (("m1", cut), ("m2", healthy)):
        side = Side(network, {name, "m3"})
        side.connection_made(transport)
        side.send(b"a")
        side.send(b"b")
    assert cut.mock_calls == []
    network.heal()
    assert cut.mock_calls == healthy.mock_calls == [call.write(b"a"), call.write(b"b")]


def test_only_coordinators_lost_locks_fail_the_drill() -> None:
    """A lock that etcd loses is only reported."""
    assert verdict([measured("coordinator"), measured("etcd", lost_locks=1)], [])["passed"]
    assert not verdict([measured("coordinator", lost_locks=1), measured("etcd")], [])["passed"]


def test_what_was_not_measured_does_not_pass() -> None:
    """A missing, aborted or invalid trial fails the drill."""
    assert not verdict([], [])["passed"]
    assert not verdict([measured("coordinator")], ["etcd did not start"])["passed"]
    assert not verdict([measured("coordinator", fault_took_effect=False)], [])["passed"]


def test_a_longer_gap_is_reported_and_marked(tmp_path: Path) -> None:
    """A longer gap is no failure, a tie is not marked, and the rest of the page stays as it is."""
    measurements = [
        measured("coordinator", gap_s=1.1),
        measured("coordinator", route="HAProxy"),
        measured("etcd", route="HAProxy"),
        measured("etcd", lost_locks=1),
        measured("coordinator", round_trip_ms=1, gap_s=1.7),
    ]
    report = {
        "taken_at": "2000-01-01T00:00:00Z",
        "machine": {"cores": 2, "cpu": "a CPU"},
        "fault_seconds": 60,
        "etcd_version": "3",
        "cpu_busy_percent": 50,
        "skipped": [],
        **verdict(measurements, []),
    }
    assert report["passed"]
    assert report["behind_etcd"] == ["80 ms, leader-pause, direct"]

    page = tmp_path / PAGE.name
    before = PAGE.read_text(encoding="utf-8")
    page.write_text(before, encoding="utf-8")
    write_page(report, page)
    after = page.read_text(encoding="utf-8")
    assert "| direct | 0 (1) | **1.1 (1.0)** |" in after
    assert "| HAProxy | 0 (0) | 1.0 (1.0) |" in after
    assert after.split(BEGIN)[0] == before.split(BEGIN)[0]
    assert after.split(END)[1] == before.split(END)[1]
    write_page({**report, "errors": ["etcd-1ms: it did not start"]}, page)
    assert "etcd-1ms" in page.read_text(encoding="utf-8")
    with pytest.raises(SystemExit):
        write_page({**report, "rows": []}, page)


def test_goals_apply_to_valid_trials_of_nearby_clients_with_a_standby() -> None:
    """A waiter that never gets its lock misses its goal."""
    measurements = [
        measured("coordinator", route=STANDBY, round_trip_ms=1, gap_s=2.5),
        measured("coordinator", route=STANDBY, gap_s=2.6),
        measured("coordinator", route=STANDBY, fault=HUNG_DISK, waiter_s=None),
        measured("coordinator", route=STANDBY, round_trip_ms=200),
        measured("coordinator", route=STANDBY, round_trip_ms=2, fault_took_effect=False),
        measured("coordinator"),
    ]
    judged = [(goal["measured_s"], goal["met"]) for goal in verdict(measurements, [])["goals"]]
    assert judged == [(2.5, True), (2.6, False), (None, False)]


async def test_a_failed_trial_costs_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next trial runs and is saved, and the drill fails."""
    rows = [measured("coordinator")]
    monkeypatch.setattr(scenario, "Cluster", MagicMock())
    monkeypatch.setattr(scenario, "trial", AsyncMock(side_effect=[RuntimeError, rows]))
    faults = [HUNG_DISK, "leader-pause"]
    report = await scenario.availability(tmp_path / "run", 1, [80], faults, ["coordinator"])
    assert (len(report["errors"]), len(report["rows"]), report["passed"]) == (1, 1, False)
    assert json.loads((tmp_path / scenario.RAW_RESULTS).read_text()) == rows


def test_a_timer_with_its_own_context_stays_behind_the_firewall():
    """The SDK's timer has one, and starts the connections with which a client compares members."""

    async def scene() -> object:
        loop = asyncio.get_running_loop()
        seen = loop.create_future()
        open_ports.set({1})
        loop.call_later(0, lambda: seen.set_result(open_ports.get(None)), context=Context())
        return await seen

    with asyncio.Runner(loop_factory=FirewalledLoop) as runner:
        assert runner.run(scene()) == {1}
