"""The shared log itself: what `SharedLog` promises, in calls to etcd."""

from __future__ import annotations

import logging
import secrets
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from coordinator.etcdlog.client import PATIENCE_S, EtcdClient
from coordinator.etcdlog.keys import LogKeys
from coordinator.sharedlog.ports import (
    BATCH_BYTES_MAX,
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
    SnapshotPlace,
)
from coordinator_sdk.protocol.kv import prefix_end

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from coordinator.etcdlog.settings import EtcdSettings
    from coordinator.grpc.classes import Message

logger: Final = logging.getLogger("coordinator.etcdlog")

FORMAT: Final = 1
"""How the keys are laid out; a release refuses a log whose format it does not know."""
READ_BYTES_MAX: Final = 4 << 20
"""How much one answer may have, unless a single batch has more."""
OPERATIONS_MAX: Final = 100
"""How many keys are read or removed in one transaction; etcd allows 128 by default."""
WARN_BYTES: Final = 1 << 30
"""Half of what an etcd may hold by default."""
SILENCE_S: Final = 2.0
"""After that long without a batch we look whether one has got lost."""


class ClusterFacts(msgspec.Struct):
    """The value of the key ``about``.

    Attributes:
        format: How the keys are laid out.
        cluster: Id of the cluster, as 16 hexadecimal digits.
    """

    format: int
    cluster: str


class BatchIndex(NamedTuple):
    """Which batches lie in the log, as of one revision of etcd.

    Attributes:
        revision: That revision.
        end: The last position.
        keys: The keys of the last batches, in order; the last one is at ``end``.
    """

    revision: int
    end: int
    keys: list[bytes]

    def key(self, position: int) -> bytes:
        """Give the key of the batch at a position."""
        return self.keys[position - self.end - 1]


