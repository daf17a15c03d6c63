"""Computes the key permissions of a role after its team's prefix has changed. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.auth import Access, KeyPermission
from coordinator_sdk.protocol.kv import prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_UNBOUNDED: Final = b"\0"


def moved_permissions(
    permissions: Iterable[KeyPermission], former: bytes, prefix: bytes
) -> list[KeyPermission]:
    """Return the permissions, with the access to the former prefix moved to the new one.

    A range with only one end in the former prefix is split, and its outer part stays. A range that
    reaches beyond it on both sides, such as all keys, is not about that prefix, and stays whole.
    """
    accesses: dict[tuple[bytes, bytes], int] = {}
    for old in permissions:
        for part in _parts(old.key, old.range_end, former, prefix):
            if accesses.setdefault(part, old.access) != old.access:
                accesses[part] = Access.READWRITE.value  # A role has one permission per range.
    return [KeyPermission(access, key, end) for (key, end), access in accesses.items()]


def _parts(key: bytes, end: bytes, former: bytes, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the ranges that replace one range."""
    former_end = prefix_end(former)
    starts_inside = key.startswith(former)
    ends_inside = former < end <= former_end
    if not (starts_inside or ends_inside):
        yield key, end
        return
    new_key = prefix + key.removeprefix(former) if starts_inside else prefix
    if not end:
        yield new_key, end
    elif end.startswith(former):
        yield new_key, prefix + end.removeprefix(former)
    else:
        yield new_key, prefix_end(prefix)
    if not starts_inside:
        yield key, former
    elif end == _UNBOUNDED or end > former_end:
        yield former_end, end
