"""The usage of one namespace or key prefix, and its limits. Pure."""

from __future__ import annotations

import sys
from collections import defaultdict
from typing import Final

from coordinator.state.quotas.kinds import Gauge
from coordinator.state.quotas.owners import KEYS
from coordinator.state.quotas.records import NAMESPACE, PREFIX, QuotaRecord
from coordinator.wire.quota_limits import allowance_of
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.quotas import KindUsage, Usage

KIND_ALLOWANCE_SHARE: Final = 16
"""Each kind may have the allowance divided by this, however much the other kinds have."""
UNLIMITED: Final = sys.maxsize


class Counter:
    """An amount of stored data, or a change of it, with the limits that apply to it."""

    __slots__ = ("byte_limit", "bytes", "object_limit", "objects", "overhead_bytes")

    def __init__(self) -> None:
        self.bytes = self.objects = self.overhead_bytes = 0
        self.byte_limit = self.object_limit = UNLIMITED

    def __bool__(self) -> bool:
        return bool(self.bytes or self.objects or self.overhead_bytes)

    def add(self, other: Counter, sign: int = 1) -> None:
        """Add an amount; with the sign -1, subtract it."""
        self.bytes += sign * other.bytes
        self.objects += sign * other.objects
        self.overhead_bytes += sign * other.overhead_bytes


class Account(Counter):
    """The usage of a namespace or a key prefix.

    Attributes:
        scope: `NAMESPACE` or `PREFIX`.
        name: The namespace or the prefix.
        quota: None if none is set.
        kinds: The usage of a namespace by the title of its kind. A prefix has only keys.
    """

    __slots__ = ("kinds", "name", "quota", "scope")

    def __init__(self, scope: str, name: str) -> None:
        super().__init__()
        self.scope, self.name = scope, name
        self.quota: QuotaRecord | None = None
        self.kinds: dict[str, Counter] = defaultdict(Counter)

    def set_quota(self, quota: QuotaRecord | None) -> None:
        """Set or remove the quota."""
        self.quota, limits = quota, quota or QuotaRecord()
        self.byte_limit = limits.max_bytes if limits.max_bytes > 0 else UNLIMITED
        self.object_limit = limits.max_objects if limits.max_objects > 0 else UNLIMITED

    @property
    def is_full(self) -> bool:
        """Whether a limit is reached."""
        return self.bytes >= self.byte_limit or self.objects >= self.object_limit

    @property
    def allowance_bytes(self) -> int:
        """The limit on the overhead."""
        return allowance_of(self.byte_limit)

    def gauges(self, change: Counter) -> list[Gauge]:
        """Return the three limits, each with its usage after a change."""
        overhead = self.overhead_bytes + change.overhead_bytes
        return [
            Gauge("bytes", self.bytes + change.bytes, self.byte_limit),
            Gauge("objects", self.objects + change.objects, self.object_limit),
            Gauge("overhead_bytes", overhead, self.allowance_bytes),
        ]

    def is_allowance_used(self, title: str, added_bytes: int = 0) -> bool:
        """Return whether the overhead of a kind, with some more of it, must not grow.

        A kind whose overhead must not grow is restricted as follows:

        * New instances are rejected, and status reasons are truncated to 80 characters.
        * New topics are rejected.
        * A consumer group delivers one batch at a time, and pauses new messages while redeliveries
          are waiting. Without ``hold``, it also drops messages that wait to become dead letters.
        * No dead letters are added.
        * Each new run of a schedule replaces the earlier runs.
        * No job starts.
        """
        counter, allowance = self.kinds.get(title, Counter()), self.allowance_bytes
        return (
            self.overhead_bytes + added_bytes >= allowance
            and counter.overhead_bytes + added_bytes >= allowance // KIND_ALLOWANCE_SHARE
        )

    def _by_kind(self) -> list[tuple[str, Counter]]:
        kinds: dict[str, Counter] = {KEYS.title: self} if self.scope == PREFIX else self.kinds
        return [(title, counter) for title, counter in kinds.items() if counter]

    def view(self) -> Usage:
        """Return the API's view."""
        quota = self.quota or QuotaRecord()
        kinds = [
            KindUsage(title, counter.bytes, counter.objects, counter.overhead_bytes)
            for title, counter in self._by_kind()
        ]
        kinds.sort(key=lambda kind: (-kind.bytes, -kind.overhead_bytes, kind.kind))
        names = (quota.namespace, self.name) if self.scope == PREFIX else (self.name, "")
        amounts = self.bytes, self.objects, self.overhead_bytes
        limits = quota.max_bytes, quota.max_objects
        return Usage(*names, *amounts, *limits, self.quota is not None, kinds)

    def refusal(self, unit: str) -> NoSpace:
        """Return the error for the limit on ``bytes`` or ``objects``.

        It has no figures of the usage, which the caller may not be allowed to read.
        """
        limit = self.byte_limit if unit == "bytes" else self.object_limit
        return self._error(f"its quota of {limit} {unit}", unit, limit)

    def overhead_refusal(self) -> NoSpace:
        """Return the error for the allowance."""
        limit = self.allowance_bytes
        what = f"the {limit} bytes that its quota allows for overhead"
        return self._error(what, "overhead_bytes", limit)

    def _error(self, what: str, unit: str, limit: int) -> NoSpace:
        sizes = [(getattr(counter, unit), title) for title, counter in self._by_kind()]
        _, kind = max(sizes, default=(0, "this request"))
        owner = "namespace" if self.scope == NAMESPACE else "key prefix"
        details = {"limit": self.scope, self.scope: self.name, "kind": kind, f"max_{unit}": limit}
        text = f"{owner} {self.name!r} has used up {what}; most of it is taken by {kind}"
        return NoSpace(text, **details)
