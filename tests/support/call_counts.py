"""Counts the calls of functions, for tests that pin what an operation costs."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any

_ROOT = str(Path(__file__).resolve().parents[2])


class CallCounts:
    """The calls that this thread has made, by qualified name and file."""

    def __init__(self) -> None:
        self._calls: Counter[tuple[str, str]] = Counter()

    def note(self, frame: FrameType, event: str, function: Any) -> None:
        """Count a call; a built-in function counts for the file of its caller."""
        if event in ("call", "c_call"):
            name = frame.f_code.co_qualname if event == "call" else function.__qualname__
            self._calls[name, frame.f_code.co_filename.removeprefix(_ROOT)] += 1

    def count(self, name: str, within: str = "") -> int:
        """Return how often a function was called, in the files whose path contains ``within``."""
        calls = self._calls.items()
        return sum(count for (called, file), count in calls if called == name and within in file)

    def total(self, within: str) -> int:
        """Return the number of all calls in the files whose path contains ``within``."""
        return sum(count for (_, file), count in self._calls.items() if within in file)


@contextmanager
def counted_calls() -> Iterator[CallCounts]:
    """Count the calls of this thread during the block."""
    counts, former = CallCounts(), sys.getprofile()
    sys.setprofile(counts.note)
    try:
        yield counts
    finally:
        sys.setprofile(former)
