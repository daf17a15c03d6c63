"""Implements `SharedLog` with calls to etcd."""

from __future__ import annotations

import asyncio
import logging
import secrets
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from coordinator.engines.etcd.client import PATIENCE_S, EtcdClient
from coordinator.engines.etcd.keys import LogKeys
from coordinator.engines.shared.core.ports import (
    PIECE_BYTES_MAX,
    WINDOW,
    Appended,
    LogError,
    LogFull,
    LoggedBatch,
    LogRefused,
    LogRewound,
    LogTrimmed,
    LogUnreachable,
    SnapshotManifest,
)
from coordinator.wire.command import FIRST_TIMELINE
from coordinator.wire.limits import BATCH_BYTES_MAX
from coordinator_sdk.protocol.kv import prefix_end

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from coordinator.config import Config
    from coordinator.net.grpc.classes import Message

logger: Final = logging.getLogger("coordinator.etcdlog")

FORMAT: Final = 1
"""Version of the key layout; a release refuses a log with a newer one."""
READ_BYTES_MAX: Final = 4 << 20
"""Limit on the batches in one response, unless a single batch is larger."""
OPERATIONS_MAX: Final = 100
"""How many keys are read or removed in one transaction; etcd allows 128 by default."""
DEFAULT_QUOTA_BYTES: Final = 2 << 30
"""The default of etcd's ``--quota-backend-bytes``."""
WARN_BYTES: Final = DEFAULT_QUOTA_BYTES // 2
"""Database size at which to warn about missing compaction."""
WARN_SHARE: Final = 0.75
"""The share of its quota at which to warn that etcd is filling up."""
SIZE_CHECK_S: Final = 10.0
"""Time between two checks of etcd's size while the log is followed."""
SIZE_WARNING_S: Final = 300.0
"""Minimum time between two warnings about etcd's size."""
SILENCE_S: Final = 2.0
"""Silence of the watch after which the end is queried, in case an event was lost."""


class ClusterFacts(msgspec.Struct):
    """The value of the key ``about``.

    Attributes:
        format: Version of the key layout.
        cluster: Id of the cluster, as 16 hexadecimal digits.
    """

    format: int
    cluster: str


class BatchIndex(NamedTuple):
    """A listing of the log's last batches, as of one revision of etcd.

    Attributes:
        revision: That revision.
        end: The last position.
        keys: The keys of the last batches, in order; the last one is at ``end``.
    """

    revision: int
    end: int
    keys: list[bytes]

    def key(self, position: int) -> bytes:
        """Return the key of the batch at a position."""
        return self.keys[position - self.end - 1]


