"""Parses the durations of settings, flags and service definitions."""

import re
from contextlib import suppress

import durationpy


def parse_seconds(text: str) -> float:
    """Convert a duration with units, such as ``1m30s``, to seconds, or raise `ValueError`."""
    # durationpy rounds to microseconds, but zero often means the default, or no limit.
    least = 1e-9 if re.search("[1-9]", text) else 0.0
    with suppress(ValueError):
        if not re.search("[-+]|mm", text):  # durationpy would read the typo 5mm as five months.
            return max(durationpy.from_str(text).total_seconds(), least)
    raise ValueError("not a duration, such as 100ms, 1.5s, 1h30m or 7d")
