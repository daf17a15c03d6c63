"""The audit log: who made each revision, from where and by which operation. Pure.

Consecutive revisions by the same user, from the same address, with the same operation and within a
second share one record, so under load there are far fewer records than revisions. Records are
stored in the state database, keyed by their first revision. Only those keys and the last record are
kept in memory. Compaction drops the records along with their revisions.

Changes of users, roles and API keys have no revision of the keyspace. Their records are keyed by
the negated auth revision, and the newest `AUTH_KEPT` revisions are kept.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.wire.command import Envelope

RECORD_SPAN_MS: Final = 1000
"""Longest time span of one record, and so the precision of its timestamp."""


AUTH_KEPT: Final = 10_000
"""Number of auth revisions whose records are kept."""


class AuditRecord(Struct, array_like=True):
    """The author of some revisions; the fields are those of the envelope.

    ``about`` names the user, role or API key that an auth command changed.
    """

    actor: str
    origin: str
    cause: str
    operation: str
    trace: str
    clock_ms: int
    about: str = ""


_encode = msgspec.msgpack.Encoder().encode
decode_record = msgspec.msgpack.Decoder(AuditRecord).decode


class AuditLog:
    """Finds the audit record of a revision.

    Attributes:
        changed: Records to be written to the state database; None for one to be deleted.
    """

    __slots__ = ("_first", "_first_revisions", "_last", "changed")

    def __init__(self) -> None:
        self._first_revisions = array("q")
        self._first = 0  # How many of those, at the front, belong to dropped records.
        self._last: AuditRecord | None = None
        self.changed: dict[int, bytes | None] = {}

    def record(self, revision: int, envelope: Envelope[Any], operation: str, clock_ms: int) -> None:
        """Record who made a revision."""
        last = self._last
        if (
            last is not None
            and last.origin == envelope.origin
            and last.operation == operation
            and last.actor == envelope.actor
            and last.cause == envelope.cause
            and last.trace == envelope.trace
            and clock_ms - last.clock_ms < RECORD_SPAN_MS
        ):
            return
        self._last = record = AuditRecord(
            envelope.actor, envelope.origin, envelope.cause, operation, envelope.trace, clock_ms
        )
        self._first_revisions.append(revision)
        self.changed[revision] = _encode(record)

    @property
    def last_operation(self) -> str:
        """The operation that made the newest revision."""
        return "" if self._last is None else self._last.operation

    def begins(self) -> list[int]:
        """Return the records' keys, each the first revision of its record, in order."""
        return list(self._first_revisions[self._first :])

    def record_auth(
        self, former: int, revision: int, command: Any, actor: str, origin: str, clock_ms: int
    ) -> None:
        """Record who moved the auth revision from ``former`` to ``revision``."""
        operation = str(type(command).__struct_config__.tag)
        record = AuditRecord(actor, origin, "", operation, "", clock_ms, _subject(command))
        self.changed[-revision] = _encode(record)
        for forgotten in range(max(1, former + 1 - AUTH_KEPT), revision + 1 - AUTH_KEPT):
            self.changed[-forgotten] = None

    def find(self, revision: int) -> int:
        """Return the key of the record of a revision; 0 if there is none."""
        at = bisect_right(self._first_revisions, revision)
        return self._first_revisions[at - 1] if at > self._first else 0

    def is_sweepable(self, compact_revision: int) -> bool:
        """Return whether `sweep` would drop anything."""
        following = self._first + 1
        return (
            following < len(self._first_revisions)
            and self._first_revisions[following] <= compact_revision
        )

    def sweep(self, compact_revision: int, limit: int) -> None:
        """Drop at most ``limit`` records whose revisions have all been compacted."""
        while limit and self.is_sweepable(compact_revision):
            self.changed[self._first_revisions[self._first]] = None
            self._first += 1
            limit -= 1
        if self._first > 1024 and self._first * 2 > len(self._first_revisions):
            # Trim in batches, because deleting from the front moves the whole array.
            del self._first_revisions[: self._first]
            self._first = 0

    def clear(self) -> None:
        """Forget everything, for a restore; the next revision begins a new record."""
        for begin in self.begins():
            self.changed[begin] = None
        self._first_revisions = array("q")
        self._first = 0
        self._last = None

    def meta(self) -> bytes:
        """Return the last record, which decides whether the next revision extends it."""
        return _encode(self._last)

    def load(self, meta: bytes | None, begins: Iterable[int]) -> None:
        """Load what `meta` returned, and the keys of the records in order."""
        if meta is not None:
            self._last = msgspec.msgpack.decode(meta, type=AuditRecord | None)
        self._first_revisions = array("q", (begin for begin in begins if begin > 0))

    def dump_changes(self) -> dict[int, bytes | None]:
        """Return the records that changed since the last call."""
        changed, self.changed = self.changed, {}
        return changed


def _subject(command: Any) -> str:
    """Name the user, role or API key that a command changes, without any secret."""
    key = getattr(command, "key", 0)
    fields = "user", "role", "namespace", "issuer", "pattern"
    parts = {field: getattr(command, field, "") for field in fields}
    parts["key"] = f"{key:016x}" if isinstance(key, int) and key else ""
    return ", ".join(f"{kind} {name}" for kind, name in parts.items() if name)
