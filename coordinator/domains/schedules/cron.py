"""Rewrites the cron syntax that ``cronsim`` lacks: macros, and ranges that wrap around."""

from __future__ import annotations

import re
from functools import partial
from typing import Final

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
_SUNDAY: Final = 7
"""Sunday's second number."""
_RANGE: Final = re.compile(r"(\d{1,2}|[a-z]{3})-(\d{1,2}|[a-z]{3})(?:/([1-9]\d?))?", re.ASCII)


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
