"""Topics: durable publish and subscribe."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Literal

from ._arguments import (
    Bytes,
    Guarding,
    check_whole,
    facts,
    since_ms,
    to_bytes,
    to_guard,
    to_milliseconds,
)
from ._connection.client_stream import CREDIT_ITEMS
from ._grants.grants import Grants
from ._handlers import HandlerCalls
from ._pages import whole_list
from ._publishing import to_draft, to_drafts
from ._reader import Reader
from ._streams import MessageStream
from ._unused import made_here
from .consumers import Consumer, group_settings
from .errors import InvalidRequest, UnknownOperation, UpgradeNeeded
from .protocol.publishing import (
    MessageDraft,
    PlannedMessage,
    PlannedMessageCancel,
    PlannedMessageList,
    TopicPublishMany,
    TopicPublishManyResult,
)
from .protocol.topics import (
    LATEST,
    SELECTING,
    TIME,
    Retention,
    SubscriptionInfo,
    TopicCreate,
    TopicDelete,
    TopicGap,
    TopicGet,
    TopicInfo,
    TopicLast,
    TopicList,
    TopicMessage,
    TopicPublish,
    TopicPublishResult,
    TopicRead,
    TopicReadResult,
    TopicResult,
    TopicSubscribe,
    TopicSubscribers,
)
from .sessions import DEFAULT_TTL
from .signals import SignalCalls

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from datetime import datetime, timedelta

    from ._connection.connection import ClusterConnection
    from ._publishing import NewMessage
    from .protocol.kv import Guard

__all__ = ["Subscription", "Topics"]

GAPS_KEPT = 100

Start = Literal["latest", "earliest", "last", "sequence", "revision"]


class Subscription(Reader[TopicMessage]):
    """The messages of the topics that match a pattern; made by `Topics.subscribe`.

    Attributes:
        gaps: The last gaps that were passed over, with ``on_gap="continue"``.
    """

    def __init__(
        self, link: ClusterConnection, body: TopicSubscribe, credit: int, gaps_allowed: bool
    ) -> None:
        self.gaps: deque[TopicGap] = deque(maxlen=GAPS_KEPT)
        stream = MessageStream(body, gaps_allowed, credit, self.gaps.append)
        super().__init__(link, stream)
        self._positions = stream.positions

    @property
    def positions(self) -> dict[str, int]:
        """The last sequence received, by topic."""
        return dict(self._positions)


class Topics(SignalCalls, HandlerCalls, Grants[TopicInfo]):
    """Topics; `Client.topics`.

    Names are tokens joined by ``.``; in a pattern ``*`` stands for one token and ``>``, at
    the end, for one or more.
    """

    _kind = "topics"
    _get_request = TopicGet
    _list_request = TopicList

    async def publish(
        self,
        topic: str,
        payload: Bytes,
        *,
        headers: Mapping[str, str] | None = None,
        guard: Guarding | Guard | None = None,
        id: str = "",
        expected_sequence: int | None = None,
        delay: float = 0,
        at: datetime | None = None,
    ) -> TopicPublishResult:
        """Append one message, now or later.

        Example::

            await client.topics.publish("reminders", "pay order 42", id="order-42", delay=3600)

        Args:
            topic: Name of the topic; an unknown one is created.
            payload: The message; text is encoded as UTF-8.
            headers: Facts about the message, text to text.
            guard: A held lock or leadership; the message is refused if it is not held any
                more.
            id: Makes it safe to publish the message again, for any program and at any time while
                the topic remembers the id: it is there once, and each call gives its sequence.
            expected_sequence: Append it only if this is the last sequence of the topic; 0 if
                nothing has been published there.
            delay: Seconds after which it is published, up to 366 days.
            at: When it is published, a time with its zone; at once if that is past.

        Returns:
            The sequence of the message within the topic, and the revision of the write. A message
            that is still to be published has no sequence, but an ``id`` by which `cancel` takes it
            back.

        Raises:
            GuardFailed: The guard's token is stale; nothing was published.
            SequenceDiffers: Another message is the last one; nothing was published.
            AlreadyExists: A message with another payload has this id.
            TopicFull: A consumer group holds the messages that would have to go.
            OutcomeUnknown: No answer came; it may have been published.
        """
        if not id and expected_sequence is None and not delay and at is None:
            body = TopicPublish(
                self._namespace,
                topic,
                to_bytes(payload, "payload"),
                facts(headers, "headers"),
                to_guard(guard),
            )
            return await self._link.call(body)
        draft = to_draft(topic, payload, headers, id, expected_sequence, delay, at)
        return (await self._publish_drafts([draft], guard)).messages[0]

    async def publish_many(
        self,
        messages: Iterable[NewMessage | tuple[str, Bytes]],
        *,
        guard: Guarding | Guard | None = None,
    ) -> TopicPublishManyResult:
        """Append several messages in one revision: all of them, or none.

        Example::

            await client.topics.publish_many([("orders", "42 is paid"), ("bills", "42")])

        Args:
            messages: Up to 250, for any topics: each a `NewMessage`, or topic and payload.
            guard: As for `publish`.

        Returns:
            What `publish` gives, for each of the messages, and the revision of the write.

        Raises:
            GuardFailed: As `publish` does; like all errors, it means that nothing was published.
            SequenceDiffers: As `publish` does; ``details["index"]`` tells which message.
            AlreadyExists: As `publish` does; ``details["index"]`` tells which message.
            OutcomeUnknown: No answer came; all may have been published.
        """
        return await self._publish_drafts(to_drafts(messages), guard)

    async def _publish_drafts(
        self, drafts: list[MessageDraft], guard: Guarding | Guard | None
    ) -> TopicPublishManyResult:
        """Publish messages in a way that older members refuse: they would overlook what is new."""
        try:
            return await self._link.call(TopicPublishMany(self._namespace, drafts, to_guard(guard)))
        except UnknownOperation as error:
            raise UpgradeNeeded("the member has to be upgraded to publish like this") from error

    async def planned(self, pattern: str = ">") -> list[PlannedMessage]:
        """List the messages that are still to be published, by topic and id.

        Args:
            pattern: Name or pattern of the topics.
        """
        request = PlannedMessageList(self._namespace, pattern)
        return await whole_list(self._link, request, "messages")

    async def cancel(self, topic: str, id: str) -> TopicResult:
        """Take back a message that is still to be published.

        Args:
            topic: Its topic.
            id: Its id, as `publish` and `planned` tell it.

        Raises:
            NotFound: There is none: it was published or cancelled.
        """
        return await self._link.call(PlannedMessageCancel(self._namespace, topic, id))

    async def create(
        self,
        topic: str,
        *,
        max_age: float | None = None,
        max_messages: int | None = None,
        max_bytes: int | None = None,
    ) -> TopicResult:
        """Create a topic, or change what it keeps. The oldest messages go first.

        Args:
            topic: Name of the topic.
            max_age: Seconds to keep a message; 0 for no limit, None for the default of a day.
            max_messages: How many to keep; 0 for no limit, None for the default of 100,000.
            max_bytes: How much to keep; 0 for no limit, None for the default of 256 MiB.
        """
        retention = Retention()
        if max_age is not None:
            retention.max_age_ms = to_milliseconds(max_age, "max_age")
        if max_messages is not None:
            retention.max_messages = max_messages
        if max_bytes is not None:
            retention.max_bytes = max_bytes
        return await self._link.call(TopicCreate(self._namespace, topic, retention))

    async def delete(self, topic: str) -> TopicResult:
        """Delete a topic and its messages."""
        return await self._link.call(TopicDelete(self._namespace, topic))

    def subscribe(
        self,
        pattern: str,
        *,
        start: Start = "latest",
        position: int = 0,
        after: Mapping[str, int] | None = None,
        on_gap: Literal["raise", "continue"] = "raise",
        name: str = "",
        credit: int = CREDIT_ITEMS,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Subscription:
        """Follow the messages of topics, each once and in order.

        Example::

            async for message in client.topics.subscribe("orders.>", start="earliest"):
                print(message.topic, message.sequence, message.payload)

        Args:
            pattern: Name or pattern of the topics.
            start: ``latest`` for what is published from now on, ``earliest`` for everything
                kept, ``last`` for the last message of each topic and all that follow,
                ``sequence`` for messages from sequence ``position`` on, ``revision``
                for messages written after revision ``position``.
            position: See ``start``.
            after: The last sequence already seen, by topic; wins over ``start``.
            on_gap: What to do when messages that come next are gone by retention: ``raise``
                `TopicTruncated`, or ``continue`` with the oldest that is left and note the
                gap in `Subscription.gaps`.
            name: Shown to operators.
            credit: How many messages the server may send ahead of the reader.
            since: Begin with what was published at this time, or so long ago, in place of
                ``start``.
            headers: Only messages that have all of these; the others are not sent.

        Returns:
            An asynchronous iterator of messages. It goes on by itself after a broken
            connection, without gap or repetition.
        """
        if on_gap not in ("raise", "continue"):
            raise InvalidRequest("on_gap: is 'raise' or 'continue'", field="on_gap")
        check_whole(credit, "credit")
        body = TopicSubscribe(
            self._namespace, pattern, start, position, dict(after or {}), credit, 0, name
        )
        if since is not None:
            if start != LATEST or position:
                raise InvalidRequest("since: takes the place of start and position", field="since")
            body.start, body.position = TIME, since_ms(since)
        body.headers = facts(headers, "headers")
        return made_here(Subscription(self._link, body, credit, on_gap == "continue"))

    def consume(
        self,
        pattern: str,
        *,
        group: str,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        ttl: float = DEFAULT_TTL,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> Consumer:
        """Share the messages of topics with the other members of a group: each has one of them.

        Example::

            async with client.topics.consume("orders.>", group="billing") as consumer:
                async for message in consumer:
                    async with message:
                        message.put(f"bills/{message.sequence}", b"...")

        A message is acknowledged at the end of its ``async with``, in one revision with what it
        writes. It comes again if the body raises, if its member is lost, or if ``ack_within``
        passes without a sign. So a handler can run more than once for a message; what it writes
        with `ReceivedMessage.put` and the like counts once.

        Args:
            pattern: Name or pattern of the topics.
            group: Name of the group, which is made with its first member. What is told of the
                settings below holds for all members from then on, and the log says what that has
                changed; what is left out stays as the group has it.
            ack_within: Seconds without a sign after which a message comes again, 30 unless told.
                Work that takes longer calls `ReceivedMessage.extend`.
            tries: How often a message is tried before it is a dead letter, 5 unless told.
            start: Where a new group begins: ``earliest`` for all messages that there are,
                ``latest`` for those to come.
            ordered_by: A header. Messages with equal values of it are handled one after the other.
            ttl: Seconds after which the messages of a member that is gone come again.
            since: A new group begins with what was published at this time, or so long ago, in place
                of ``start``.
            headers: The group has only messages that have all of these.
            hold: Whether retention leaves what the group has still to handle. If the topic is full
                of that, publishing raises `TopicFull`.

        Returns:
            An asynchronous iterator of messages, which any number of tasks can share.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
        settings = group_settings(
            self._namespace,
            pattern,
            group,
            ack_within=ack_within,
            tries=tries,
            start=start,
            ordered_by=ordered_by,
            ttl=ttl,
            since=since,
            headers=headers,
            hold=hold,
        )
        return made_here(Consumer(self._link, self._sessions, settings, ttl))

    async def get(
        self, topic: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> TopicInfo:
        """Read what a topic keeps and how much it holds.

        Args:
            topic: Name of the topic.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such topic.
        """
        return await super().get(
            topic, revision=revision, serializable=serializable, max_staleness=max_staleness
        )

    async def read(
        self,
        topic: str,
        *,
        first: int = 0,
        limit: int = 100,
        serializable: bool = False,
        max_staleness: float = 0,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> TopicReadResult:
        """Read messages of one topic at once.

        Args:
            topic: Name of the topic.
            first: The first sequence wanted; 0 for the oldest kept.
            limit: At most so many.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
            since: Only what was published from this time on, or since so long ago.
            headers: Only messages that have all of these.

        Raises:
            NotFound: There is no such topic.
        """
        body = TopicRead(
            self._namespace,
            topic,
            first,
            limit,
            serializable,
            to_milliseconds(max_staleness, "max_staleness"),
            0 if since is None else since_ms(since),
            facts(headers, "headers"),
        )
        if body.since_ms or body.headers:
            self._check_selecting()
        result = await self._link.call(body)
        while body.headers and len(result.messages) < limit:
            # A member looks at so many messages at once, whether it finds some or not.
            if not 0 < result.next_sequence <= result.last_sequence:
                break
            body.first, body.limit = result.next_sequence, limit - len(result.messages)
            more = await self._link.call(body)
            more.messages[:0] = result.messages
            result = more
        return result

    def _check_selecting(self) -> None:
        """See that the member at hand knows how to select messages.

        Raises:
            UpgradeNeeded: It would overlook which ones are wanted.
        """
        hello = self._link.hello
        if hello is not None and SELECTING not in hello.features:
            raise UpgradeNeeded(
                f"member {hello.member_name} has to be upgraded to select messages",
                members=[hello.member_name],
            )

    async def last(
        self,
        pattern: str = ">",
        *,
        headers: Mapping[str, str] | None = None,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> list[TopicMessage]:
        """Read the last message of each topic that matches a pattern.

        To go on with what follows, subscribe with ``start="last"``.

        Args:
            pattern: Name or pattern of the topics.
            headers: Only last messages that have all of these.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Returns:
            The messages, in the order of their topics.
        """
        self._check_selecting()
        request = TopicLast(
            self._namespace,
            pattern,
            facts(headers, "headers"),
            serializable,
            to_milliseconds(max_staleness, "max_staleness"),
        )
        return await whole_list(self._link, request, "messages")

    async def subscribers(self, topic: str = "") -> list[SubscriptionInfo]:
        """List the subscriptions that the member at hand serves, with their positions."""
        answer = await self._link.call(TopicSubscribers(self._namespace, topic))
        return answer.subscriptions

    async def list(
        self,
        pattern: str = ">",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> list[TopicInfo]:
        """List the topics that match a pattern.

        Args:
            pattern: Name or pattern of the topics.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
        return await super().list(
            pattern, revision=revision, serializable=serializable, max_staleness=max_staleness
        )
