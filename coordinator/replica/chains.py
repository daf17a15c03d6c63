"""Finds out which members have the same state, from the hash chains that they report. Pure.

A chain is a running hash of all that a member has applied, so chains that differ after one entry
differ after every later one. Two members agree up to the last entry with equal chains, and differ
from the first with unequal ones. Comparing in between finds the exact entry at which they diverged.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

ENTRIES_MAX: Final = 32
"""Number of entries whose chains are compared at a time; the oldest is evicted first."""


class Difference(NamedTuple):
    """The first entry after which the states of two members differ.

    Attributes:
        first: The first entry after which they are known to differ.
        same: The last one after which they were known to be equal; 0 if there is none.
    """

    first: int
    same: int

    @property
    def is_exact(self) -> bool:
        """Whether the exact entry at which they diverged is known."""
        return self.same + 1 == self.first

    def __str__(self) -> str:
        """Return the words that follow "differs" in a message."""
        return f"since entry {self.first}{'' if self.is_exact else ' or earlier'}"


class Verdict(NamedTuple):
    """Which members agree with the majority after one entry.

    Attributes:
        entry: Its index.
        sound: Members that have the state of the majority; none if no majority is known.
        wrong: Members with any other state, if a majority is known.
        is_split: Whether states differ and none of them has a majority so far.
    """

    entry: int
    sound: tuple[int, ...]
    wrong: tuple[int, ...]
    is_split: bool


class ChainTable:
    """The hash chains that all members have reported, this one included.

    Args:
        own: This member's id.
    """

    def __init__(self, own: int) -> None:
        self._own = own
        self._chains: dict[int, dict[int, bytes]] = {}
        self._same: dict[int, int] = {}  # Per member: the last index at which it agreed with us.
        self._first: dict[int, int] = {}  # Per member: the first index at which it differed.

    def clear(self) -> None:
        """Forget all chains, because this member's state was replaced."""
        self._chains.clear()
        self._same.clear()
        self._first.clear()

    def knows(self, member: int, index: int) -> bool:
        """Whether a member has reported its chain after an entry."""
        return member in self._chains.get(index, ())

    def awaited(self, applied: int) -> list[int]:
        """Return the indexes up to ``applied`` that only other members have reported."""
        return [
            index
            for index, chains in self._chains.items()
            if index <= applied and self._own not in chains
        ]

    def record(self, member: int, index: int, chain: bytes) -> None:
        """Record a member's chain after an entry."""
        chains = self._chains.get(index)
        if chains is None:
            if len(self._chains) >= ENTRIES_MAX:
                earliest = min(self._chains)
                if index < earliest:
                    return
                del self._chains[earliest]
            chains = self._chains[index] = {}
        chains[member] = chain
        own = chains.get(self._own)
        if own is None:
            return
        for other in chains if member == self._own else (member,):
            if other != self._own:
                self._compare(other, index, is_same=chains[other] == own)

    def _compare(self, other: int, index: int, *, is_same: bool) -> None:
        first = self._first.get(other, 0)
        if not is_same:
            self._first[other] = min(first or index, index)
            return
        self._same[other] = max(self._same.get(other, 0), index)
        if first and first <= index:
            # The other member's state was replaced, so its reports of the old one are void.
            del self._first[other]
            for chains in self._chains.values():
                if other in chains and chains[other] != chains.get(self._own):
                    del chains[other]

    def judge(self, index: int, voters: Collection[int]) -> Verdict:
        """Find the majority's state after an entry; learners do not count towards it."""
        chains = self._chains.get(index, {})
        votes = Counter(chain for member, chain in chains.items() if member in voters)
        chain, most = votes.most_common(1)[0] if votes else (b"", 0)
        if 2 * most <= len(voters):
            return Verdict(index, (), (), len(votes) > 1)
        sound = tuple(sorted(member for member in chains if chains[member] == chain))
        wrong = tuple(sorted(member for member in chains if chains[member] != chain))
        return Verdict(index, sound, wrong, False)

    def difference(self, others: Collection[int]) -> Difference | None:
        """Return where this member diverged from some others; None if no difference is known."""
        firsts = [self._first[other] for other in others if other in self._first]
        if not firsts:
            return None
        first = min(firsts)
        same = max((self._same.get(other, 0) for other in others), default=0)
        return Difference(first, same if same < first else 0)

    def last_agreed(self, other: int) -> int:
        """Return the last index at which a member is known to agree with this one; 0 if none."""
        return 0 if other in self._first else self._same.get(other, 0)
