"""The syntax of a schedule's ``every``, as far as it needs no library.

The server passes the expanded expression to ``cronsim``, which lacks macros and ranges that wrap
around, and which checks the rest.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Final

from ..errors import InvalidRequest

UNITS_SECONDS: Final = {"d": 86_400, "h": 3600, "m": 60, "s": 1}
INTERVAL: Final = re.compile(r"(?:(\d{1,9})d)?(?:(\d{1,9})h)?(?:(\d{1,9})m)?(?:(\d{1,9})s)?")
INTERVAL_SECONDS_MAX: Final = 366 * 86_400
MACROS: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}

_MONTHS: Final = "jan feb mar apr may jun jul aug sep oct nov dec".split()
_WEEKDAYS: Final = "sun mon tue wed thu fri sat".split()
_FIELDS: Final[tuple[tuple[range, dict[str, int]], ...]] = (
    (range(60), {}),
    (range(24), {}),
    (range(1, 32), {}),
    (range(1, 13), {name: number for number, name in enumerate(_MONTHS, 1)}),
    (range(7), {name: number for number, name in enumerate(_WEEKDAYS)}),
)
"""The values of each field, and their names."""
_TITLES: Final = "minute hour day month weekday"
_SUNDAY: Final = 7
"""Sunday's second number."""
_VALUE: Final = re.compile(r"(?<![/#\d])\d{1,9}", re.ASCII)
"""A number that is not a step, nor the week of a month."""
_RANGE: Final = re.compile(r"(\d{1,2}|[a-z]{3})-(\d{1,2}|[a-z]{3})(?:/([1-9]\d?))?", re.ASCII)


def interval_ms(every: str) -> int:
    """Parse an interval, or raise `InvalidRequest`; 0 if the text is not one."""
    matched = INTERVAL.fullmatch(every.strip())
    if matched is None or not matched[0]:
        return 0
    seconds = sum(
        int(count or 0) * unit_s
        for count, unit_s in zip(matched.groups(), UNITS_SECONDS.values(), strict=True)
    )
    if not 1 <= seconds <= INTERVAL_SECONDS_MAX:
        raise _invalid(every, f"must be an interval from 1s to {INTERVAL_SECONDS_MAX // 86400}d")
    return seconds * 1000


def check_expression(every: str) -> None:
    """Raise `InvalidRequest` for an unknown macro, a wrong number of fields, or a wrong number."""
    fields = expand(every.strip()).split()
    if fields and fields[0].startswith("@"):
        raise _invalid(every, f"is not one of {', '.join(MACROS)}")
    if len(fields) != len(_FIELDS):
        raise _invalid(
            every,
            f"has {len(fields)} fields: expected a cron expression with {len(_FIELDS)} fields "
            f"({_TITLES}), or an interval such as 30s, 5m or 1h30m",
        )
    for title, field, (values, names) in zip(_TITLES.split(), fields, _FIELDS, strict=True):
        first, last = values[0], _SUNDAY if "sun" in names else values[-1]
        if any(not first <= int(number) <= last for number in _VALUE.findall(field)):
            raise _invalid(every, f"has a bad {title}: use {first} to {last}")


def _invalid(every: str, rule: str) -> InvalidRequest:
    return InvalidRequest(f"every: {every!r} {rule}", field="every")


def expand(expression: str) -> str:
    """Replace a macro by its fields, and ranges such as ``22-6`` by lists; keep all the rest."""
    if (fields_of_macro := MACROS.get(expression.lower())) is not None:
        return fields_of_macro
    fields = expression.split()
    if len(fields) != len(_FIELDS):
        return expression
    return " ".join(
        ",".join(map(partial(_unwrap, values, names), field.split(",")))
        for field, (values, names) in zip(fields, _FIELDS, strict=True)
    )


def _unwrap(values: range, names: dict[str, int], term: str) -> str:
    """Return the values of a range that wraps around as a list, and any other term unchanged."""
    matched = _RANGE.fullmatch(term.lower())
    if matched is None:
        return term
    first, last = (int(end) if end.isdigit() else names.get(end, -1) for end in matched.group(1, 2))
    if first <= last:
        return term
    if "sun" in names and first == _SUNDAY:
        return f"0-{last}/{matched[3] or 1}"
    if first not in values or last not in values:
        return term  # The parser reports it.
    wrapped = [*range(first, values.stop), *range(values.start, last + 1)]
    return ",".join(map(str, wrapped[:: int(matched[3] or 1)]))
