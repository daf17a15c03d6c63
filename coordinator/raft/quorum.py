"""Majorities. Any two majorities of the same voters share a member, on which all safety rests."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable


def is_majority(members: Container[int], voters: Collection[int]) -> bool:
    """Return whether ``members`` includes more than half of the voters. Others do not count."""
    return 2 * sum(voter in members for voter in voters) > len(voters)


def reached_by_majority(values: Iterable[int]) -> int:
    """Return the highest value that more than half of the voters have reached.

    Args:
        values: One value for each voter, such as the index that it has acknowledged.
    """
    ordered = sorted(values)
    return ordered[(len(ordered) - 1) // 2]