class EtcdLog:
    """A shared log in etcd.

    Every append also writes one key, the *head*, whose version is the batch's position. So etcd
    numbers the batches without gaps, and a reader that has both can tell when one is missing.

    Args:
        config: The endpoints, credentials and key prefix.
        timeout_s: The timeout of a call.
    """

    timeline = FIRST_TIMELINE
    """It never changes, because a failover of etcd loses no commit."""
    is_synchronous = True
    """A commit waits for a majority."""

    def __init__(self, config: Config, timeout_s: float = PATIENCE_S) -> None:
        self._client = EtcdClient(config, timeout_s)
        self._keys = LogKeys(config.etcd_prefix)
        self._last: tuple[int, bytes] = 0, b""
        """Position and key of the last batch known to be in the log."""
        self._created_revision = 0
        self._next_size_check_at = self._next_size_warning_at = float("-inf")

    async def open(self) -> int:
        """Connect, create the log if it does not exist, and return the cluster id."""
        about = self._keys.about
        answer = await self._client.call("KV/Range", {"key": about})
        if not answer.kvs:
            facts = ClusterFacts(FORMAT, f"{secrets.randbits(62) | 1:016x}")
            transaction = {
                "compare": [{"key": about, "target": "CREATE", "create_revision": 0}],
                "success": [{"request_put": {"key": about, "value": msgspec.json.encode(facts)}}],
            }
            await self._client.call("KV/Txn", transaction)
            answer = await self._client.call("KV/Range", {"key": about})
        if not answer.kvs:
            raise LogRewound("the data that was just written is missing from etcd")
        facts = msgspec.json.decode(answer.kvs[0].value, type=ClusterFacts)
        if facts.format > FORMAT:
            raise LogRefused("the log in etcd was created by a newer release of Coordinator")
        self._created_revision = answer.kvs[0].mod_revision
        return int(facts.cluster, 16)

    async def close(self) -> None:
        """Close the connection."""
        await self._client.close()

    # ---------------------------------------------------------------- the log

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """Append a batch, unless it is there or its writer is too far behind."""
        _require_size("a batch", data, BATCH_BYTES_MAX)
        key, head = self._keys.batch(name, seen, len(data)), self._keys.head
        reached, last = self._last
        conditions = [
            {"key": key, "target": "CREATE", "create_revision": 0},
            {"key": head, "target": "VERSION", "result": "LESS", "version": seen + WINDOW},
            {"key": head, "target": "VERSION", "result": "GREATER", "version": seen - 1},
        ]
        if last:
            # Never append to a log that has lost the last batch seen here.
            conditions.append(
                {"key": last, "target": "CREATE", "result": "GREATER", "create_revision": 0}
            )
        transaction = {
            "compare": conditions,
            "success": [
                {"request_put": {"key": head, "prev_kv": True}},
                {"request_put": {"key": key, "value": data}},
            ],
            "failure": [
                {"request_range": {"key": wanted, "keys_only": True}}
                for wanted in (head, last or head)
            ],
        }
        try:
            answer = await self._client.call("KV/Txn", transaction, len(data) >> 20)
        except LogFull:
            self._client.was_authorized = True  # A replica may run on a full etcd from its start.
            # The write that fills etcd is applied, although it is reported as refused.
            if position := await self._position_of(key, seen):
                return Appended(position, is_new=True)
            raise
        self._client.was_authorized = True
        if answer.succeeded:
            position = answer.responses[0].response_put.prev_kv.version + 1
            self._advance(position, key)
            return Appended(position, is_new=True)
        position, has_last = (_version(part.response_range) for part in answer.responses)
        if position < max(reached, seen):
            raise _rewound(max(reached, seen), position)
        # Within the window, the batch is too recent to have been trimmed.
        if last and not has_last and position < reached + WINDOW:
            raise LogRewound(f"the log in etcd no longer has the batch at position {reached}")
        return Appended(position, is_new=False)

    async def has_unsafe_standby(self) -> bool:
        """Return False, because a commit waits for a majority."""
        return False

    async def has_failed_over(self, timeline: int) -> bool:
        """Return False, because etcd has no timelines."""
        return False

    async def end(self) -> int:
        """Return the last position."""
        reached, _ = self._last
        position = await self._end()
        if position < reached:
            await self._sync_member()
            position = await self._end()
            if position < reached:
                raise _rewound(reached, position)
        return position

    async def follow(self, after: int) -> AsyncGenerator[list[LoggedBatch], None]:
        """Yield the batches after a position as they arrive.

        Existing batches are read as keys, because etcd's history may be compacted at any time. New
        ones come from a watch. If the watch misses one, the keys are read again.
        """
        while True:
            index = await self._index_from(after)
            while after < index.end:
                batches = await self._load(index, range(after + 1, index.end + 1))
                if not batches:
                    break  # The batches were trimmed meanwhile.
                after = batches[-1].position
                yield batches
            else:
                async with aclosing(self._watch(after, index.revision + 1)) as watching:
                    async for batches in watching:
                        after = batches[-1].position
                        yield batches

    async def trim(self, until: int) -> None:
        """Remove the batches up to a position, but keep the last ``WINDOW``.

        A batch must stay as long as its append can be retried. The oldest are removed first, so
        that the log never has a gap.
        """
        index = await self._index_all()
        first = index.end - len(index.keys) + 1
        removable = index.keys[: max(min(until, index.end - WINDOW) - first + 1, 0)]
        for at in range(0, len(removable), OPERATIONS_MAX):
            keys = removable[at : at + OPERATIONS_MAX]
            await self._client.do_all([{"request_delete_range": {"key": key}} for key in keys])

    # ---------------------------------------------------------------- snapshots

    async def save_piece(self, snapshot: str, number: int, data: bytes) -> None:
        """Write a piece of an unpublished snapshot."""
        _require_size("a piece of a snapshot", data, PIECE_BYTES_MAX)
        piece = {"key": self._keys.piece(snapshot, number), "value": data}
        await self._client.call("KV/Put", piece, len(data) >> 20)

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """Read a piece of a snapshot; None if that was removed."""
        request = {"key": self._keys.piece(snapshot, number)}
        answer = await self._client.call("KV/Range", request, PIECE_BYTES_MAX >> 20)
        return answer.kvs[0].value if answer.kvs else None

    async def snapshot(self) -> SnapshotManifest | None:
        """Return the current snapshot; None if there is none yet."""
        current, _ = await self._current_snapshot()
        return current

    async def publish_snapshot(
        self, new: SnapshotManifest, former: SnapshotManifest | None
    ) -> bool:
        """Atomically make a snapshot the current one, and remove the former one.

        Returns:
            False if ``former`` is no longer the current snapshot, or pieces of ``new`` are missing.
        """
        keys = self._keys
        current, revision = await self._current_snapshot()
        if current == new:
            return True  # An earlier attempt has published it.
        pieces = await self._list_keys(keys.pieces_of(new.name))
        if current != former or len(pieces) != new.pieces:
            return False
        conditions = [{"key": keys.current_snapshot, "target": "MOD", "mod_revision": revision}]
        # Pieces are only deleted together, so if the first is unchanged, none is missing.
        conditions += [
            {"key": piece.key, "target": "CREATE", "create_revision": piece.create_revision}
            for piece in pieces[:1]
        ]
        value = msgspec.json.encode(new)
        actions: list[dict[str, Any]] = [
            {"request_put": {"key": keys.current_snapshot, "value": value}}
        ]
        if former is not None:
            actions.append({"request_delete_range": _range(keys.pieces_of(former.name))})
        transaction = {"compare": conditions, "success": actions}
        answer = await self._client.call("KV/Txn", transaction)
        if answer.succeeded:
            with suppress(LogError):
                await self.check_size()
            return True
        return await self.snapshot() == new

    async def discard_snapshots(self) -> None:
        """Remove snapshots begun before the current one was published; they can't succeed it."""
        keys = self._keys
        current, revision = await self._current_snapshot()
        if current is None:
            return
        own = keys.pieces_of(current.name)
        outdated = {
            piece.key.rpartition(b"/")[0] + b"/"
            for piece in await self._list_keys(keys.pieces)
            if piece.create_revision < revision
        }
        for pieces in sorted(outdated - {own}):
            await self._client.call("KV/DeleteRange", _range(pieces))

    async def check_size(self) -> None:
        """Warn if etcd is close to its quota, or is large and has never been compacted.

        Only etcd's operator may compact it, so a warning is all that a replica can do.

        Raises:
            LogError: etcd does not report its size, or it is large and was compacted since the log
                was created.
        """
        status = await self._client.call("Maintenance/Status", {})
        size, quota = status.dbSize, status.dbSizeQuota or DEFAULT_QUOTA_BYTES
        # Before 3.6 etcd does not report its quota; above the default, it must have been raised.
        is_quota_known = status.dbSizeQuota > 0 or size <= quota
        if is_quota_known and size >= WARN_SHARE * quota > 0:
            self._warn_of_size(
                f"etcd has {size >> 20} MiB, of which {status.dbSizeInUse >> 20} MiB are in use, "
                f"and refuses all writes at its {'' if status.dbSizeQuota else 'default '}quota of "
                f"{quota >> 20} MiB: run it with --auto-compaction-retention=5m and defragment "
                "it, or raise its --quota-backend-bytes"
            )
        elif size >= WARN_BYTES:
            # This read raises if the revision has been compacted.
            await self._client.call(
                "KV/Range", {"key": self._keys.about, "revision": self._created_revision}
            )
            self._warn_of_size(
                f"etcd has {size >> 20} MiB, and has not been compacted since this log began: "
                "start etcd with --auto-compaction-retention=5m"
            )

    async def _check_size_if_due(self) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._next_size_check_at:
            self._next_size_check_at = now + SIZE_CHECK_S
            with suppress(LogError):
                await self.check_size()

    def _warn_of_size(self, text: str) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._next_size_warning_at:
            self._next_size_warning_at = now + SIZE_WARNING_S
            logger.warning("%s", text)

    # ---------------------------------------------------------------- reading

    async def _end(self) -> int:
        return _version(await self._client.call("KV/Range", {"key": self._keys.head}))

    async def _sync_member(self) -> None:
        """Make the connected member apply everything that the cluster has committed.

        Old releases may serve stale reads, but they order every write, even one without effect.
        """
        await self._client.call("KV/DeleteRange", {"key": self._keys.nothing})

    def _advance(self, position: int, key: bytes) -> None:
        if position > self._last[0]:
            self._last = position, key

    def _batch(self, position: int, key: bytes, data: bytes) -> LoggedBatch:
        self._advance(position, key)
        batch = self._keys.parse_batch(key)
        return LoggedBatch(position, batch.name, batch.seen, data)

    async def _index_all(self, seen: int = 0) -> BatchIndex:
        """List the batches whose ``seen`` is at least the given position."""
        head = self._keys.head
        request = {
            "key": self._keys.batches_from(seen),
            "range_end": head + b"\0",
            "keys_only": True,
        }
        answer = await self._client.call("KV/Range", request)
        keys = {kv.mod_revision: kv.key for kv in answer.kvs if kv.key != head}
        end = answer.kvs[-1].version if answer.kvs and answer.kvs[-1].key == head else 0
        return BatchIndex(answer.header.revision, end, [keys[at] for at in sorted(keys)])

    async def _index_from(self, after: int) -> BatchIndex:
        """List the batches from a position on, and verify that none is missing.

        Raises:
            LogTrimmed: The batch after that position has been trimmed.
            LogRewound: The log ends before that position, or its history has changed.
        """
        reached, last = self._last
        # No batch at this position or later can have a lower ``seen``.
        seen = after - WINDOW
        index = await self._index_all(seen)
        if index.end < max(after, reached):
            await self._sync_member()
            index = await self._index_all(seen)
            if index.end < max(after, reached):
                raise _rewound(max(after, reached), index.end)
        request = _range(self._keys.batches) | {"revision": index.revision, "count_only": True}
        trimmed = index.end - (await self._client.call("KV/Range", request)).count
        if after < trimmed:
            raise LogTrimmed(f"the log in etcd is trimmed up to position {trimmed}")
        if reached > trimmed and reached >= after and index.key(reached) != last:
            raise LogRewound(f"the log in etcd has a different batch at position {reached}")
        # The earlier part of the listing may have gaps.
        return index._replace(keys=index.keys[max(after - 1, trimmed) - index.end :])

    async def _position_of(self, key: bytes, seen: int) -> int:
        """Return the position of a batch; 0 if it is not there."""
        # The listing must include every later batch, because positions count from the end.
        index = await self._index_all(seen - WINDOW)
        if key not in index.keys:
            return 0
        return index.end - len(index.keys) + 1 + index.keys.index(key)

    async def _load(self, index: BatchIndex, positions: range) -> list[LoggedBatch]:
        """Read as many of these batches, from the first on, as fit into one response."""
        keys: list[bytes] = []
        size = 0
        for position in positions[:OPERATIONS_MAX]:
            key = index.key(position)
            size += self._keys.parse_batch(key).size
            if keys and size > READ_BYTES_MAX:
                break
            keys.append(key)
        requests = [{"request_range": {"key": key}} for key in keys]
        answers = await self._client.do_all(requests, 1 + (size >> 20))
        batches = []
        for position, key, answer in zip(positions, keys, answers, strict=False):
            if not answer.kvs:
                break  # The batch was trimmed meanwhile.
            batches.append(self._batch(position, key, answer.kvs[0].value))
        return batches

    async def _watch(self, after: int, revision: int) -> AsyncGenerator[list[LoggedBatch], None]:
        """Yield new batches from a revision of etcd on; end as soon as one is missing."""
        request = _range(self._keys.log) | {"start_revision": revision, "filters": ["NODELETE"]}
        call = await self._client.watch(request)
        try:
            while True:
                await self._check_size_if_due()
                answer = await self._client.next_answer(call, SILENCE_S)
                if answer is None:
                    if await self.end() > after:
                        return
                    continue
                if answer.canceled:
                    if answer.compact_revision:
                        return
                    raise LogUnreachable(f"etcd ended the watch: {answer.cancel_reason}")
                batches, is_complete = self._batches_after(after, answer)
                if batches:
                    after = batches[-1].position
                    yield batches
                if not is_complete:
                    return
        finally:
            call.cancel()

    def _batches_after(self, after: int, answer: Message) -> tuple[list[LoggedBatch], bool]:
        """Return the new batches in a watch response, and whether they had no gap."""
        keys = self._keys
        puts = [event.kv for event in answer.events]
        positions = {kv.mod_revision: kv.version for kv in puts if kv.key == keys.head}
        batches: list[LoggedBatch] = []
        for kv in puts:
            if not kv.key.startswith(keys.batches):
                continue
            position = positions.get(kv.mod_revision, 0)
            if position != after + 1:
                if 0 < position <= after:
                    continue  # A duplicate event.
                return batches, False
            after = position
            batches.append(self._batch(position, kv.key, kv.value))
        return batches, True

    async def _current_snapshot(self) -> tuple[SnapshotManifest | None, int]:
        """Return the current snapshot, and the revision of etcd at which it was published."""
        answer = await self._client.call("KV/Range", {"key": self._keys.current_snapshot})
        if not answer.kvs:
            return None, 0
        current = msgspec.json.decode(answer.kvs[0].value, type=SnapshotManifest)
        return current, answer.kvs[0].mod_revision

    async def _list_keys(self, prefix: bytes) -> list[Message]:
        answer = await self._client.call("KV/Range", _range(prefix) | {"keys_only": True})
        return list(answer.kvs)


def _range(prefix: bytes) -> dict[str, Any]:
    """Return the request fields for all keys with a prefix."""
    return {"key": prefix, "range_end": prefix_end(prefix)}


def _version(answer: Message) -> int:
    """Return the version of the key that was read; 0 if there is none."""
    return answer.kvs[0].version if answer.kvs else 0


def _rewound(reached: int, end: int) -> LogRewound:
    return LogRewound(f"the log in etcd ends at position {end}, but had reached {reached}")


def _require_size(what: str, data: bytes, bytes_max: int) -> None:
    if len(data) > bytes_max:
        raise LogRefused(f"{what} is {len(data)} bytes; the limit is {bytes_max}")
