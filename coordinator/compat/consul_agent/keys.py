"""Copies of the keys and prefixes that have been asked for.

A copy is read when it is first asked for, and watched from its first blocking query on. It stays
while there is space, to answer while the cluster is unreachable.
"""

from __future__ import annotations

import asyncio
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.compat.consul_agent.errors import Refusal, is_outage, refusal_of
from coordinator.compat.consul_agent.indexes import index_at
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterator

    from coordinator.compat.consul_agent.cluster import Cluster
    from coordinator.compat.consul_agent.waiting import Waiters
    from coordinator_sdk import Client
    from coordinator_sdk.protocol.kv import KeyValue

COPIES_MAX: Final = 2048
BYTES_MAX: Final = 32 << 20
"""The size of all copies, with their encoded answers."""
KEYS_MAX: Final = 50_000
"""The most keys in one answer."""
RETRY_SECONDS: Final = 0.5
_RECORD_OVERHEAD_BYTES: Final = 200


class Scope(NamedTuple):
    """What a query reads: one key, or all keys with a prefix."""

    key: str
    is_prefix: bool
    keys_only: bool


class KeyCopy:
    """The records of a scope, as last read.

    Attributes:
        index: The index of the last change, deletions included; 0 until the first read.
        size: An estimate of its memory, in bytes.
        users: The number of queries that are using it.
        is_followed: Whether a watch keeps it up to date.
        failure: Why its last watch was refused, for the queries that were waiting.
    """

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.records: list[KeyValue] = []
        self.index = self.revision = self.size = self.users = 0
        self.is_followed = False
        self.failure: Refusal | None = None
        self.client: Client | None = None
        self.follower: asyncio.Task[None] | None = None
        self._answer: tuple[Hashable, bytes] | None = None

    def answer(self, form: Hashable, encode: Callable[[], bytes]) -> bytes:
        """Return the encoded answer, which the queries that one change wakes share."""
        if self._answer is None or self._answer[0] != form:
            self._answer = form, encode()
        return self._answer[1]

    def update(self, client: Client, revision: int, records: list[KeyValue]) -> bool:
        """Take the result of a read, unless it was overtaken; return whether anything changed."""
        if client is self.client and revision <= self.revision:
            return False
        self.client, self.revision = client, revision
        if self.index and records == self.records:
            return False
        # Only an existing single key says when it last changed: a deletion leaves no record.
        changed_at = revision if self.scope.is_prefix or not records else records[0].mod_revision
        self.records, self._answer = records, None
        self.index = max(index_at(changed_at), self.index + 1)
        # The answer repeats each record, with its value in base64.
        sizes = (3 * (len(r.key) + len(r.value)) + _RECORD_OVERHEAD_BYTES for r in records)
        self.size = len(self.scope.key) + sum(sizes)
        return True


class Keys:
    """The copies, of which the least recently used are dropped."""

    def __init__(self, cluster: Cluster, waiters: Waiters) -> None:
        self._cluster = cluster
        self._waiters = waiters
        self._copies: dict[Scope, KeyCopy] = {}
        self._bytes = 0

    @contextmanager
    def using(self, scope: Scope) -> Iterator[KeyCopy]:
        """Keep the copy of a scope for the duration of a query."""
        copy = self._copies.pop(scope) if scope in self._copies else KeyCopy(scope)
        self._copies[scope] = copy  # The last one is the most recently used.
        copy.users += 1
        try:
            yield copy
        finally:
            copy.users -= 1
            if not copy.users and (not copy.index or copy.size > BYTES_MAX):
                self._drop(copy)
            self._evict()

    async def read(self, copy: KeyCopy, *, consistent: bool) -> bool:
        """Bring a copy up to date; return False if the last copy has to do instead.

        Raises:
            CoordinatorError: The cluster refuses, or it is unreachable and no copy will do.
        """
        may_be_stale = copy.index > 0 and not consistent
        if may_be_stale and not self._cluster.is_live:
            return False
        try:
            await self._read(copy)
        except CoordinatorError as error:
            if may_be_stale and is_outage(error):
                return False
            raise
        return True

    def follow(self, copy: KeyCopy) -> None:
        """Have a copy watched, so that its changes wake the queries that wait for its scope.

        Raises:
            Refusal: The blocking queries hold too many keys.
        """
        if copy.follower is None or copy.follower.done():
            if copy.size > BYTES_MAX or not self._evict():
                raise Refusal(
                    f"blocking queries are limited to {COPIES_MAX} keys or prefixes and "
                    f"{BYTES_MAX >> 20} MiB in total",
                    429,
                )
            copy.failure = None
            copy.follower = asyncio.create_task(self._follow(copy), name="agent-keys")

    def close(self) -> None:
        """End all watches."""
        for copy in self._copies.values():
            if copy.follower is not None:
                copy.follower.cancel()

    def _evict(self) -> bool:
        """Drop unused copies until the rest fit; return whether they do."""
        while len(self._copies) > COPIES_MAX or self._bytes > BYTES_MAX:
            unused = next((copy for copy in self._copies.values() if not copy.users), None)
            if unused is None:
                return False
            self._drop(unused)
        return True

    def _drop(self, copy: KeyCopy) -> None:
        del self._copies[copy.scope]
        self._bytes -= copy.size
        if copy.follower is not None:
            copy.follower.cancel()

    async def _read(self, copy: KeyCopy) -> None:
        client, (key, is_prefix, keys_only) = self._cluster.client, copy.scope
        one, prefix = (None, key) if is_prefix else (key, None)
        result = await client.kv.range(one, prefix=prefix, keys_only=keys_only, limit=KEYS_MAX)
        if result.more:
            raise Refusal(
                f"a response can contain at most {KEYS_MAX} keys: use a longer prefix", 413
            )
        size = copy.size
        if copy.update(client, result.revision, result.kvs):
            self._bytes += copy.size - size
            self._waiters.wake(copy.scope)
            if copy.size <= BYTES_MAX:  # One that can never fit must not displace the others.
                self._evict()
            elif not copy.users:
                self._drop(copy)

    async def _follow(self, copy: KeyCopy) -> None:
        key, is_prefix, _ = copy.scope
        one, prefix = (None, key) if is_prefix else (key, None)
        while True:
            try:
                await self._read(copy)
                start = copy.revision + 1
                kv = self._cluster.client.kv
                async with kv.watch(one, prefix=prefix, start_revision=start) as watch:
                    copy.is_followed = True
                    async for event in watch:
                        if not copy.users:
                            copy.is_followed, copy.follower = False, None
                            return  # Nobody waits any more; the next query reads for itself.
                        # One read covers a whole burst of events, and never half a transaction.
                        if event.revision > copy.revision:
                            await self._read(copy)
            except (CoordinatorError, Refusal) as error:
                if isinstance(error, Refusal) or not is_outage(error):
                    copy.failure = error if isinstance(error, Refusal) else refusal_of(error)
                    self._waiters.wake(copy.scope)
                    return
            finally:
                copy.is_followed = False
            await asyncio.sleep(RETRY_SECONDS)
