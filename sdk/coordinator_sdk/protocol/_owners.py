"""How an instance announces what it serves, and how a caller finds the owner of a key.

A *claim* is ``shards:NAME`` or ``leader:NAME``; an election counts as one part. Its metadata entry
is ``PARTS:BITMAP``, a decimal and a hexadecimal number, whose lowest bit stands for part 0. Further
blocks of `_BLOCK` parts have the entries ``1+shards:NAME`` and ``2+shards:NAME``.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple
from zlib import crc32

if TYPE_CHECKING:
    from collections.abc import Iterable

    from .services import Instance

SHARDS: Final = "shards:"
LEADER: Final = "leader:"
_BLOCK: Final = 4000
"""The parts of one entry, whose value may have 1,024 bytes."""


def part_number(key: bytes, parts: int) -> int:
    """Return the part that a key belongs to."""
    return crc32(key) % parts


def entries_of(claim: str, parts: int, bitmap: int) -> dict[str, str]:
    """Return the metadata that announces the parts in a bitmap."""
    return {
        _entry(claim, block): f"{parts}:{(bitmap >> first) % (1 << _BLOCK):x}"
        for block, first in enumerate(range(0, parts, _BLOCK))
    }


def is_announcement(key: str, value: str) -> bool:
    """Return whether an entry of an instance's metadata is one of `entries_of`."""
    is_claim = re.match(rf"(\d\+)?({SHARDS}|{LEADER})", key)
    return bool(is_claim and re.fullmatch(r"\d+:[0-9a-f]+", value))


def _entry(claim: str, block: int) -> str:
    return f"{block}+{claim}" if block else claim


class Target(NamedTuple):
    """What a call is addressed to: a key of some shards, or the leader of an election."""

    claim: str
    key: bytes = b""

    def owners(self, instances: Iterable[Instance]) -> list[Instance]:
        """Return the instances that announce it, the latest first; usually there is one."""
        owners = [each for each in instances if self._is_in(each.metadata)]
        return sorted(owners, key=lambda each: -each.revision)

    def _is_in(self, metadata: dict[str, str]) -> bool:
        if self.claim not in metadata:
            return False
        try:
            parts = int(metadata[self.claim].partition(":")[0])
            block, bit = divmod(part_number(self.key, parts), _BLOCK)
            digits = metadata[_entry(self.claim, block)].partition(":")[2]
            return parts > 0 and bool(int(digits[-1 - bit // 4], 16) >> bit % 4 & 1)
        except (LookupError, ValueError, ZeroDivisionError):  # A leading zero, or a foreign entry.
            return False

    def __str__(self) -> str:
        name = self.claim.partition(":")[2]
        if self.claim.startswith(LEADER):
            return f"the leader of election {name!r}"
        return f"the owner of key {self.key.decode(errors='replace')!r} in shards {name!r}"
