"""When a schedule runs: cron expressions, zones, intervals."""

from __future__ import annotations

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.recipes.schedules.timetable import Timetable
from coordinator_sdk.errors import InvalidRequest

HOUR_MS = 3_600_000
BERLIN = "Europe/Berlin"


def ms(text: str, zone: str = "UTC") -> int:
    """Give the Unix time of a moment as a clock of the zone shows it."""
    return int(datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone)).timestamp()) * 1000


def planned(every: str, zone: str, begin: str, count: int) -> list[str]:
    """Give the next planned times after some time, in UTC."""
    timetable, at_ms, found = Timetable(every, zone), ms(begin), []
    for _ in range(count):
        at_ms = timetable.after(at_ms)
        found.append(f"{datetime.fromtimestamp(at_ms / 1000, UTC):%m-%d %H:%M}")
    return found


def test_a_time_skipped_by_dst_runs_at_the_next_valid_one():
    """In the night when 2:30 is skipped, what is planned for it runs at 3:00, once."""
    found = planned("30 2 * * *", BERLIN, "2026-03-28T00:00", 3)
    assert found == ["03-28 01:30", "03-29 01:00", "03-30 00:30"]


def test_a_time_repeated_by_dst_runs_once():
    """In the night when the clocks show 2:30 twice, what is planned for it runs the first time."""
    found = planned("30 2 * * *", BERLIN, "2026-10-24T00:00", 3)
    assert found == ["10-24 00:30", "10-25 00:30", "10-26 01:30"]
    between = Timetable("30 2 * * *", BERLIN).after(ms("2026-10-25T01:10"))
    assert between == ms("2026-10-26T01:30"), "nor does it when planned in the repeated hour"


def test_a_wildcard_hour_follows_elapsed_time_across_dst():
    """Every half hour is every half hour, whatever the clocks show."""
    for begin in ("2026-03-28T22:00", "2026-10-24T22:00"):
        timetable, at_ms = Timetable("*/30 * * * *", BERLIN), ms(begin)
        for _ in range(12):
            assert timetable.after(at_ms) == at_ms + HOUR_MS // 2
            at_ms = timetable.after(at_ms)


@pytest.mark.medium
@given(
    st.sampled_from(
        ["* * * * *", "*/7 * * * *", "30 2 * * *", "0 3 * * 1", "0 0 1 * *", "90s", "1h", "3d"]
    ),
    st.sampled_from(["UTC", BERLIN, "America/New_York", "Australia/Lord_Howe"]),
    st.integers(1_700_000_000, 1_900_000_000),
    st.integers(0, 40 * 24 * 3600),
)
def test_the_latest_planned_time_is_the_last_one_due(every: str, zone: str, begin: int, away: int):
    """After any outage the latest planned time is due, and the one after it is not."""
    timetable = Timetable(every, zone)
    first_ms = timetable.after(begin * 1000)
    now_ms = first_ms + away * 1000
    latest_ms = timetable.latest(first_ms, now_ms)
    assert first_ms <= latest_ms <= now_ms < timetable.after(latest_ms)


@pytest.mark.parametrize(
    ("every", "plain"),
    [
        ("@daily", "0 0 * * *"),
        (" @Weekly", "0 0 * * 0"),
        ("@hourly", "0 * * * *"),
        ("@annually", "0 0 1 1 *"),
        (" 5m", "5m"),
        ("0 9 * * sat-sun", "0 9 * * 6,0"),
        ("0 9 * * FRI-MON/2", "0 9 * * 5,0"),
        ("0 9 * * 7-2", "0 9 * * 0-2"),
        ("0 12,22-6/3 * * *", "0 12,22,1,4 * * *"),
        ("58-1 0 30-2 nov-feb *", "58,59,0,1 0 30,31,1,2 11,12,1,2 *"),
    ],
)
def test_macros_and_wrapping_ranges(every: str, plain: str):
    """The extended syntax has the times of its plain form."""
    assert planned(every, BERLIN, "2026-03-01", 40) == planned(plain, BERLIN, "2026-03-01", 40)


@pytest.mark.parametrize(
    ("every", "times"),
    [
        ("0 0 1 * MON", ["06-01 00:00", "06-08 00:00"]),
        ("0 0 */2 * MON", ["06-01 00:00", "06-15 00:00"]),
        ("0 0 L * *", ["05-31 00:00", "06-30 00:00"]),
        ("0 0 LW * *", ["05-29 00:00", "06-30 00:00"]),
        ("0 0 * * 5L", ["05-29 00:00", "06-26 00:00"]),
        ("0 0 * * SAT#2", ["06-13 00:00", "07-11 00:00"]),
        ("*/90 * * * *", ["05-26 01:00", "05-26 02:00"]),
    ],
)
def test_the_rules_of_the_manual(every: str, times: list[str]):
    """Day and weekday, ``L``, ``LW``, ``#`` and large steps mean what the manual says."""
    assert planned(every, "UTC", "2026-05-26", 2) == times


