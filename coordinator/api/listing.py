"""Serve list queries: short lists at once, long ones in turns with other requests."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, cast, get_origin

import msgspec
from msgspec import Struct

from coordinator.api.answer_cache import AnswerCache
from coordinator.api.field_rules import invalid
from coordinator.api.login.authorization import authorize, redact
from coordinator.api.long_answers import ITEMS_PER_TURN
from coordinator.api.reading import at_once, in_steps, in_turns, lease_times, past_view
from coordinator.state.keyspace.ranges import Steps
from coordinator_sdk.protocol.requests import answer_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.answer_cache import AnswerStore
    from coordinator.api.connection import Connection
    from coordinator.api.reading import KeyRange, View
    from coordinator.api.registry import ListQuery
    from coordinator.node.node import Node
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.kv import KeyValue

PAGE_BYTES: Final = 1 << 20
"""A page ends at this size, whatever its ``limit``."""
_ID: Final = re.compile(r"[0-7]?[0-9a-f]{1,15}", re.IGNORECASE)


def list_field(answer: type[Any]) -> str:
    """Return the name of the list field of an answer type."""
    return next(
        field.name for field in msgspec.structs.fields(answer) if get_origin(field.type) is list
    )


def _overlaps(ranges: list[KeyRange], start: bytes, end: bytes) -> list[KeyRange]:
    clipped = ((max(start, lower), min(end, upper)) for lower, upper in ranges)
    return [(lower, upper) for lower, upper in clipped if lower < upper]


class _NarrowedView:
    """A view whose long scans skip everything outside some key ranges."""

    def __init__(self, view: View, ranges: list[KeyRange]) -> None:
        self._view = view
        self._ranges = ranges

    def __getattr__(self, name: str) -> Any:
        return getattr(self._view, name)

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        for overlap in _overlaps(self._ranges, start, end):
            yield from self._view.chunks(*overlap)


class Lister:
    """Serves one type of `ListQuery`.

    Args:
        kind: The request type. It has the fields ``limit`` and ``page``, and its answer has
            ``next``.
        listing: The declaration of the operation.
        cache: The cache of recent answers.
    """

    def __init__(self, kind: type[Any], listing: ListQuery, cache: AnswerCache) -> None:
        self._cache = cache
        self._listing = listing
        self._answer_type = answer_of(kind)
        self._field = list_field(self._answer_type)
        self._has_revision = "revision" in self._answer_type.__struct_fields__

    def serve(self, connection: Connection, id: int, body: Any) -> None:
        """Answer a request, now that the applied state is fresh enough."""
        node = connection.node
        requester = authorize(node, connection.caller, body)
        if self._listing.ranges is not None and body.revision:
            connection.spawn(id, self._answer_past(connection, id, body))
            return
        store = self._store(connection, requester, body)
        if store is not None and (answer := store.get(node.keyspace, body, self._ranges(body))):
            connection.answer(id, node.keyspace.revision, answer)
            return
        gathered = at_once(node, lambda view: self._gather(node, view, requester, body, store))
        if gathered is None or self._listing.leased_by:
            connection.spawn(id, self._answer_in_turns(connection, id, body, gathered))
        else:
            connection.answer(id, *gathered)

    def _store(
        self, connection: Connection, requester: Requester | None, body: Any
    ) -> AnswerStore | None:
        """Return where the answer is cached; None if it can't be."""
        if not self._listing.is_cached:
            return None
        if requester is not None and connection.node.machine.rules[type(body)].hide is not None:
            return None  # The answer depends on the caller's permissions.
        return connection.answer_store(self._cache)

    def _ranges(self, body: Any) -> list[KeyRange]:
        """Return the key ranges that the answer depends on."""
        assert self._listing.ranges is not None
        return self._listing.ranges(body)

    def _visible(self, requester: Requester | None, body: Any) -> list[KeyRange] | None:
        """Return the only key ranges that are scanned for a requester; None for all."""
        ranges_of = self._listing.visitor_ranges
        if ranges_of is None or requester is None or not requester.rights.is_visitor:
            return None
        return ranges_of(body, requester)

    async def _answer_in_turns(
        self, connection: Connection, id: int, body: Any, gathered: tuple[int, Struct] | None
    ) -> None:
        node = connection.node
        if gathered is None:

            def begin(view: View) -> Steps[Struct]:
                requester = authorize(node, connection.caller, body)
                store = self._store(connection, requester, body)
                return self._gather(node, view, requester, body, store)

            gathered = await in_turns(node, begin)
        revision, result = gathered
        if self._listing.leased_by:
            await self._fill_lease_times(node, getattr(result, self._field))
        await connection.answer_long(id, revision, result)

    async def _answer_past(self, connection: Connection, id: int, body: Any) -> None:
        node = connection.node
        ranges = self._ranges(body)
        visible = self._visible(authorize(node, connection.caller, body), body)
        if visible is not None:
            ranges = [overlap for each in ranges for overlap in _overlaps(visible, *each)]
        view = await past_view(node, ranges, body.revision)
        requester = authorize(node, connection.caller, body)
        result = await in_steps(node, view, self._gather(node, view, requester, body))
        await connection.answer_long(id, node.revision, result)

    def _gather(
        self,
        node: Node,
        view: View,
        requester: Requester | None,
        body: Any,
        store: AnswerStore | None = None,
    ) -> Steps[Struct]:
        """Build the answer, yielding after each batch of items.

        The answer is cached in ``store``, unless its records have changed meanwhile.
        """
        limit, field = body.limit, self._field
        fields: dict[str, Any] = {"revision": view.revision} if self._has_revision else {}
        items: list[Any] = []
        size, size_of = 0, self._listing.size_of
        if (visible := self._visible(requester, body)) is not None:
            view = cast("View", _NarrowedView(view, visible))
        if requester is not None and self._listing.items_for is not None:
            batches = self._listing.items_for(view, body, requester)
        else:
            batches = self._listing.items(view, body)
        for batch in batches:
            if requester is not None and batch:
                shown = self._answer_type(**fields, **{field: batch})
                batch = getattr(redact(node, requester, body, shown), field)
            items += batch
            if 0 < limit < len(items):
                break
            if size_of is not None:
                size += sum(map(size_of, batch))
                if size >= PAGE_BYTES:
                    limit = len(items)
                    break
            yield
        if 0 < limit < len(items) or size >= PAGE_BYTES:
            del items[limit:]
            last = getattr(items[-1], self._listing.named_by)
            fields["next"] = last if isinstance(last, str) else f"{last:016x}"
        result: Struct = self._answer_type(**fields, **{field: items})
        if store is not None and view.is_current(ranges := self._ranges(body)):
            return store.put(node.keyspace, body, ranges, result, field)
        return result

    async def _fill_lease_times(self, node: Node, items: list[Any]) -> None:
        """Fill in each item's ``remaining_ms``, which the leader reports for its lease."""
        for start in range(0, len(items), ITEMS_PER_TURN):
            batch = items[start : start + ITEMS_PER_TURN]
            leases = [getattr(item, self._listing.leased_by) for item in batch]
            for item, left_ms in zip(batch, await lease_times(node, leases), strict=True):
                item.remaining_ms = left_ms


def id_of(page: str) -> int:
    """Parse a page cursor as an id; 0 for the first page.

    Raises:
        InvalidRequest: It is not an id.
    """
    if not _ID.fullmatch(page or "0"):
        raise invalid("page", "must be the `next` value from a previous page")
    return int(page or "0", 16)
