"""Schedules follow the packaged time zone database, whatever the host has."""

import zoneinfo
from importlib.resources import files
from pathlib import Path

import pytest

from coordinator.recipes.schedules.timetable import Timetable
from coordinator.recipes.schedules.zones import packaged_zone


@pytest.mark.parametrize(("zone", "hour"), [("Asia/Tokyo", 3), ("Asia/Only_Here", 12)])
def test_the_packaged_rules_apply(tmp_path: Path, zone: str, hour: int) -> None:
    """On this host, the zone has the rules of UTC; ``hour`` is its noon in UTC."""
    (tmp_path / "Asia").mkdir()
    (tmp_path / zone).write_bytes((files("tzdata") / "zoneinfo/UTC").read_bytes())
    (tmp_path / "tzdata.zi").write_text("# version 2999a")
    zoneinfo.reset_tzpath([tmp_path])
    packaged_zone.cache_clear()
    try:
        assert Timetable("0 12 * * *", zone).after(0) == hour * 3_600_000
    finally:
        zoneinfo.reset_tzpath()
        packaged_zone.cache_clear()