@pytest.mark.medium
@pytest.mark.parametrize(
    "zone", ["UTC", BERLIN, "America/Santiago", "America/Nuuk", "Australia/Lord_Howe"]
)
@pytest.mark.parametrize("every", ["30 0,2,23 * * *", "0 */5 * * *", "0 3 1 * SUN", "7h"])
def test_counting_planned_times_agrees_with_listing_them(every: str, zone: str):
    """The count and the last times are right across a year with its clock changes."""
    timetable, end_ms = Timetable(every, zone), ms("2027-01-03T12:00")
    times = [timetable.after(ms("2026-01-01T12:00"))]
    while (next_ms := timetable.after(times[-1])) < end_ms:
        times.append(next_ms)
    assert timetable.between(times[0], end_ms, 9) == (len(times), times[-9:])
    assert timetable.between(times[3] + 1, times[6], 9) == (2, times[4:6])


def test_intervals_count_from_a_fixed_origin():
    """Intervals are counted from a fixed moment, and read in days, hours, minutes and seconds."""
    assert Timetable("30s", "UTC").after(61_234) == 90_000
    assert Timetable("1h30m", "UTC").after(1) == 5_400_000
    assert Timetable("1d", BERLIN).after(1) == 24 * HOUR_MS


def test_the_offset_is_that_of_the_planned_time():
    """The offset is that of the zone at the planned time."""
    timetable = Timetable("0 3 * * *", BERLIN)
    assert timetable.offset_s(ms("2026-01-01T00:00")) == 3600
    assert timetable.offset_s(ms("2026-07-01T00:00")) == 7200


@pytest.mark.parametrize(
    ("every", "zone", "words"),
    [
        ("", "UTC", "every: '' has 0 fields"),
        ("0 3 * *", "UTC", "every: '0 3 . .' has 4 fields"),
        ("0 0 3 * * *", "UTC", "6 fields"),
        ("@reboot", "UTC", "every: '@reboot' is not one of @yearly"),
        ("0 24-3 * * *", "UTC", "bad hour"),
        ("0 22-6/0 * * *", "UTC", "bad hour"),
        ("60 * * * *", "UTC", "bad minute"),
        ("0 0 30 2 *", "UTC", "every: "),
        ("0s", "UTC", "from 1s"),
        ("400d", "UTC", "from 1s"),
        ("1s", "Mars/Olympus", "zone: 'Mars/Olympus' is not a known time zone"),
        ("1s", "../../etc/passwd", "zone: "),
        ("1s", "", "zone: "),
        ("1s", "Europe", "zone: "),
    ],
)
def test_an_invalid_plan_is_rejected(every: str, zone: str, words: str):
    """An invalid plan is rejected, naming the field and the rule."""
    with pytest.raises(InvalidRequest, match=words):
        Timetable(every, zone)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("zone", "day"),
    [
        ("Pacific/Chatham", "2027-04-04"),  # from 03:45 to 02:45
        ("Pacific/Chatham", "2027-09-26"),
        ("Australia/Lord_Howe", "2027-04-04"),  # by half an hour
        ("Australia/Lord_Howe", "2027-10-03"),
        ("America/Havana", "2027-11-07"),  # at midnight
        ("America/Santiago", "2027-04-04"),
        ("Antarctica/Troll", "2027-10-31"),  # by two hours
    ],
)
def test_wildcards_follow_unusual_clock_changes(zone: str, day: str) -> None:
    """The planned times are exactly the instants at which the local clock matches."""
    start = int(datetime.fromisoformat(f"{day}T00:00Z").timestamp()) - 86_400
    instants = range(start, start + 3 * 86_400, 300)
    clock = {at * 1000: datetime.fromtimestamp(at, ZoneInfo(zone)) for at in instants}
    for hour in (23, 0, 1, 2, 3, 4):
        timetable = Timetable(f"*/10 {hour} * * *", zone)
        expected = [at for at, on in clock.items() if on.hour == hour and on.minute % 10 == 0]
        assert timetable.between(min(clock), max(clock) + 1, 100) == (len(expected), expected)
        for at in range(min(clock), expected[-1], 900_000):
            assert timetable.after(at) == min(each for each in expected if each > at)
