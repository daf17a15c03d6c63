"""Computes the planned times of a schedule from its cron expression or interval.

Used only to validate a request, to show a run's UTC offset, and by the leader, which proposes the
results. Never used in ``apply``: zone tables differ between members.

An expression that follows elapsed time can miss a run if the clocks change by half an hour, or add
one if they skip midnight.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Final

from cronsim import CronSim, CronSimError

from coordinator.api.field_rules import invalid
from coordinator.recipes.schedules.zones import packaged_zone
from coordinator_sdk.protocol._cron import check_expression, expand, interval_ms

if TYPE_CHECKING:
    from collections.abc import Iterator

_SEARCHED_YEARS: Final = 50
_DAY: Final = timedelta(days=1)
_DAY_MS: Final = 86_400_000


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
        self._interval_ms = interval_ms(every)
        self._every = " ".join(every.split())
        self._expanded = expand(self._every)
        if not self._interval_ms:
            self._check()

    def _check(self) -> None:
        check_expression(self._every)
        try:
            next(CronSim(self._expanded, datetime(2024, 1, 1, tzinfo=UTC)))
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
        for planned_ms in _times_from(self._expanded, _moment(at_ms, self._zone)):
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

    def between(self, start_ms: int, end_ms: int, limit: int) -> tuple[int, list[int]]:
        """Count the planned times from ``start_ms`` up to, but not including, ``end_ms``.

        The cost grows with the number of days, not with the number of planned times.

        Returns:
            Their number, and the last ``limit`` of them in ascending order.
        """
        if step := self._interval_ms:
            times = range(-(-start_ms // step) * step, end_ms, step)
            return len(times), list(times[max(0, len(times) - limit) :])
        count, last = 0, list[int]()
        day = _moment(end_ms, self._zone).date() + _DAY
        next_day_ms = self._midnight_ms(day + _DAY)
        while next_day_ms > start_ms:
            day_ms = self._midnight_ms(day)
            if next_day_ms - day_ms != _DAY_MS or day_ms - self._midnight_ms(day - _DAY) != _DAY_MS:
                # A skipped time can move into the day after the change.
                offsets = _enumerate_day(self._expanded, self._zone, day_ms, next_day_ms)
            elif day.month in self._fields.months and self._fields.match_day(day):
                offsets = self._offsets_ms
            else:
                offsets = ()
            low, high = (bisect_left(offsets, at_ms - day_ms) for at_ms in (start_ms, end_ms))
            count += max(0, high - low)
            wanted = offsets[max(low, high - limit + len(last)) : high]
            last[:0] = [day_ms + offset for offset in wanted]
            day, next_day_ms = day - _DAY, day_ms
        return count, last

    def _midnight_ms(self, day: date) -> int:
        return int(datetime.combine(day, time(), self._zone).timestamp()) * 1000

    @cached_property
    def _fields(self) -> CronSim:
        return CronSim(self._expanded, datetime(2024, 1, 1, tzinfo=UTC))

    @cached_property
    def _offsets_ms(self) -> tuple[int, ...]:
        """The planned times of a matching day without a clock change, counted from midnight."""
        hours, minutes = sorted(self._fields.hours), sorted(self._fields.minutes)
        return tuple((hour * 60 + minute) * 60_000 for hour in hours for minute in minutes)

    def offset_s(self, at_ms: int) -> int:
        """Return the zone's offset from UTC at some time, in seconds."""
        offset = _moment(at_ms, self._zone).utcoffset()
        assert offset is not None
        return round(offset / timedelta(seconds=1))


@lru_cache(maxsize=4096)
def timetable_of(every: str, zone: str) -> Timetable:
    """Return the cached `Timetable` of a cron expression or interval."""
    return Timetable(every, zone)


@lru_cache(maxsize=256)
def _enumerate_day(expression: str, zone: tzinfo, start_ms: int, end_ms: int) -> tuple[int, ...]:
    """Return the planned times of a day near a clock change, counted from its start."""
    offsets: list[int] = []
    for planned_ms in _times_from(expression, _moment(start_ms - 1, zone)):
        offset = planned_ms - start_ms
        if offset >= end_ms - start_ms:
            break
        if offset > (offsets[-1] if offsets else -1):
            offsets.append(offset)
    return tuple(offsets)


def _times_from(expression: str, start: datetime) -> Iterator[int]:
    """Yield the planned times after ``start`` in order; near a clock change, also earlier ones."""
    if not any(field.startswith("*") for field in expression.split()[:2]):
        yield from (_both_ms(moment)[0] for moment in CronSim(expression, start))
        return
    # With a zone, cronsim can loop forever where clocks change within an hour (Pacific/Chatham).
    # So it only matches local times here, including those that will be repeated after the start.
    first_ms, second_ms = _both_ms(start)
    local_start = start.replace(tzinfo=None) - timedelta(milliseconds=second_ms - first_ms)
    repeated: deque[int] = deque()
    for local in CronSim(expression, local_start):
        if local.year > start.year + _SEARCHED_YEARS:
            break
        first_ms, second_ms = _both_ms(local.replace(tzinfo=start.tzinfo))
        while repeated and repeated[0] < first_ms:
            yield repeated.popleft()
        if first_ms <= second_ms:
            yield first_ms
        if first_ms < second_ms:
            repeated.append(second_ms)
    yield from repeated


def _both_ms(moment: datetime) -> tuple[int, int]:
    """Return both occurrences of a local time: equal if it is unique, reversed if it is skipped."""
    first, second = (int(moment.replace(fold=fold).timestamp()) * 1000 for fold in (0, 1))
    return first, second


def _moment(at_ms: int, zone: tzinfo) -> datetime:
    return datetime.fromtimestamp(at_ms // 1000, zone)


def _zone_of(name: str) -> tzinfo:
    if name == "UTC":
        return UTC
    try:
        return packaged_zone(name)
    except (ValueError, OSError, KeyError, ImportError, RecursionError):
        # A malformed name, a folder or no such zone; zoneinfo imports each folder as a package.
        raise invalid(
            "zone", f"{name[:100]!r} is not a known time zone; use a name such as Europe/Berlin"
        ) from None
