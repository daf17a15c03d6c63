"""The routes below ``kv``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.compat.consul_agent.errors import Refusal, unsupported
from coordinator.compat.consul_agent.http.queries import (
    READ_PARAMETERS,
    UNKNOWN_INDEX_SECONDS,
    Endpoint,
    IndexedAnswer,
    json_answer,
)
from coordinator.compat.consul_agent.indexes import index_at
from coordinator.compat.consul_agent.keys import Scope
from coordinator_sdk import ops
from coordinator_sdk.protocol.kv import RangeResult

if TYPE_CHECKING:
    from starlette.responses import Response

    from coordinator.compat.consul_agent.cluster import Cluster
    from coordinator.compat.consul_agent.http.queries import Query
    from coordinator.compat.consul_agent.keys import KeyCopy, Keys
    from coordinator.compat.consul_agent.waiting import Waiters
    from coordinator_sdk.protocol.kv import KeyValue

VALUE_BYTES_MAX: Final = 512 * 1024
_REVISION_MAX: Final = (1 << 63) - 1


class KeyRoutes:
    """Reads keys through their copies, and writes them to the cluster."""

    def __init__(self, cluster: Cluster, keys: Keys, waiters: Waiters) -> None:
        self._cluster = cluster
        self._keys = keys
        self._waiters = waiters

    def routes(self) -> list[Endpoint]:
        """Return the routes."""
        path, forms = "kv/{key:path}", ("recurse", "keys", "separator", "raw")
        return [
            Endpoint("GET", path, self._get, (*READ_PARAMETERS, *forms)),
            Endpoint("PUT", path, self._put, ("cas", "flags")),
            Endpoint("DELETE", path, self._delete, ("cas", "recurse")),
        ]

    async def _get(self, query: Query) -> Response:
        is_prefix = query.has("keys") or query.has("recurse")
        scope = Scope(_key(query, is_prefix), is_prefix, query.has("keys"))
        index, seconds, consistent = query.index, query.wait_seconds, query.is_consistent
        accepts_copy = bool(index or query.has("stale")) and not consistent
        with self._keys.using(scope) as copy:
            is_current = await self._update(copy, accepts_copy, consistent)
            if index > copy.index:
                seconds = min(seconds, UNKNOWN_INDEX_SECONDS)
            if index >= copy.index:
                self._keys.follow(copy)
                await self._waiters.wait(scope, seconds, query.caller_left)
                if copy.failure is not None:
                    raise Refusal(str(copy.failure), copy.failure.status)
                is_current = await self._update(copy, accepts_copy, consistent)
            age = self._cluster.age if is_current else max(self._cluster.age, 0.001)
            lists_root = scope.keys_only and not scope.key  # The root exists even when it is empty.
            if not copy.records and not lists_root:
                return IndexedAnswer(b"", copy.index, age, 404)
            if query.has("raw") and not is_prefix:
                value = copy.records[0].value
                return IndexedAnswer(value, copy.index, age, 200, b"application/octet-stream")
            separator = query.text("separator")
            body = copy.answer(separator, lambda: _encode(copy, separator))
            return IndexedAnswer(body, copy.index, age)

    async def _update(self, copy: KeyCopy, accepts_copy: bool, consistent: bool) -> bool:
        if accepts_copy and copy.is_followed:
            return True
        return await self._keys.read(copy, consistent=consistent)

    async def _put(self, query: Query) -> Response:
        if query.number("flags"):
            raise unsupported("the flags parameter for keys")
        key, value = _key(query, False), await query.content(VALUE_BYTES_MAX)
        kv = self._cluster.client.kv
        if not query.has("cas"):
            await kv.put(key, value)
            return json_answer(True)
        unchanged = ops.mod_revision(key) == await self._revision_for_cas(query, key)
        result = await kv.txn([unchanged], [ops.put(key, value)])
        return json_answer(result.succeeded)

    async def _delete(self, query: Query) -> Response:
        kv, is_prefix = self._cluster.client.kv, query.has("recurse")
        key = _key(query, is_prefix)
        if not query.has("cas"):
            if not key:  # Consul deletes all keys, for which the SDK takes only a range.
                await kv.delete(b"\0", range_end=b"\0")
            else:
                await (kv.delete(prefix=key) if is_prefix else kv.delete(key))
            return json_answer(True)
        if is_prefix:
            raise Refusal("cas: cannot be combined with recurse")
        unchanged = ops.mod_revision(key) == await self._revision_for_cas(query, key)
        result = await kv.txn([unchanged], [ops.delete(key)], [ops.get(key)])
        read = result.responses[0]
        # Deleting a key that does not exist succeeds, whatever the index.
        return json_answer(result.succeeded or (isinstance(read, RangeResult) and not read.kvs))

    async def _revision_for_cas(self, query: Query, key: str) -> int:
        """Return the revision that a key must have for a conditional write."""
        index = _cas(query)
        record = await self._cluster.client.kv.get(key) if index else None
        return record.mod_revision if record and index_at(record.mod_revision) == index else index


def _key(query: Query, is_prefix: bool) -> str:
    key: str = query.path_params["key"]
    if not key and not is_prefix:
        raise Refusal("the path must include a key name")
    return key


def _cas(query: Query) -> int:
    if not query.text("cas"):
        raise Refusal("cas: expected a whole number")
    return min(query.number("cas"), _REVISION_MAX)


def _encode(copy: KeyCopy, separator: str) -> bytes:
    if not copy.scope.keys_only:
        return msgspec.json.encode([_entry(record) for record in copy.records])
    prefix, names = copy.scope.key, []
    for record in copy.records:
        rest = record.key.decode(errors="replace")[len(prefix) :]
        names.append(prefix + ("".join(rest.partition(separator)[:2]) if separator else rest))
    return msgspec.json.encode(list(dict.fromkeys(names)))


def _entry(record: KeyValue) -> dict[str, object]:
    return {
        "Key": record.key.decode(errors="replace"),
        "Value": record.value or None,  # Bytes are encoded in base64.
        "Flags": 0,
        "LockIndex": 0,
        "CreateIndex": index_at(record.create_revision),
        "ModifyIndex": index_at(record.mod_revision),
    }
