"""Computes the planned times of a schedule from its cron expression or interval.

Used only to validate a request, to show a run's UTC offset, and by the leader, which proposes the
results. Never used in ``apply``: zone tables differ between members.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Final
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from coordinator.api.field_rules import invalid

FIELDS: Final = 5
UNITS_SECONDS: Final = {"d": 86_400, "h": 3600, "m": 60, "s": 1}
INTERVAL: Final = re.compile(r"(?:(\d{1,9})d)?(?:(\d{1,9})h)?(?:(\d{1,9})m)?(?:(\d{1,9})s)?")
INTERVAL_SECONDS_MAX: Final = 366 * 86_400


class Timetable:
    """The planned times of a schedule; all in milliseconds of Unix time, and whole seconds.

    * A local time that the zone skips is replaced by the next one that exists.
    * A local time that occurs twice is planned once, at its first occurrence.
    * A minute or hour that begins with ``*`` follows elapsed time, even when the clocks change.
    * Intervals count from midnight UTC of 1 January 1970, whenever the schedule was defined.

    Raises:
        InvalidRequest: It names the field and the rule.
    """

    def __init__(self, every: str, zone: str) -> None:
        self._zone = _zone_of(zone)
        self._interval_ms = _interval_ms(every)
        self._every = " ".join(every.split())
        if not self._interval_ms:
            self._check()

    def _check(self) -> None:
        count = len(self._every.split())
        if count != FIELDS:
            raise invalid(
                "every",
                f"{self._every!r} has {count} fields: a cron expression has {FIELDS}, minute hour "
                "day month weekday, and an interval looks like 30s, 5m or 1h30m",
            )
        try:
            next(CronSim(self._every, datetime(2024, 1, 1, tzinfo=UTC)))
        except CronSimError as error:
            raise invalid("every", f"{self._every!r}: {str(error).lower()}") from None
        except StopIteration:
            raise invalid("every", f"{self._every!r} matches no date") from None

    def after(self, at_ms: int) -> int:
        """Return the first planned time after some time.

        Raises:
            InvalidRequest: There is none, because the zone skips every time that matches.
        """
        if self._interval_ms:
            return (at_ms // self._interval_ms + 1) * self._interval_ms
        for moment in CronSim(self._every, _moment(at_ms, self._zone)):
            planned_ms = int(moment.timestamp()) * 1000
            if planned_ms > at_ms:  # Else this local time is occurring for the second time.
                return planned_ms
        raise invalid(
            "every",
            f"{self._every!r} never runs in {self._zone}: its times are all in the hour that is "
            "skipped when the clocks go forward",
        )

    def latest(self, planned_ms: int, now_ms: int) -> int:
        """Return the last planned time that has come by now; ``planned_ms`` is one of them."""
        if self._interval_ms:
            return now_ms // self._interval_ms * self._interval_ms
        none_since_ms = now_ms  # Binary search, on whole seconds.
        while planned_ms < none_since_ms:
            middle_ms = max(planned_ms, (planned_ms + none_since_ms) // 2000 * 1000)
            next_ms = self.after(middle_ms)
            if next_ms <= now_ms:
                planned_ms = next_ms
            else:
                none_since_ms = middle_ms
        return planned_ms

    def offset_s(self, at_ms: int) -> int:
        """Return the zone's offset from UTC at some time, in seconds."""
        offset = _moment(at_ms, self._zone).utcoffset()
        assert offset is not None
        return round(offset / timedelta(seconds=1))


@lru_cache(maxsize=4096)
def timetable_of(every: str, zone: str) -> Timetable:
    """Return the cached `Timetable` of a cron expression or interval."""
    return Timetable(every, zone)


def _moment(at_ms: int, zone: tzinfo) -> datetime:
    return datetime.fromtimestamp(at_ms // 1000, zone)


def _interval_ms(every: str) -> int:
    """Parse an interval; 0 if the text is not one."""
    matched = INTERVAL.fullmatch(every)
    if matched is None or not every:
        return 0
    seconds = sum(
        int(count or 0) * unit_s
        for count, unit_s in zip(matched.groups(), UNITS_SECONDS.values(), strict=True)
    )
    if not 1 <= seconds <= INTERVAL_SECONDS_MAX:
        raise invalid(
            "every", f"{every!r}: an interval is from 1s to {INTERVAL_SECONDS_MAX // 86_400}d"
        )
    return seconds * 1000


def _zone_of(name: str) -> tzinfo:
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (ValueError, OSError, KeyError, ImportError, RecursionError):
        # A malformed name, a folder or no such zone; zoneinfo imports each folder as a package.
        raise invalid(
            "zone", f"{name[:100]!r} is unknown; use a name such as Europe/Berlin"
        ) from None