class EtcdLog:
    """A shared log that lies in an etcd.

    Each position is a version of one key, the head, that is written together with each batch. So
    etcd counts, without a gap, and whoever reads or watches both sees what is missing.

    Args:
        settings: Where the etcd is, and what is ours there.
        timeout_s: How long one of its members may take for an answer.
    """

    def __init__(self, settings: EtcdSettings, timeout_s: float = PATIENCE_S) -> None:
        self._client = EtcdClient(settings, timeout_s)
        self._keys = LogKeys(settings.prefix)
        self._last: tuple[int, bytes] = 0, b""
        """Position and key of the last batch that we know to be there."""
        self._began_at = 0
        """The revision of etcd at which the log was begun."""

    async def open(self) -> int:
        """Connect, and begin the log unless somebody has."""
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
            raise LogRewound("etcd lacks what was just written")
        facts = msgspec.json.decode(answer.kvs[0].value, type=ClusterFacts)
        if facts.format > FORMAT:
            raise LogRefused("the log in etcd was begun by a newer release of Coordinator")
        self._began_at = answer.kvs[0].mod_revision
        return int(facts.cluster, 16)

    async def close(self) -> None:
        """End all connections."""
        await self._client.close()

    # ---------------------------------------------------------------- the log

    async def append(self, name: str, seen: int, data: bytes) -> Appended:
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
            # Nothing is ever written behind another past than the one that we have seen.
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
            # What finds an etcd full is written all the same, and refused afterwards.
            if position := await self._position_of(key, seen):
                return Appended(position, is_new=True)
            raise
        if answer.succeeded:
            position = answer.responses[0].response_put.prev_kv.version + 1
            self._advance(position, key)
            return Appended(position, is_new=True)
        position, has_last = (_version(part.response_range) for part in answer.responses)
        if position < max(reached, seen):
            raise _rewound(max(reached, seen), position)
        if last and not has_last and position < reached + WINDOW:  # So it was not trimmed.
            raise LogRewound(f"the log in etcd lacks the batch that it had at position {reached}")
        return Appended(position, is_new=False)

    async def end(self) -> int:
        """Give the last position."""
        reached, _ = self._last
        position = await self._end()
        if position < reached:
            await self._sync_member()
            position = await self._end()
            if position < reached:
                raise _rewound(reached, position)
        return position

    async def follow(self, after: int) -> AsyncGenerator[list[LoggedBatch], None]:
        """Give the batches behind a position as they come.

        What is there is read as keys, as etcd's history may be compacted at any time. What comes
        is watched. If something is missing there, it is read again.
        """
        while True:
            index = await self._index_from(after)
            while after < index.end:
                batches = await self._load(index, range(after + 1, index.end + 1))
                if not batches:
                    break  # They were removed meanwhile.
                after = batches[-1].position
                yield batches
            else:
                async with aclosing(self._watch(after, index.revision + 1)) as watching:
                    async for batches in watching:
                        after = batches[-1].position
                        yield batches

    async def trim(self, until: int) -> None:
        """Remove the batches up to a position, but for the last ``WINDOW``.

        While a batch can still be tried again, it has to be there. The first ones go first: so
        what is there is without a gap at any moment.
        """
        index = await self._index_all()
        first = index.end - len(index.keys) + 1
        removable = index.keys[: max(min(until, index.end - WINDOW) - first + 1, 0)]
        for at in range(0, len(removable), OPERATIONS_MAX):
            keys = removable[at : at + OPERATIONS_MAX]
            await self._client.do_all([{"request_delete_range": {"key": key}} for key in keys])

    # ---------------------------------------------------------------- snapshots

    async def save_piece(self, snapshot: str, number: int, data: bytes) -> None:
        """Write a piece of a snapshot that does not count yet."""
        _require_size("a piece of a snapshot", data, PIECE_BYTES_MAX)
        piece = {"key": self._keys.piece(snapshot, number), "value": data}
        await self._client.call("KV/Put", piece, len(data) >> 20)

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """Read a piece of a snapshot; None if that was removed."""
        request = {"key": self._keys.piece(snapshot, number)}
        answer = await self._client.call("KV/Range", request, PIECE_BYTES_MAX >> 20)
        return answer.kvs[0].value if answer.kvs else None

    async def snapshot(self) -> SnapshotPlace | None:
        """Tell which snapshot counts."""
        place, _ = await self._current_snapshot()
        return place

    async def publish_snapshot(self, new: SnapshotPlace, former: SnapshotPlace | None) -> bool:
        """Make a snapshot the one that counts, and remove the former one, at one moment.

        Returns:
            False if another one than ``former`` counts by now, or pieces of ``new`` are missing.
        """
        keys = self._keys
        place, revision = await self._current_snapshot()
        if place == new:
            return True  # An earlier try has done it.
        pieces = await self._list_keys(keys.pieces_of(new.name))
        if place != former or len(pieces) != new.pieces:
            return False
        conditions = [{"key": keys.current_snapshot, "target": "MOD", "mod_revision": revision}]
        # Pieces are only removed all together: if the first is the same, none is missing.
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
        """Remove what was begun before the snapshot that counts came to do so: it never can."""
        keys = self._keys
        place, revision = await self._current_snapshot()
        if place is None:
            return
        own = keys.pieces_of(place.name)
        outdated = {
            piece.key.rpartition(b"/")[0] + b"/"
            for piece in await self._list_keys(keys.pieces)
            if piece.create_revision < revision
        }
        for pieces in sorted(outdated - {own}):
            await self._client.call("KV/DeleteRange", _range(pieces))

    async def check_size(self) -> None:
        """Warn if the etcd fills up with history that nobody removes: only its owner may.

        Raises:
            LogError: It does not tell its size, or its history was compacted since the log began.
        """
        status = await self._client.call("Maintenance/Status", {})
        if status.dbSize >= WARN_BYTES:
            await self._client.call(
                "KV/Range", {"key": self._keys.about, "revision": self._began_at}
            )
            logger.warning(
                "etcd has %d MiB, and nobody has compacted it since this log began: have it do so "
                "by itself, with --auto-compaction-retention",
                status.dbSize >> 20,
            )

    # ---------------------------------------------------------------- reading

    async def _end(self) -> int:
        return _version(await self._client.call("KV/Range", {"key": self._keys.head}))

    async def _sync_member(self) -> None:
        """Have the member that we talk to apply all that the others have confirmed.

        Old releases may answer a read with the past; a write, even one without effect, they order.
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
        """List the batches whose writers had read the log up to a position at least."""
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
        """List the batches from a position on, and prove that nothing is missing.

        Raises:
            LogTrimmed: The one behind it has been removed.
            LogRewound: The log ends before it, or has had another past.
        """
        reached, last = self._last
        # A batch at this position or later can't have a writer that was further behind.
        seen = after - WINDOW
        index = await self._index_all(seen)
        if index.end < max(after, reached):
            await self._sync_member()
            index = await self._index_all(seen)
            if index.end < max(after, reached):
                raise _rewound(max(after, reached), index.end)
        request = _range(self._keys.batches) | {"revision": index.revision, "count_only": True}
        removed = index.end - (await self._client.call("KV/Range", request)).count
        if after < removed:
            raise LogTrimmed(f"the log in etcd begins behind position {removed}")
        if reached > removed and reached >= after and index.key(reached) != last:
            raise LogRewound(f"the log in etcd has another batch at position {reached}")
        # What stands before these may have gaps.
        return index._replace(keys=index.keys[max(after - 1, removed) - index.end :])

    async def _position_of(self, key: bytes, seen: int) -> int:
        """Give the position of a batch; 0 if it is not there."""
        # All that can stand behind it, or its number would be wrong.
        index = await self._index_all(seen - WINDOW)
        if key not in index.keys:
            return 0
        return index.end - len(index.keys) + 1 + index.keys.index(key)

    async def _load(self, index: BatchIndex, positions: range) -> list[LoggedBatch]:
        """Read the first of these batches, as many as fit into an answer."""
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
                break  # It was removed meanwhile.
            batches.append(self._batch(position, key, answer.kvs[0].value))
        return batches

    async def _watch(self, after: int, revision: int) -> AsyncGenerator[list[LoggedBatch], None]:
        """Give what comes from a revision of etcd on; ends as soon as something is missing."""
        request = _range(self._keys.log) | {"start_revision": revision, "filters": ["NODELETE"]}
        call = await self._client.watch(request)
        try:
            while True:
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
        """Give the new batches in an answer, and whether none is missing among them."""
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
                    continue  # It comes again.
                return batches, False
            after = position
            batches.append(self._batch(position, kv.key, kv.value))
        return batches, True

    async def _current_snapshot(self) -> tuple[SnapshotPlace | None, int]:
        """Tell which snapshot counts, and since which revision of etcd."""
        answer = await self._client.call("KV/Range", {"key": self._keys.current_snapshot})
        if not answer.kvs:
            return None, 0
        place = msgspec.json.decode(answer.kvs[0].value, type=SnapshotPlace)
        return place, answer.kvs[0].mod_revision

    async def _list_keys(self, prefix: bytes) -> list[Message]:
        """List the keys that begin with a prefix."""
        answer = await self._client.call("KV/Range", _range(prefix) | {"keys_only": True})
        return list(answer.kvs)


def _range(prefix: bytes) -> dict[str, Any]:
    """Name all keys that begin with a prefix."""
    return {"key": prefix, "range_end": prefix_end(prefix)}


def _version(answer: Message) -> int:
    """Give the version of the key that was read; 0 if there is none."""
    return answer.kvs[0].version if answer.kvs else 0


def _rewound(reached: int, end: int) -> LogRewound:
    return LogRewound(f"the log in etcd ends at position {end}, and had {reached}")


def _require_size(what: str, data: bytes, bytes_max: int) -> None:
    if len(data) > bytes_max:
        raise LogRefused(f"{what} has {len(data)} bytes, {bytes_max} at most")
