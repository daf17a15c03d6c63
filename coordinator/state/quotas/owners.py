"""Finds the owners of a record: its namespace, and the key prefixes with a quota. Pure.

If a key matches several prefixes that belong to namespaces, such as ``shop/`` and ``shop/eu/``, it
counts toward the namespace of the longest one.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.state.quotas import records
from coordinator.state.quotas.kinds import GRANT_RECORDS, RecordKind, objects, parts
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.state.quotas.kinds import Accounting

KEYS: Final = objects("keys")
DOCUMENTS: Final = objects("config")
DOCUMENT_PARTS: Final = parts("config")
"""The reason for a document's last change, and its archive."""
CONFIG_ROOT: Final = "config/"
HEADS_MAX: Final = 16_384
"""Size of the cache of owners. It is cleared when full, so that it needs no bookkeeping."""

_CONFIG_START, _CONFIG_END = records.range_of(CONFIG_ROOT)
_FOLDER: Final = re.compile(CONFIG_ROOT.encode() + rb"((?:[^/%\0-\x1f\x7f]|%25|%2F){1,256})/")
_HEAD: Final = re.compile(rb"(?:\x02[^\0]*(?:\0\xff[^\0]*)*\0){3}")
"""The first three elements of a system key: namespace, domain and kind."""


class Owner(NamedTuple):
    """Who pays for a record.

    Attributes:
        kind: How the record counts.
        namespace: Empty for a user key that belongs to none.
        prefixes: The prefixes with a quota that a user key has.
    """

    kind: RecordKind
    namespace: str
    prefixes: tuple[str, ...] = ()


Run = tuple[Owner | None, bytes | None]
"""The owner of a key, if any, and the first later key that may have another; None if none can."""


class RecordOwners:
    """The owners of system records.

    Args:
        domains: The accounting of each domain, by name.
    """

    def __init__(self, domains: Mapping[str, Accounting]) -> None:
        self._domains = domains
        self._by_head: dict[bytes, Run] = {}

    def find(self, key: bytes) -> Run:
        """Return the owner of a system key."""
        head = _HEAD.match(key)
        if head is None:
            return None, key + b"\0"
        return self._by_head.get(head[0]) or self._classify(head[0], key)

    def _classify(self, head: bytes, key: bytes) -> Run:
        namespace, domain, name = map(str, systemkey.unpack(head))
        accounting = self._domains.get(domain)
        kind = None
        if accounting is not None and name not in GRANT_RECORDS:
            kind = accounting.kinds.get(name, objects(domain))
        if kind is not None and kind.namespace_at and not namespace:
            elements = systemkey.unpack(key)[kind.namespace_at :]
            return Owner(kind, str(elements[0])) if elements else None, key + b"\0"
        if len(self._by_head) >= HEADS_MAX:
            self._by_head.clear()
        owner = Owner(kind, namespace) if kind is not None and namespace else None
        run = self._by_head[head] = owner, head + b"\xff"
        return run


class KeyOwners:
    """The owners of user keys under one set of prefixes; immutable.

    The prefixes divide the keys into segments, so that one bisection finds all owners of a key.

    Attributes:
        prefixes: The namespace that each prefix belongs to; empty for none.
        bounds: The first key of each segment but the first.
        owners: The owner of each segment, apart from configuration documents.
        config_segments: The segments of configuration documents, whose keys name their namespace.
    """

    def __init__(self, prefixes: Mapping[str, str]) -> None:
        self.prefixes = prefixes
        ranges = {prefix: records.range_of(prefix) for prefix in prefixes}
        starting = {start: prefix for prefix, (start, _) in ranges.items()}
        ends = [end for _, end in ranges.values()]
        self.bounds = sorted({*starting, *ends, _CONFIG_START, _CONFIG_END})
        self.owners: list[Owner | None] = [None]
        enclosing: list[Owner] = []
        for bound in self.bounds:
            while enclosing and ranges[enclosing[-1].prefixes[-1]][1] <= bound:
                enclosing.pop()
            if (prefix := starting.get(bound)) is not None:
                outer = enclosing[-1] if enclosing else Owner(KEYS, "")
                namespace = prefixes[prefix] or outer.namespace
                enclosing.append(Owner(KEYS, namespace, (*outer.prefixes, prefix)))
            self.owners.append(enclosing[-1] if enclosing else None)
        self.config_segments = range(
            bisect_right(self.bounds, _CONFIG_START), bisect_right(self.bounds, _CONFIG_END)
        )

    def find(self, key: bytes) -> Run:
        """Return the owner of a user key."""
        segment = bisect_right(self.bounds, key)
        owner = self.owners[segment]
        if segment in self.config_segments:
            return _document_owner(key, owner), key + b"\0"
        return owner, self.bounds[segment] if segment < len(self.bounds) else None


def _document_owner(key: bytes, by_prefix: Owner | None) -> Owner | None:
    """Return the owner of a key below `CONFIG_ROOT`, in the layout that the SDK gives documents."""
    folder = _FOLDER.match(key)
    if folder is None:
        return by_prefix
    try:
        namespace = folder[1].decode().replace("%2F", "/").replace("%25", "%")
    except UnicodeDecodeError:
        return by_prefix
    kind = DOCUMENT_PARTS if b"#" in key[folder.end() :] else DOCUMENTS
    return Owner(kind, namespace, () if by_prefix is None else by_prefix.prefixes)
