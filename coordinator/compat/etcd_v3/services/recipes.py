"""The recipe that v3lock and v3election share: a queue of user keys, each under a lease.

A client creates the key ``name/lease`` under its lease, and waits until all older keys with that
prefix are deleted.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.authorization import authorize
from coordinator.api.reading import resolve
from coordinator.compat.etcd_v3.authorization import AuthorizedCall
from coordinator.compat.etcd_v3.errors import SESSION_EXPIRED, etcd_error
from coordinator.state.keyspace import check
from coordinator.state.machine import recovery_wait
from coordinator_sdk.errors import CoordinatorError, OutcomeUnknown, Unavailable
from coordinator_sdk.protocol.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Event,
    KeyValue,
    LeaseGrant,
    Put,
    PutResult,
    Range,
    RangeResult,
    SortOrder,
    SortTarget,
    Txn,
    TxnResult,
    Watch,
    prefix_end,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.compat.etcd_v3.services.service import Shared

SESSION_TTL_SECONDS: Final = 60
"""The TTL of the lease that is granted when a call has none."""
RETRY_TTL_MS: Final = 1000
"""The TTL assumed after a failed renewal; the retry comes after a third of it."""
RECOVERY_POLL_SECONDS: Final = 0.25


def created_at(key: bytes, revision: int) -> Compare:
    """Make the compare that holds if a key was created at a revision; 0 means it is absent."""
    return Compare(int(CompareTarget.CREATE), int(CompareResult.EQUAL), key, revision)


class Recipe:
    """One call's access to a lock or election.

    Args:
        shared: What all services use.
        call: The call on whose behalf keys are read and changed.
        name: The name of the lock or election.
    """

    def __init__(self, shared: Shared, call: Call, name: bytes) -> None:
        self.shared = shared
        self._node = shared.serving.node
        self._call = call
        self.prefix = name + b"/"
        self.end = prefix_end(self.prefix)

    async def ask(self, op: Any) -> Any:
        """Perform an operation as the caller, and return its result.

        Raises:
            CoordinatorError: The operation was refused.
        """
        return (await self.shared.operations.call(op, self._call.caller))[1]

    async def change(self, op: Any) -> Any:
        """Validate and perform a change of keys, and return its result.

        Raises:
            CoordinatorError: The change was refused.
        """
        check.check(op, strict=False)
        return await self.ask(op)

    def authorize(self) -> None:
        """Check that the caller may read the keys.

        Raises:
            CoordinatorError: The caller lacks the permission.
        """
        authorize(self._node, self._call.caller, Watch(self.prefix, self.end))

    async def _enqueue(self, lease: int, value: bytes) -> tuple[bytes, int, int]:
        """Create the call's key in the queue, unless it exists.

        Returns:
            The key, its create revision, and the revision for the response header.
        """
        key = self.prefix + b"%x" % lease
        txn = Txn([created_at(key, 0)], [Put(key, value, lease)], [Range(key)])
        result: TxnResult = await self.change(txn)
        first = result.responses[0]
        if isinstance(first, PutResult):
            return key, result.revision, result.revision
        assert isinstance(first, RangeResult)
        if first.kvs and first.kvs[0].value != value:
            await self.change(Put(key, value, lease))
        return key, first.kvs[0].create_revision, result.revision

    async def acquire(self, lease: int, value: bytes) -> tuple[bytes, int, int, int]:
        """Queue for the lock or election, and wait until the call's turn has come.

        Args:
            lease: The lease of the call's key; 0 to grant a new one.
            value: The value of the key.

        Returns:
            The key, its create revision, its lease, and the revision for the response header.

        Raises:
            CoordinatorError: For example, the lease does not exist or can't be granted.
            StatusError: The key was deleted while the call waited.
        """
        if not lease:
            lease = int((await self.ask(LeaseGrant(SESSION_TTL_SECONDS * 1000))).lease)
        key, created, revision = await self._enqueue(lease, value)
        try:
            revision = max(revision, await self._wait_turn(key, created, lease))
        except BaseException as error:
            self._dequeue(key, created)
            if isinstance(error, Unavailable):  # The deletion is likely to fail too.
                raise OutcomeUnknown(f"{error.message}; the key may still be queued") from error
            raise
        return key, created, lease, revision

    async def _wait_turn(self, key: bytes, created: int, lease: int) -> int:
        """Wait until every earlier key is deleted, and renew the lease meanwhile.

        A recovery may have lost an earlier holder's key, so the wait after it must have ended too.

        Returns:
            The revision at which the call's key was seen to be the oldest.

        Raises:
            Exhausted: The user has too many streams; a waiting call counts as one.
            StatusError: The call's own key was deleted.
        """
        waiting = _WaitingCall(self, self._call)
        keepalive = asyncio.ensure_future(self._keep_alive(lease))
        try:
            while True:
                earlier, revision = await self._first(SortOrder.DESCEND, created - 1)
                if earlier is None:
                    break
                await self.next_events(Watch(earlier.key, start_revision=revision + 1, no_put=True))
            while recovery_wait.duration_ms(self._node.machine):  # noqa: ASYNC110
                await asyncio.sleep(RECOVERY_POLL_SECONDS)
        finally:
            waiting.cancelled()
            keepalive.cancel()
        own: RangeResult = await self.ask(Range(key))
        if not own.kvs or own.kvs[0].create_revision != created:
            raise etcd_error(SESSION_EXPIRED)
        return own.revision

    def _dequeue(self, key: bytes, created: int) -> None:
        """Delete the call's key because the call has stopped waiting."""
        caller = self._call.caller
        self._node.propose(
            Txn([created_at(key, created)], [Delete(key)]),
            done=lambda outcome: None,
            actor=caller.actor,
            origin=caller.origin,
            auth_revision=caller.auth_revision,
            scope=caller.scope,
        )

    async def owner(self) -> tuple[KeyValue | None, int]:
        """Return the oldest key, which is the owner's, and the revision at which it was read."""
        return await self._first(SortOrder.ASCEND)

    async def _first(self, order: SortOrder, created_max: int = 0) -> tuple[KeyValue | None, int]:
        """Read the first key in the order of creation, among those created up to a revision."""
        op = Range(
            self.prefix,
            self.end,
            limit=1,
            sort_order=int(order),
            sort_target=int(SortTarget.CREATE),
            max_create_revision=created_max,
        )
        result = await self.ask(op)
        return (result.kvs[0] if result.kvs else None), result.revision

    async def next_events(self, op: Watch) -> list[Event]:
        """Wait for the next events of a watch; empty if its start revision is compacted."""
        authorize(self._node, self._call.caller, op)
        events_seen: asyncio.Future[list[Event]] = asyncio.get_running_loop().create_future()
        hub = self._node.hub
        watcher = hub.watch_local(
            op,
            lambda revision, events: resolve(events_seen, events),
            lambda compact_revision: resolve(events_seen, []),
        )
        if hub.is_lagging:
            self._node.catch_up()
        try:
            return await events_seen
        finally:
            hub.cancel(watcher.sink, watcher.stream)

    async def _keep_alive(self, lease: int) -> None:
        """Renew the lease while the caller waits."""
        while True:
            ttl_ms: asyncio.Future[int] = asyncio.get_running_loop().create_future()

            def done(ttls: list[int] | CoordinatorError, ttl: Any = ttl_ms) -> None:
                resolve(ttl, RETRY_TTL_MS if isinstance(ttls, CoordinatorError) else ttls[0])

            self._node.keepalive([lease], done)
            left_ms = await ttl_ms
            if left_ms <= 0:
                return
            await asyncio.sleep(left_ms / 3000)


class _WaitingCall(AuthorizedCall):
    """A call that waits for its turn; it ends if the caller may no longer read the keys."""

    def __init__(self, recipe: Recipe, call: Call) -> None:
        super().__init__(recipe.shared.serving, call)
        self._recipe = recipe

    def authorize_again(self) -> Iterator[None]:
        """Check that the caller may read the keys."""
        self._recipe.authorize()
        yield
