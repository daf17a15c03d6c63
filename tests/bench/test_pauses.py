"""Pauses at the limits: the longest gap is found, and the manual has the measured figures."""

from __future__ import annotations

import asyncio
import shutil
from itertools import accumulate, chain, repeat
from pathlib import Path

import pytest

from tests.bench.pauses import __main__ as pauses
from tests.bench.pauses import table
from tests.bench.pauses.bystander import Pause, Probe


async def test_a_pause_after_the_load_counts() -> None:
    """A probe goes on until the member is quiet, because a load may leave work behind."""
    gaps_ms = chain([1.0, 300.0, 1.0], repeat(20.0, 20), [700.0], repeat(1.0))
    probe = Probe(lambda: asyncio.sleep(0), accumulate(gaps_ms).__next__)
    running = asyncio.create_task(probe.run())
    await probe.settle()
    running.cancel()
    await asyncio.wait([running])
    assert [probe.take(), probe.take()] == [700.0, 0.0]


def test_the_pages_show_the_results_of_every_group() -> None:
    """The table is exactly what the stored results generate."""
    outcomes = table.stored()
    assert list(outcomes) == list(pauses.NAMES)
    assert table.section(outcomes) in table.PAGE.read_text()
    assert table.longest_renewal(outcomes) in table.MANUAL.read_text()


def test_the_table_lists_only_long_pauses() -> None:
    """A long pause of either kind is enough."""
    loads = {"Writes": Pause(900.0, 3.0), "Renewals": Pause(3.0, 900.0), "Short": Pause(3.0, 3.0)}
    section = table.section({"locks": table.Outcome("today", loads)})
    assert [title for title in loads if f"| {title} |" in section] == ["Writes", "Renewals"]


def test_a_run_replaces_only_its_groups(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Checks and smaller runs record nothing, and a check fails until a long pause is stated."""
    for name in ("PAGE", "MANUAL", "RESULTS"):
        monkeypatch.setattr(table, name, Path(shutil.copy(getattr(table, name), tmp_path)))
    outcome = table.Outcome("today", {"A new load": Pause(900.0, 3.0)})
    monkeypatch.setattr(pauses, "measure", lambda group, part: outcome)
    before = table.stored()
    assert pauses.main(["locks", "--check"]) == 1
    assert pauses.main(["locks", "--part", "10"]) == 0
    assert table.stored() == before
    assert pauses.main(["locks"]) == 0
    assert table.stored() == before | {"locks": outcome}
    assert table.section(table.stored()) in table.PAGE.read_text()
    assert pauses.main(["locks", "--check"]) == 0
