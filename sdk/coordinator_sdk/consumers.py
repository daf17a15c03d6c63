"""Consumer groups: workers that share the messages of topics, each of which one of them handles."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from ._arguments import check_ttl, check_whole, facts, since_ms, texts, to_milliseconds
from ._consumer import Consumer
from ._grants.grants import Grants
from ._pages import whole_list
from ._received import ReceivedMessage
from .errors import (
    InvalidRequest,
)
from .protocol.consumers import (
    ConsumerGroupGet,
    ConsumerGroupInfo,
    ConsumerGroupList,
    ConsumerGroupRemove,
    ConsumerGroupResult,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    ConsumerGroupSetResult,
    ConsumerPosition,
    ConsumerPositionList,
    DeadLetter,
    DeadLetterDrop,
    DeadLetterList,
    DeadLetterReplay,
)
from .protocol.topics import EARLIEST, LATEST, TIME
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from datetime import datetime, timedelta


__all__ = ["Consumers", "Consumer", "ReceivedMessage"]

LETTERS_PER_REQUEST = 100
ACK_WITHIN_MS = (1000, 86_400_000)
TRIES = (1, 1000)
"""What the cluster accepts, from and to."""


def start_position(start: str, since: datetime | timedelta | None) -> tuple[str, int]:
    """Give where a consumer group begins, as the cluster takes it: a word, and a time for `TIME`.

    Raises:
        InvalidRequest: It names the argument that is not acceptable.
    """
    if start not in (EARLIEST, LATEST):
        raise InvalidRequest(f"start: is {EARLIEST!r} or {LATEST!r}", field="start")
    if since is None:
        return start, 0
    if start != EARLIEST:
        raise InvalidRequest("since: takes the place of start", field="since")
    return TIME, since_ms(since)


def group_settings(
    namespace: str,
    pattern: str | None,
    group: object,
    *,
    ack_within: float | None,
    tries: int | None,
    start: str,
    ordered_by: str | None,
    since: datetime | timedelta | None,
    headers: Mapping[str, str] | None,
    hold: bool | None,
    ttl: float = DEFAULT_TTL,
) -> ConsumerGroupSet:
    """Give how a consumer group is to work, as the cluster takes it.

    Raises:
        InvalidRequest: It names the argument that is not acceptable.
    """
    check_ttl(ttl)
    ack_within_ms = None if ack_within is None else to_milliseconds(ack_within, "ack_within")
    if not isinstance(group, str) or not group:
        raise InvalidRequest(f"group: expected a name, got {group!r}", field="group")
    if ack_within_ms is not None and not ACK_WITHIN_MS[0] <= ack_within_ms <= ACK_WITHIN_MS[1]:
        raise InvalidRequest("ack_within: from 1 second to a day", field="ack_within")
    if tries is not None:
        check_whole(tries, "tries")
        if not TRIES[0] <= tries <= TRIES[1]:
            raise InvalidRequest(f"tries: from {TRIES[0]} to {TRIES[1]}", field="tries")
    if pattern == "":
        raise InvalidRequest("pattern: expected the name or pattern of topics", field="pattern")
    settings = ConsumerGroupSet(
        namespace, group, pattern or "", start, ack_within_ms, tries, ordered_by
    )
    settings.start, settings.since_ms = start_position(start, since)
    settings.headers = None if headers is None else facts(headers, "headers")
    settings.hold = None if hold is None else bool(hold)
    return settings


class Consumers(Grants[ConsumerGroupInfo]):
    """Consumer groups; `Client.consumers`. Their members come with `Topics.consume`."""

    _kind = "groups"
    _get_request = ConsumerGroupGet
    _list_request = ConsumerGroupList

    async def set(
        self,
        name: str,
        pattern: str | None = None,
        *,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> ConsumerGroupSetResult:
        """Make a group before it has members, or change how it works.

        Example::

            await client.consumers.set("billing", "orders.>", start="latest")
            await client.consumers.set("billing", hold=False)

        What is left out stays as the group has it. Its members follow at once.

        Args:
            name: Name of the group.
            pattern: Name or pattern of its topics; a new group needs it.
            ack_within: See `Topics.consume`.
            tries: See `Topics.consume`.
            start: See `Topics.consume`.
            ordered_by: See `Topics.consume`; empty for no order.
            since: See `Topics.consume`.
            headers: See `Topics.consume`; empty for all messages.
            hold: See `Topics.consume`.

        Returns:
            What has changed of a group that there was, in words.

        Raises:
            NotFound: There is no such group, and no pattern for a new one.
            InvalidRequest: One of the arguments is not acceptable.
        """
        settings = group_settings(
            self._namespace,
            pattern,
            name,
            ack_within=ack_within,
            tries=tries,
            start=start,
            ordered_by=ordered_by,
            since=since,
            headers=headers,
            hold=hold,
        )
        return await self._link.call(settings)

    async def positions(self, name: str) -> list[ConsumerPosition]:
        """Read how far a group has come with each topic that it has messages of.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
        request = ConsumerPositionList(self._namespace, name)
        return await whole_list(self._link, request, "positions")

    async def dead_letters(self, name: str) -> list[DeadLetter]:
        """Read the messages that nobody of a group could handle, with the reasons.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
        request = DeadLetterList(self._namespace, name)
        return await whole_list(self._link, request, "letters")

    async def replay(self, name: str, letters: Iterable[str] | None = None) -> int:
        """Have dead letters handled again.

        Args:
            name: Name of the group.
            letters: Their ids; None for all that there are.

        Returns:
            How many there were.

        Raises:
            NotFound: There is no such group.
        """
        return await self._change_letters(DeadLetterReplay, name, letters)

    async def drop(self, name: str, letters: Iterable[str] | None = None) -> int:
        """Forget dead letters.

        Args:
            name: Name of the group.
            letters: Their ids; None for all that there are.

        Returns:
            How many there were.

        Raises:
            NotFound: There is no such group.
        """
        return await self._change_letters(DeadLetterDrop, name, letters)

    async def _change_letters(
        self,
        request: type[DeadLetterReplay | DeadLetterDrop],
        name: str,
        letters: Iterable[str] | None,
    ) -> int:
        if letters is None:
            letters = [letter.id for letter in await self.dead_letters(name)]
        ids, count = texts(letters, "letters"), 0
        for start in range(0, len(ids), LETTERS_PER_REQUEST):
            body = request(self._namespace, name, ids[start : start + LETTERS_PER_REQUEST])
            count += (await self._link.call(body)).count
        return count

    async def rewind(
        self,
        name: str,
        *,
        start: Literal["earliest", "latest"] = "earliest",
        since: datetime | timedelta | None = None,
    ) -> ConsumerGroupResult:
        """Have a group handle messages again that it is through with, or pass over what it lacks.

        Example::

            await client.consumers.rewind("billing", since=timedelta(hours=1))

        Its members go on. What they have at this moment counts no more: others may get it
        meanwhile, and what it brings with it is refused.

        Args:
            name: Name of the group.
            start: Where it goes on: ``earliest`` for all messages that there are, ``latest`` for
                those to come.
            since: It goes on with what was published at this time, or so long ago, in place of
                ``start``.

        Raises:
            NotFound: There is no such group.
            Conflict: It has dead letters: replay or drop them first.
        """
        position = start_position(start, since)
        return await self._link.call(ConsumerGroupRewind(self._namespace, name, *position))

    async def remove(self, name: str) -> ConsumerGroupResult:
        """Remove a group with its positions and dead letters; the messages stay in their topics.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
        return await self._link.call(ConsumerGroupRemove(self._namespace, name))
