"""Find the patterns that match a name, without trying each of them. Pure.

A trailing ``*`` in a pattern matches any suffix. Any other pattern matches only itself.
"""

from __future__ import annotations

from typing import Generic, TypeVar

ValueT = TypeVar("ValueT")


class PatternIndex(Generic[ValueT]):
    """Maps patterns to values. A search costs one lookup for each distinct length of prefix."""

    __slots__ = ("_prefix_lengths", "_values")

    def __init__(self) -> None:
        self._values: dict[str, ValueT] = {}
        self._prefix_lengths: dict[int, None] = {}

    def __getitem__(self, pattern: str) -> ValueT:
        return self._values[pattern]

    def __delitem__(self, pattern: str) -> None:
        # Its length stays: there are few lengths, and an unused one only costs a lookup.
        del self._values[pattern]

    def patterns(self) -> list[str]:
        """Return all patterns."""
        return list(self._values)

    def setdefault(self, pattern: str, default: ValueT) -> ValueT:
        """Return the value of a pattern; a new pattern gets ``default``."""
        if pattern.endswith("*"):
            self._prefix_lengths[len(pattern) - 1] = None
        return self._values.setdefault(pattern, default)

    def matching(self, name: str) -> list[ValueT]:
        """Return the values of the patterns that match a name; a value may be repeated."""
        found = self.covering(name) if self._prefix_lengths else []
        if name in self._values:
            found.append(self._values[name])
        return found

    def covering(self, prefix: str) -> list[ValueT]:
        """Return the values of the patterns that match every name with a prefix."""
        found = []
        for length in self._prefix_lengths:
            pattern = prefix[:length] + "*"
            if pattern in self._values:
                found.append(self._values[pattern])
        return found
