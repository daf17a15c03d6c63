"""Awkward values: names, sizes, numbers, and cron expressions aimed at clock changes."""

import calendar
import random
from datetime import UTC, datetime, timedelta
from functools import cache
from zoneinfo import ZoneInfo, available_timezones

INT64_MAX = (1 << 63) - 1
DAY_MS = 86_400_000

NAMES = ("a", "b", "a.b")
"""Few enough that requests meet the objects of earlier ones."""
ODD_TEXTS = (
    *("", " ", "a/b", "/", "a//b/", "..", "a b", "a%2Fb", "%", "?#&=", "'\"\\", "{0}%s", "-a"),
    *("*", ">", "a.*", "a.>", "*.*", "!a", "a,b", "a:b", "a=b", "a\tb\n", "a\r\x1b[2J\0"),
    *("ÄÖß", "İ", "日本語", "\U0001f600", "e\u0301", "\u202eabc", "\u2028", "\ufeff", "\uffff"),
    *("0", "-1", "²", "٣", "1.0", "1e9", "9" * 30, "1.2", "0000000000000a1b", "a 1"),
    *("x" * 63, "x" * 256, "é" * 128, "\U0001f600" * 64, "x" * 1024, "x" * 4096),
    *(".".join("a" * 16), "a/" * 500 + "b"),
)
KEYS = (b"a", b"b", b"a/b")
ODD_BYTES = (b"", b"\0", b"\xff", b"\xff" * 9, b"a\0", b"\xc3", b"{}", b"null", "é".encode())
SIZES = (4096, 65_536, 65_537, 1 << 20)
NUMBERS = (0, 1, 1, 2, 3, 10, 100)
ODD_NUMBERS = (
    *(-1, 255, 256, 65_535, 65_536, (1 << 31) - 1, 1 << 31, 1 << 32, 1 << 53),
    *(1 << 62, INT64_MAX - 1, INT64_MAX),
)
DURATIONS_MS = (0, 1, 999, 1000, 1000, 5000, 60_000, 60_000, 3_600_000, DAY_MS, 366 * DAY_MS)

_CRON_FIELDS = (
    ("*", "0", "30", "*/15", "59", "*/60", "0-59/7", "5,10"),
    ("*", "0", "2", "23", "*/2", "*/24", "22-23"),
    ("*", "*", "1", "29", "31", "L", "LW", "*/31"),
    ("*", "*", "2", "3", "12", "*/12", "FEB"),
    ("*", "*", "0", "7", "5L", "MON#5", "1-5", "*/7"),
)
_INTERVALS = ("1s", "2s", "1m", "1h30m", "366d", "0d1s")
_ODD_ZONES = (
    *("Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Santiago"),
    *("Africa/Cairo", "Africa/Casablanca", "Antarctica/Troll", "Pacific/Chatham", "America/Nuuk"),
)


def timetable(rng: random.Random) -> tuple[str, str]:
    """Return an interval or cron expression, and a zone; often one that changes its clocks then."""
    zone = rng.choice(_ODD_ZONES if rng.random() < 0.7 else _zones())
    changes = _clock_changes(zone)
    if changes and rng.random() < 0.6:
        return _aimed_at(rng, rng.choice(changes)), zone
    if rng.random() < 0.5:
        return rng.choice(_INTERVALS), zone
    return " ".join(map(rng.choice, _CRON_FIELDS)), zone


def _aimed_at(rng: random.Random, change: datetime) -> str:
    """Return an expression that matches only the hour in which the clocks change, every year."""
    weekday = change.isoweekday() % 7
    is_last = change.day + 7 > calendar.monthrange(change.year, change.month)[1]
    day = f"{weekday}L" if is_last else f"{weekday}#{(change.day + 6) // 7}"
    return f"{rng.choice(_CRON_FIELDS[0])} {change.hour} * {change.month} {day}"


@cache
def _zones() -> list[str]:
    return sorted(available_timezones())


@cache
def _clock_changes(name: str) -> list[datetime]:
    """Return the local times, by the offset before, at which a zone changes within a year."""
    zone, start = ZoneInfo(name), datetime(2030, 1, 1, tzinfo=UTC)
    hours = [start + timedelta(hours=hour) for hour in range(366 * 24)]
    offsets = [hour.astimezone(zone).utcoffset() or timedelta() for hour in hours]
    return [
        hour + before
        for hour, before, after in zip(hours[1:], offsets, offsets[1:], strict=False)
        if before != after
    ]
