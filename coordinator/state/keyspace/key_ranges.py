"""A union of key ranges, which tells in logarithmic time whether it overlaps a range."""

from __future__ import annotations

from bisect import bisect_left, bisect_right


class KeyRanges:
    """Half-open ranges of keys; those that overlap are merged."""

    def __init__(self) -> None:
        self._lowers: list[bytes] = []
        self._uppers: list[bytes] = []

    def add(self, lower: bytes, upper: bytes) -> None:
        """Add the keys from ``lower`` up to ``upper``; none if ``upper`` is not greater."""
        if lower >= upper:
            return
        first, end = bisect_left(self._uppers, lower), bisect_right(self._lowers, upper)
        if first < end:
            lower, upper = min(lower, self._lowers[first]), max(upper, self._uppers[end - 1])
        self._lowers[first:end], self._uppers[first:end] = [lower], [upper]

    def overlaps(self, lower: bytes, upper: bytes | None) -> bool:
        """Return whether a range, unbounded if ``upper`` is None, contains one of these keys."""
        at = bisect_right(self._uppers, lower)
        return at < len(self._lowers) and (upper is None or self._lowers[at] < upper)
