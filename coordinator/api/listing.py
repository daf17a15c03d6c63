"""Answer requests for lists, short ones at once and long ones in turns with what others ask for."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, get_origin

import msgspec
from msgspec import Struct

from coordinator.api.auth.authorization import authorize, redact
from coordinator.api.kept_answers import KeptAnswers
from coordinator.api.long_answers import ITEMS_PER_TURN
from coordinator.api.reading import at_once, in_steps, in_turns, lease_times, past_view
from coordinator.keyspace.ranges import Steps
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.requests import answer_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.access.rules import Requester
    from coordinator.api.connection import Connection
    from coordinator.api.registry import KeyRange, ListQuery, View
    from coordinator.node.node import Node

PAGE_BYTES: Final = 1 << 20
"""With so much a page is full, whatever its limit."""
_ID: Final = re.compile(r"[0-7]?[0-9a-f]{1,15}", re.IGNORECASE)


def list_field(answer: type[Any]) -> str:
    """Name the field of an answer that has the list."""
    return next(
        field.name for field in msgspec.structs.fields(answer) if get_origin(field.type) is list
    )


class Lister:
    """Serves one kind of lists.

    Args:
        kind: The request; it has the fields ``limit`` and ``page``, its answer ``next``.
        listing: How it is served.
        kept: What is remembered of the last answers.
    """

    def __init__(self, kind: type[Any], listing: ListQuery, kept: KeptAnswers) -> None:
        self._kept = kept
        self._listing = listing
        self._answer_type = answer_of(kind)
        self._field = list_field(self._answer_type)
        self._tells_revision = "revision" in self._answer_type.__struct_fields__

    def serve(self, connection: Connection, id: int, body: Any) -> None:
        """Answer a request, now that the applied state is fresh enough."""
        node = connection.node
        requester = authorize(node, connection.caller, body)
        if self._listing.ranges is not None and body.revision:
            connection.spawn(id, self._tell_past(connection, id, body))
            return
        ranges = self._kept_ranges(connection, requester, body)
        if ranges and (answer := self._kept.find(node.keyspace, body, ranges)):
            self._answer_kept(connection, id, answer)
            return
        gathered = at_once(node, lambda view: self._gather(node, view, requester, body, ranges))
        if gathered is None or self._listing.leased_by:
            connection.spawn(id, self._tell_in_turns(connection, id, body, gathered))
        else:
            connection.answer(id, *gathered)

    def _kept_ranges(
        self, connection: Connection, requester: Requester | None, body: Any
    ) -> list[KeyRange]:
        """Give what the answer depends on, if it may be one that is remembered; else nothing."""
        listing, rules = self._listing, connection.node.machine.rules
        if (
            not listing.is_kept
            or listing.ranges is None
            or not connection.encodes_answers
            or connection.codec is not MSGPACK
            # Not everybody may see the same.
            or (requester is not None and rules[type(body)].hide is not None)
        ):
            return []
        return listing.ranges(body)

    def _answer_kept(self, connection: Connection, id: int, answer: Struct) -> None:
        revision = connection.node.keyspace.revision
        if self._tells_revision:
            answer = msgspec.structs.replace(answer, revision=revision)
        connection.answer(id, revision, answer)

    async def _tell_in_turns(
        self, connection: Connection, id: int, body: Any, gathered: tuple[int, Struct] | None
    ) -> None:
        node = connection.node
        if gathered is None:

            def begin(view: View) -> Steps[Struct]:
                requester = authorize(node, connection.caller, body)
                ranges = self._kept_ranges(connection, requester, body)
                return self._gather(node, view, requester, body, ranges)

            gathered = await in_turns(node, begin)
        revision, result = gathered
        if self._listing.leased_by:
            await self._tell_times(node, getattr(result, self._field))
        await connection.answer_long(id, revision, result)

    async def _tell_past(self, connection: Connection, id: int, body: Any) -> None:
        node = connection.node
        assert self._listing.ranges is not None
        view = await past_view(node, self._listing.ranges(body), body.revision)
        requester = authorize(node, connection.caller, body)
        result = await in_steps(node, view, self._gather(node, view, requester, body))
        await connection.answer_long(id, node.revision, result)

    def _gather(
        self,
        node: Node,
        view: View,
        requester: Requester | None,
        body: Any,
        ranges: Sequence[KeyRange] = (),
    ) -> Steps[Struct]:
        """Put the answer together, with a pause after every portion.

        It is remembered if ``ranges`` say what it depends on, and that is the same by now.
        """
        limit, field = body.limit, self._field
        facts: dict[str, Any] = {"revision": view.revision} if self._tells_revision else {}
        items: list[Any] = []
        size, size_of = 0, self._listing.size_of
        for portion in self._listing.items(view, body):
            if requester is not None and portion:
                shown = self._answer_type(**facts, **{field: portion})
                portion = getattr(redact(node, requester, body, shown), field)
            items += portion
            if 0 < limit < len(items):
                break
            if size_of is not None:
                size += sum(map(size_of, portion))
                if size >= PAGE_BYTES:
                    limit = len(items)
                    break
            yield
        if 0 < limit < len(items) or size >= PAGE_BYTES:
            del items[limit:]
            last = getattr(items[-1], self._listing.named_by)
            facts["next"] = last if isinstance(last, str) else f"{last:016x}"
        result: Struct = self._answer_type(**facts, **{field: items})
        if ranges and view.shows_now(ranges):
            return self._kept.keep(node.keyspace, body, ranges, result, field)
        return result

    async def _tell_times(self, node: Node, items: list[Any]) -> None:
        """Have the leader tell for how long the leases of the items live on."""
        for start in range(0, len(items), ITEMS_PER_TURN):
            portion = items[start : start + ITEMS_PER_TURN]
            leases = [getattr(item, self._listing.leased_by) for item in portion]
            for item, left_ms in zip(portion, await lease_times(node, leases), strict=True):
                item.remaining_ms = left_ms


def id_of(page: str) -> int:
    """Read the id behind which a page begins; 0 for the first page.

    Raises:
        InvalidRequest: It is none.
    """
    if not _ID.fullmatch(page or "0"):
        raise InvalidRequest("page: must be what `next` of another page says", field="page")
    return int(page or "0", 16)
