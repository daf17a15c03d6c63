"""Leases: their TTLs, their owners, and the keys that are deleted with them.

Pure, and without a clock: the leader keeps the deadlines. Only a `Transaction` may call the methods
that change the table, because it undoes the changes if its entry fails.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from heapq import merge
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.wire import etcd_texts as texts
from coordinator.wire.systemkey import kind_of
from coordinator_sdk.errors import AlreadyExists, InvalidRequest

from . import refusals
from .records import OVERHEAD_BYTES, SPACES, SYSTEM, LeaseRecord

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator

    from coordinator_sdk.protocol.kv import KeyValue

PLAIN: Final = "plain"
"""A lease made by the lease calls."""
SESSION: Final = "session"
"""A lease that is a client's session; the lease calls neither list nor revoke it."""

TTL_MS_MAX: Final = 9_000_000_000_000
"""Nine billion seconds, as in etcd."""

_SORT_CHUNK: Final = 2000


@dataclass(slots=True, eq=False)
class Owner:
    """One user's usage of leases and sessions.

    Attributes:
        name: The user; empty for leases granted while authentication was off.
        leases: Number of leases, sessions included.
        records: Number of system records attached to them: what the sessions hold, await and
            register.
        record_bytes: The size of those records, as the quota counts it.
    """

    name: str
    leases: int = 0
    records: int = 0
    record_bytes: int = 0


class StoredLease:
    """One lease. ``keys`` holds the attached keys of each space, in no particular order."""

    __slots__ = ("data", "id", "keys", "kind", "owner", "ttl_ms")

    def __init__(self, lease_id: int, ttl_ms: int, kind: str, data: bytes, owner: Owner) -> None:
        self.id = lease_id
        self.ttl_ms = ttl_ms
        self.kind = kind
        self.data = data
        """Opaque data of the code that granted the lease."""
        self.owner = owner
        self.keys: tuple[dict[bytes, None], ...] = tuple({} for _ in range(SPACES))

    @property
    def key_count(self) -> int:
        """How many keys of both spaces are attached."""
        return sum(map(len, self.keys))

    def dump(self) -> bytes:
        """The record that `LeaseTable.load` reads."""
        return msgspec.msgpack.encode(
            LeaseRecord(self.id, self.ttl_ms, self.kind, self.data, self.owner.name)
        )

    def sorted_keys_steps(self, space: int) -> Generator[None, None, Iterator[bytes]]:
        """The attached keys of a space in order; they are sorted in slices."""
        keys = list(self.keys[space])
        chunks = []
        for start in range(0, len(keys), _SORT_CHUNK):
            if start:
                yield
            chunks.append(sorted(keys[start : start + _SORT_CHUNK]))
        return merge(*chunks) if len(chunks) > 1 else iter(chunks[0] if chunks else ())


class LeaseTable:
    """All leases by id, and each user's usage."""

    __slots__ = ("_owners", "by_id", "record_bytes", "record_counts")

    def __init__(self) -> None:
        self.by_id: dict[int, StoredLease] = {}
        self._owners: dict[str, Owner] = {}
        self.record_bytes = 0
        """The sum of `Owner.record_bytes`."""
        self.record_counts: Counter[bytes] = Counter()
        """The number of attached system records, by `kind_of` their keys."""

    def __len__(self) -> int:
        return len(self.by_id)

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self.by_id

    def get(self, lease_id: int, kind: str | None = None) -> StoredLease | None:
        """The lease, if it exists and, where a kind is given, is of that kind."""
        lease = self.by_id.get(lease_id)
        if lease is None or (kind is not None and lease.kind != kind):
            return None
        return lease

    def owned_by(self, user: str) -> Owner:
        """A user's usage."""
        return self._owners.get(user) or Owner(user)

    def list(self, kind: str = PLAIN) -> list[StoredLease]:
        """The leases of a kind, by id."""
        return [lease for _, lease in sorted(self.by_id.items()) if lease.kind == kind]

    def load(self, record: bytes) -> StoredLease:
        """Add a lease from its record.

        It has no keys yet: those are attached from the lease column of the keys' rows.

        Raises:
            Internal: Two records have the same id.
        """
        fields = msgspec.msgpack.decode(record, type=LeaseRecord)
        if fields.id in self.by_id:
            raise refusals.damaged(f"lease {fields.id:016x} is stored twice")
        lease = StoredLease(fields.id, fields.ttl_ms, fields.kind, fields.data, Owner(fields.owner))
        self.put(lease)
        return lease

    def add(
        self, lease_id: int, ttl_ms: int, kind: str, data: bytes, ttl_ms_min: int, owner: str
    ) -> StoredLease:
        """Create a lease; see `Transaction.grant_lease`."""
        assert lease_id > 0, "the id of a lease is chosen before its command is proposed"
        if ttl_ms > TTL_MS_MAX:
            raise InvalidRequest(texts.TTL_TOO_LARGE, field="ttl_ms", limit=TTL_MS_MAX)
        if lease_id in self.by_id:
            raise AlreadyExists(texts.LEASE_EXISTS, field="lease", lease=f"{lease_id:016x}")
        lease = StoredLease(lease_id, max(ttl_ms, ttl_ms_min), kind, data, Owner(owner))
        self.put(lease)
        return lease

    def put(self, lease: StoredLease) -> None:
        """Add a lease without keys: a new one, or one whose removal is rolled back."""
        self.by_id[lease.id] = lease
        lease.owner = self._owners.setdefault(lease.owner.name, lease.owner)
        lease.owner.leases += 1

    def remove(self, lease_id: int) -> None:
        """Forget a lease to which no key is attached any more."""
        owner = self.by_id.pop(lease_id).owner
        owner.leases -= 1
        if not owner.leases:
            del self._owners[owner.name]

    def attach(self, space: int, record: KeyValue) -> None:
        """Attach the key of a record to its lease, which exists."""
        lease = self.by_id[record.lease]
        lease.keys[space][record.key] = None
        if space == SYSTEM:
            size = len(record.key) + len(record.value) + OVERHEAD_BYTES
            lease.owner.records += 1
            lease.owner.record_bytes += size
            self.record_bytes += size
            self.record_counts[kind_of(record.key)] += 1

    def detach(self, space: int, record: KeyValue) -> None:
        """Undo `attach`."""
        lease = self.by_id[record.lease]
        del lease.keys[space][record.key]
        if space == SYSTEM:
            size = len(record.key) + len(record.value) + OVERHEAD_BYTES
            lease.owner.records -= 1
            lease.owner.record_bytes -= size
            self.record_bytes -= size
            self.record_counts[kind_of(record.key)] -= 1

    def resize(self, lease_id: int, added_bytes: int) -> None:
        """Account for another value of a system record that stays attached to its lease."""
        self.by_id[lease_id].owner.record_bytes += added_bytes
        self.record_bytes += added_bytes

    def detach_all(self, space: int, records: Iterable[KeyValue]) -> None:
        """Undo `attach` for the records that have a lease."""
        by_id = self.by_id
        for record in records:
            if not record.lease:
                continue
            if space == SYSTEM:
                self.detach(space, record)
            else:
                del by_id[record.lease].keys[space][record.key]
