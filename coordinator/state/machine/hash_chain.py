"""The hash chain, by which members verify that they have the same state.

After each entry, chain = H(previous chain, link). A link begins with `link_header`, continues with
the digests of the rows that the entry wrote, and ends with whatever else it changed. Members of
different releases compare their chains, so the bytes of a link may change only with a new format.
"""

from __future__ import annotations

from hashlib import blake2b
from struct import Struct
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

CHAINS_KEPT: Final = 8192
"""Minimum number of recent entries whose hash chain is kept, for comparison with other members."""
CHAIN_BYTES: Final = 16
_KEPT_BYTES: Final = CHAINS_KEPT * CHAIN_BYTES

link_header: Final = Struct(">QQQI").pack
"""Packs an entry's index, the revision and keyspace digest after it, and its number of rows."""
_new_hasher: Final = blake2b(digest_size=CHAIN_BYTES).copy
"""Returns an empty hasher; copying one is faster than constructing one."""


class HashChain:
    """A running hash of all applied entries, and its values after the most recent ones.

    Attributes:
        value: The hash so far.
    """

    __slots__ = ("_recent", "value")

    def __init__(self) -> None:
        self.value = bytes(CHAIN_BYTES)
        # Concatenated: separate small objects would keep the memory around them from being freed.
        self._recent = bytearray()

    @property
    def kept(self) -> int:
        """The number of recent entries after which the value is still known."""
        return len(self._recent) // CHAIN_BYTES

    def restart(self, value: bytes) -> None:
        """Make ``value`` the hash after the last applied entry, and forget all earlier values."""
        self.value, self._recent = value, bytearray(value)

    def extend(self, links: Iterable[bytes]) -> None:
        """Add the links of consecutive entries, one for each."""
        value, recent = self.value, self._recent
        for link in links:
            hasher = _new_hasher()
            hasher.update(value + link)
            value = hasher.digest()
            recent += value
        self.value = value
        if len(recent) >= 2 * _KEPT_BYTES:
            del recent[:_KEPT_BYTES]

    def mix(self, data: bytes) -> None:
        """Include data in the hash without ending an entry."""
        self.value = blake2b(self.value + data, digest_size=CHAIN_BYTES).digest()

    def earlier(self, entries: int) -> bytes | None:
        """Return the value that many entries before the last one; None if it is not kept."""
        recent = self._recent
        end = len(recent) - entries * CHAIN_BYTES
        return bytes(recent[end - CHAIN_BYTES : end]) if 0 < end <= len(recent) else None
