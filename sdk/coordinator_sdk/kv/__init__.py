"""Keys: put, get, range, delete, transactions, compaction and watches."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Any, Final, Literal, Self

from .._base.arguments import (
    Bytes,
    Duration,
    Guarding,
    Identified,
    check_non_negative_int,
    deleted_range,
    key_range,
    lease_id,
    to_bytes,
    to_guard,
    to_milliseconds,
)
from .._base.unused_warnings import warn_if_unused
from .._connection.calls import note_failure
from .._connection.client_stream import CREDIT_ITEMS
from .._parts.part import ClientPart
from .._parts.reader import Reader, Receives
from ..errors import (
    ClientClosed,
    Compacted,
    CoordinatorError,
    FutureRevision,
    InvalidRequest,
    OutcomeUnknown,
)
from ..protocol.kv import (
    Compact,
    CompactResult,
    Compare,
    Delete,
    DeleteResult,
    EventType,
    Guard,
    KeyValue,
    Progress,
    Put,
    PutResult,
    Range,
    RangeResult,
    SortOrder,
    SortTarget,
    Txn,
    TxnResult,
    Watch,
)
from ._events import Event, EventStream, SyntheticEvent

if TYPE_CHECKING:
    from collections.abc import Coroutine, Sequence

    from .._connection.connection import ClusterConnection
    from ..ops import Op

__all__ = ["KV", "KeyWatch"]

_PROGRESS_RETRY_SECONDS: Final = 0.02

SortBy = Literal["key", "version", "create", "mod", "value"]
SORT_TARGETS = {target.name.lower(): target for target in SortTarget}


class KV(ClientPart):
    """The keyspace; `Client.kv`.

    Keys and values are ``bytes``; text is encoded as UTF-8. Every write accepts a ``guard``, such
    as a held lock or leadership: the cluster refuses the write if the guard has been lost.
    """

    async def put(
        self,
        key: Bytes,
        value: Bytes = b"",
        *,
        lease: int | Identified = 0,
        prev_kv: bool = False,
        ignore_value: bool = False,
        ignore_lease: bool = False,
        guard: Guarding | Guard | None = None,
    ) -> PutResult:
        """Write one key.

        Args:
            key: The key.
            value: Its new value.
            lease: The lease to attach the key to, or its id; 0 for none.
            prev_kv: Whether to return the previous record.
            ignore_value: Keep the value as it is, and change only the lease.
            ignore_lease: Keep the lease as it is, and change only the value.
            guard: A held lock or leadership; the write is refused if it is no longer held.

        Returns:
            The revision of the write, and the previous record if requested.

        Raises:
            GuardFailed: The guard's token is stale; nothing was written.
            LeaseNotFound: There is no such lease.
            NoSpace: The quota is exhausted.
            OutcomeUnknown: No answer came; it may have been written.
        """
        body = Put(
            key if type(key) is bytes else to_bytes(key, "key"),
            value if type(value) is bytes else to_bytes(value, "value"),
            lease if type(lease) is int else lease_id(lease),
            prev_kv,
            ignore_value,
            ignore_lease,
            None if guard is None else to_guard(guard),
        )
        return await self._connection.call(body)

    async def get(
        self,
        key: Bytes,
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: Duration = 0,
    ) -> KeyValue | None:
        """Read one key.

        Args:
            key: The key.
            revision: Read as of this revision; 0 for the latest.
            serializable: Let any member answer from its local state, even without a leader. The
                answer is never older than what this client has already seen; see `Client.age`.
            max_staleness: With ``serializable``, the maximum age of the answer in seconds; 0 for no
                bound.

        Returns:
            The record, or None if the key does not exist.

        Raises:
            Compacted: ``revision`` has been compacted.
            FutureRevision: ``revision`` does not exist yet.
        """
        connection = self._connection
        body = Range(
            key if type(key) is bytes else to_bytes(key, "key"),
            revision=revision,
            serializable=serializable,
            max_staleness_ms=to_milliseconds(max_staleness, "max_staleness")
            if max_staleness
            else 0,
            min_revision=connection.protocol_state.revision,
        )
        kvs = (await connection.call(body)).kvs
        return kvs[0] if kvs else None

    async def range(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        limit: int = 0,
        revision: int = 0,
        sort_by: SortBy | None = None,
        descending: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        serializable: bool = False,
        max_staleness: Duration = 0,
        system: bool = False,
    ) -> RangeResult:
        r"""Read a range of keys, all at one revision.

        Args:
            key: The first key, or the only one without ``range_end``.
            prefix: Instead of ``key``: all keys with this prefix; empty for all keys.
            range_end: The exclusive end of the range; ``b"\0"`` for no end.
            limit: Maximum number of records; 0 for all.
            revision: Read as of this revision; 0 for the latest.
            sort_by: The field to sort by; the key's bytes by default.
            descending: Whether to order from high to low.
            keys_only: Omit the values.
            count_only: Omit the records, and return only their number.
            min_mod_revision: Only records last written at or after this revision.
            max_mod_revision: Only records last written at or before this revision.
            min_create_revision: Only records created at or after this revision.
            max_create_revision: Only records created at or before this revision.
            serializable: See `get`.
            max_staleness: See `get`.
            system: Read the internal records, such as those of locks, instead of user keys.

        Returns:
            The records, their total number, and whether ``limit`` truncated the result.

        Raises:
            Compacted: ``revision`` has been compacted.
            FutureRevision: ``revision`` does not exist yet.
            InvalidRequest: The keys or ``sort_by`` are invalid.
        """
        start, end = key_range(key, prefix, range_end)
        if sort_by not in (None, *SORT_TARGETS):
            words = ", ".join(SORT_TARGETS)
            raise InvalidRequest(f"sort_by: expected {words}; got {sort_by!r}", field="sort_by")
        order = SortOrder.NONE
        if sort_by is not None or descending:
            order = SortOrder.DESCEND if descending else SortOrder.ASCEND
        body = Range(
            key=start,
            range_end=end,
            limit=limit,
            revision=revision,
            sort_order=order,
            sort_target=SORT_TARGETS[sort_by or "key"],
            keys_only=keys_only,
            count_only=count_only,
            min_mod_revision=min_mod_revision,
            max_mod_revision=max_mod_revision,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
            serializable=serializable,
            max_staleness_ms=to_milliseconds(max_staleness, "max_staleness"),
            min_revision=self._connection.protocol_state.revision,
            space=1 if system else 0,
        )
        return await self._connection.call(body)

    async def delete(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        prev_kv: bool = False,
        guard: Guarding | Guard | None = None,
    ) -> DeleteResult:
        """Delete one key or a range of keys, in one revision.

        Args:
            key: The first key, or the only one without ``range_end``.
            prefix: Instead of ``key``: all keys with this prefix, which must not be empty.
            range_end: The exclusive end of the range.
            prev_kv: Whether to return the deleted records.
            guard: See `put`.

        Returns:
            The number of deleted keys, and their records if requested.

        Raises:
            GuardFailed: The guard's token is stale; nothing was deleted.
            OutcomeUnknown: No answer came; they may have been deleted.
        """
        start, end = deleted_range(key, prefix, range_end)
        return await self._connection.call(Delete(start, end, prev_kv, to_guard(guard)))

    async def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
        *,
        guard: Guarding | Guard | None = None,
    ) -> TxnResult:
        """Compare, then run one of two lists of operations, atomically and in one revision.

        Args:
            compare: Conditions, made with `coordinator_sdk.ops`, that must all hold.
            success: Operations to run if they do.
            failure: Operations to run if they do not.
            guard: See `put`; it covers every write of the transaction.

        Returns:
            Which branch ran, and the results of its operations in order.

        Raises:
            GuardFailed: The guard's token is stale; nothing was done.
            InvalidRequest: Too many operations, or a key written twice.
            OutcomeUnknown: No answer came; it may have been applied.
        """
        body = Txn(list(compare), list(success), list(failure), to_guard(guard))
        return await self._connection.call(body)

    async def compact(self, revision: int, *, physical: bool = False) -> CompactResult:
        """Discard the history below a revision.

        Args:
            revision: The oldest revision that can still be read afterwards.
            physical: Whether to wait until the space is free.

        Raises:
            Compacted: The revision has already been compacted.
            FutureRevision: The revision does not exist yet.
        """
        return await self._connection.call(Compact(revision, physical))

    def watch(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        start_revision: int = 0,
        prev_kv: bool = False,
        puts: bool = True,
        deletes: bool = True,
        resync: bool = False,
        system: bool = False,
        credit: int = CREDIT_ITEMS,
    ) -> KeyWatch:
        """Follow the changes of a key or range, each once and in order.

        Example::

            async with client.kv.watch(prefix="config/") as watch:
                async for event in watch:
                    print(event.key, event.value if event.is_put else None)

        Args:
            key: The first key, or the only one without ``range_end``.
            prefix: Instead of ``key``: all keys with this prefix.
            range_end: The exclusive end of the range.
            start_revision: The first revision to report; 0 for changes from now on.
            prev_kv: Whether events carry the previous record.
            puts: Whether to report writes.
            deletes: Whether to report deletions.
            resync: What to do if the next events have been compacted: False raises `Compacted`;
                True continues with *synthetic* events that lead from the last state seen to the
                current one.
            system: Watch the internal records, such as those of locks, instead of user keys.
            credit: How many events the server may send ahead of the reader.

        Returns:
            An asynchronous iterator of events.
        """
        check_non_negative_int(credit, "credit")
        start, end = key_range(key, prefix, range_end)
        body = Watch(
            start,
            end,
            start_revision,
            prev_kv,
            progress=True,  # The notices keep a quiet watch's resume point ahead of compaction.
            no_put=not (puts or resync),
            no_delete=not (deletes or resync),
            space=1 if system else 0,
        )
        return warn_if_unused(KeyWatch(self._connection, body, credit, resync, puts, deletes))


class KeyWatch(Reader[Event], Receives[Event]):
    """An iterator over the changes of a key or range; created by `KV.watch`.

    Iterating raises `Compacted` if the next events have been compacted, unless the watch was
    created with ``resync=True``.

    Attributes:
        resyncs: How often it has reloaded the current state after a compaction.
    """

    def __init__(
        self,
        connection: ClusterConnection,
        body: Watch,
        credit: int,
        resync: bool,
        puts: bool,
        deletes: bool,
    ) -> None:
        stream = EventStream(body, credit)
        super().__init__(connection, stream)
        self._body, self._credit = body, credit
        self._resync, self._puts, self._deletes = resync, puts, deletes
        self._revisions: dict[bytes, int] | None = None  # For a resync: each key's mod_revision.
        self._synthetic: deque[Event] = deque()
        self._stream: EventStream = stream
        self._resumed_before = 0
        self._loads: dict[tuple[bool, int], asyncio.Future[RangeResult]] = {}
        self.resyncs: int = 0

    @property
    def resumes(self) -> int:
        """How often the watch was reopened after a broken connection."""
        return self._resumed_before + self._stream.resumes

    @property
    def next_revision(self) -> int:
        """The first revision that has not been received yet."""
        return self._stream.next_revision

    @property
    def unread(self) -> int:
        """The number of events received but not yet read."""
        return len(self._stream.items) + len(self._synthetic)

    async def progress(self) -> int:
        """Ask how far the watch has progressed, without waiting for a change.

        Returns:
            A revision up to which every event has been received, and can be read at once.

        Raises:
            ClientClosed: The watch is closed, or was never opened.
            CoordinatorError: The error that ended the watch.
        """
        while True:
            stream = self._stream
            if stream.error is not None:
                raise stream.error
            if stream.closed or not self._opened:
                raise ClientClosed(
                    "the watch is not open: use it in a `with` or `async with` block"
                )
            stream_id, stream.progress_revision = stream.id, 0
            if stream.ready and stream_id:
                try:
                    await self._connection.call(Progress(stream_id))
                except InvalidRequest:
                    if stream.id == stream_id and not stream.done():
                        raise
                if stream.progress_revision:
                    return stream.progress_revision
            # The watch is being reopened or is catching up; try again shortly.
            await asyncio.sleep(_PROGRESS_RETRY_SECONDS)

    async def open(self) -> Self:
        """Open the watch and wait until the server has confirmed it."""
        if self._resync and self._revisions is None:
            await self._load_initial_keys()
        return await super().open()

    def __anext__(self) -> Coroutine[Any, Any, Event]:
        return self._next_or_resync() if self._resync else self._next()

    async def _next_or_resync(self) -> Event:
        """Return the next event, resynchronising if history has been compacted."""
        if self._revisions is None:
            await self._load_initial_keys()
        while True:
            event = await self._next_or_synthetic()
            assert self._revisions is not None
            if event.is_put:
                self._revisions[event.key] = event.revision
            else:
                self._revisions.pop(event.key, None)
            if self._puts if event.is_put else self._deletes:
                return event

    async def _next_or_synthetic(self) -> Event:
        while not self._synthetic:
            try:
                event: Event = await self._next()
            except Compacted:
                if self._stream.closed:
                    raise StopAsyncIteration from None
                await self._resynchronise()
            else:
                return event
        return self._synthetic.popleft()

    async def _load_initial_keys(self) -> None:
        """Record which keys exist before the watch begins, as the base of a later resync."""
        self._creation_site = None
        start = self._stream.next_revision
        try:
            result = await self._load(keys_only=True, revision=max(start - 1, 0))
        except FutureRevision:
            result = await self._load(keys_only=True, revision=0)
        except Compacted:
            self._revisions = {}
            return
        self._revisions = {kv.key: kv.mod_revision for kv in result.kvs}
        if not start:
            self._stream.next_revision = result.revision + 1

    async def _resynchronise(self) -> None:
        """Load the current state, queue the differences as events, and watch from there."""
        before = self._revisions or {}
        result = await self._load(keys_only=False, revision=0)
        if self._stream.closed:
            return
        after = {kv.key: kv.mod_revision for kv in result.kvs}
        for key in before:
            if key not in after:
                gone = KeyValue(key, mod_revision=result.revision)
                self._synthetic.append(SyntheticEvent(EventType.DELETE, gone))
        for kv in sorted(result.kvs, key=lambda kv: kv.mod_revision):
            if before.get(kv.key) != kv.mod_revision:  # A failover may have lowered the revision.
                self._synthetic.append(SyntheticEvent(EventType.PUT, kv))
        self.resyncs += 1
        self._resumed_before += self._stream.resumes
        self._connection.close_stream(self._stream)
        self._stream = EventStream(self._body, self._credit)
        self._stream.next_revision = result.revision + 1
        self._connection.open(self._stream)

    async def _load(self, keys_only: bool, revision: int) -> RangeResult:
        """Read the keys. The request outlasts a cancelled caller, so polling makes progress."""
        body = Range(
            self._body.key,
            self._body.range_end,
            revision=revision,
            keys_only=keys_only,
            space=self._body.space,
        )
        key = keys_only, revision
        if key in self._loads:
            try:
                return await self._await_load(key)
            except CoordinatorError as error:
                # An earlier caller's request may have timed out during an outage that is over.
                if not (error.retryable or isinstance(error, OutcomeUnknown)):
                    raise
        self._loads[key] = self._connection.call(body)
        self._loads[key].add_done_callback(note_failure)
        return await self._await_load(key)

    async def _await_load(self, key: tuple[bool, int]) -> RangeResult:
        load = self._loads[key]
        if not load.done():
            await asyncio.wait([load])
        self._loads.pop(key, None)
        return load.result()
