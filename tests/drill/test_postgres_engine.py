"""A short form of the drill of replicas on PostgreSQL."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.engines.postgres.log import SESSIONS_MAX
from tests.drill.postgres_engine import postgres_faults
from tests.drill.postgres_events import postgres_events


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(400)
async def test_replicas_on_postgresql_lose_nothing(tmp_path: Path) -> None:
    """After one round of each fault, including failovers, interrupted commits and table locks,
    everything acknowledged is there once, reads were linearizable, no lock or session was lost, and
    the database sessions stayed bounded; when the database is rolled back, the replicas stop."""
    report = await postgres_faults(tmp_path, seconds=1)
    assert report["violations"] == []
    assert report["locks_lost"] == []
    assert report["sessions_lost"] == 0
    assert report["commits_interrupted"] > 0
    assert 0 < report["most_database_sessions_of_a_replica"] <= SESSIONS_MAX
    assert report["after_it_was_put_back"] == "all stopped"


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_ordinary_database_events_need_no_operator(tmp_path: Path) -> None:
    report = await postgres_events(tmp_path, seconds=4)
    assert report["violations"] == []
