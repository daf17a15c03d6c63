"""A stream of messages whose patterns can change while it is read."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, Self

from .._base.unused_warnings import AsyncOnly, ExplainsAttributes
from .._parts.reader import Receives
from ..errors import ClientClosed, CoordinatorError, InvalidRequest
from ..protocol.topics import TopicMessage
from ._message_stream import GAPS_KEPT
from ._shared_buffer import SharedBuffer, SharingStream

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from datetime import datetime, timedelta

    from ..protocol.topics import TopicGap
    from . import Start, Topics


@dataclass(slots=True)
class _Entry:
    """A pattern of a reader.

    Attributes:
        options: The arguments with which it was added.
        additions: How many calls of ``add`` have succeeded or are still waiting.
    """

    stream: SharingStream
    options: tuple[object, ...]
    additions: int = 0


class TopicReader(AsyncOnly, ExplainsAttributes, Receives[TopicMessage]):
    """An iterator over the messages of a changing set of patterns; created by `Topics.reader`.

    Each pattern is a subscription with its own order and checkpoint, so a message that matches two
    patterns arrives twice. The patterns take turns, and share a buffer of 16 MiB.

    If a pattern fails, for example after a gap, one read raises its error, which names it in
    ``details["pattern"]``. That pattern has then ended, and further reads continue with the others.

    Attributes:
        gaps: The most recent gaps that were skipped, with ``on_gap="continue"``.
    """

    def __init__(self, topics: Topics) -> None:
        self.gaps: deque[TopicGap] = deque(maxlen=GAPS_KEPT)
        self._topics = topics
        self._buffer = SharedBuffer()
        self._entries: dict[str, _Entry] = {}
        self._last_read: SharingStream | None = None
        self._is_closed = False

    @property
    def patterns(self) -> list[str]:
        """The patterns that were added, and have not been removed or ended."""
        streams = (entry.stream for entry in self._entries.values())
        return [each.body.pattern for each in streams if each.ready and not each.is_discarded]

    @property
    def checkpoints(self) -> dict[str, dict[str, Any]]:
        """How far the program has read each pattern that it has not removed; pass one to `add`."""
        return {pattern: entry.stream.checkpoint() for pattern, entry in self._entries.items()}

    @property
    def stands_still(self) -> bool:
        """Whether the reader is stalled: there is no connection, or the member has no leader."""
        return self._topics._connection.stands_still

    @property
    def closed(self) -> bool:
        """Whether the reader or its client has been closed."""
        connection = self._topics._connection
        return self._is_closed or connection.closing or connection.closed

    async def add(
        self,
        pattern: str,
        *,
        start: Start = "latest",
        position: int = 0,
        after: Mapping[str, int] | None = None,
        on_gap: Literal["raise", "continue"] = "raise",
        name: str = "",
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        checkpoint: Mapping[str, Any] | None = None,
    ) -> None:
        """Subscribe to a pattern, and wait until the subscription is active.

        Adding a pattern again with the same options changes nothing, and one `remove` ends it.

        Args:
            pattern: Name or pattern of the topics.
            start: See `Topics.subscribe`.
            position: See `Topics.subscribe`.
            after: See `Topics.subscribe`.
            on_gap: See `Topics.subscribe`.
            name: See `Topics.subscribe`.
            since: See `Topics.subscribe`.
            headers: See `Topics.subscribe`.
            checkpoint: Resume from a value of `checkpoints`, or from the result of `remove`.

        Raises:
            InvalidRequest: An argument is invalid, or the pattern was added with other options.
            CoordinatorError: The subscription was refused; the other patterns are unaffected.
        """
        _check_is_text(pattern)
        self._check_open()
        options = (start, position, after, on_gap, name, since, headers, checkpoint)
        entry = former = self._entries.get(pattern)
        if entry is None or entry.stream.is_discarded:
            body, saved = self._topics._subscribe_request(pattern, *options)
            connection = self._topics._connection.here()
            record_gap = self.gaps.append if on_gap == "continue" else None
            stream = SharingStream(connection, self._buffer, body, record_gap, saved)
            connection.open(stream)
            entry = self._entries[pattern] = _Entry(stream, options)
        elif entry.options != options:
            raise InvalidRequest(
                f"pattern: {pattern!r} was already added with other options; remove it first",
                field="pattern",
                pattern=pattern,
            )
        stream = entry.stream
        was_active = stream.ready
        entry.additions += 1
        try:
            await stream.settled.wait()
            self._check_open()
            # An error that follows the confirmation, such as a gap, is left to the reader.
            if stream.error is not None and (was_active or not stream.ready):
                raise _error_of(stream)
        except BaseException:
            entry.additions -= 1
            if not entry.additions and self._entries.get(pattern) is entry:
                self._entries.pop(pattern).stream.discard()
                if former is not None and former is not entry:
                    self._entries[pattern] = former  # Its checkpoint is needed for another try.
            raise

    async def remove(self, pattern: str) -> dict[str, Any] | None:
        """Unsubscribe from a pattern, and drop its unread messages; this needs no connection.

        Args:
            pattern: The pattern, exactly as it was added.

        Returns:
            Its checkpoint, from which `add` can resume; None if the reader does not have it.
        """
        _check_is_text(pattern)
        entry = self._entries.pop(pattern, None)
        if entry is None:
            return None
        entry.stream.discard()
        return entry.stream.checkpoint()

    async def open(self) -> Self:
        """Return the reader, which is usable as soon as it has been created."""
        self._check_open()
        return self

    async def close(self) -> None:
        """End all subscriptions and the iteration; `checkpoints` stays available."""
        self._is_closed = True
        _discard_all(self._buffer, self._entries.values())

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClientClosed("the reader has been closed")
        if self.closed:
            raise self._topics._connection.not_connected()

    def _put_back(self, message: TopicMessage) -> None:
        """Undo the last read, whose result an interrupted thread did not get."""
        assert self._last_read is not None
        self._last_read.put_back(message)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> TopicMessage:
        turns = self._buffer.turns
        while not turns:
            await self._wait()
        stream = turns[0]
        if not stream.items:
            stream.discard()
            raise _error_of(stream)
        self._last_read = turns.popleft()
        return stream.take()

    async def _wait(self) -> None:
        buffer = self._buffer
        if self._is_closed:
            raise StopAsyncIteration
        self._check_open()
        if buffer.waiter is not None:
            raise ClientClosed(
                "another task is already reading this iterator: create one iterator per task"
            )
        buffer.waiter = self._topics._connection.create_future()
        try:
            await buffer.waiter
        finally:
            buffer.waiter = None

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def __del__(self) -> None:
        # As with a subscription, nobody can read the messages any more.
        connection = self._topics._connection
        if (
            self._entries
            and not self.closed
            and connection.is_begun
            and not connection.own_loop.is_closed()
        ):
            connection.own_loop.call_soon_threadsafe(
                _discard_all, self._buffer, self._entries.values()
            )


def _discard_all(buffer: SharedBuffer, entries: Iterable[_Entry]) -> None:
    buffer.paused.clear()  # The room that is freed must not reopen them.
    while buffer.turns:
        buffer.turns.pop().has_turn = False
    for entry in entries:
        entry.stream.discard()
    buffer.wake()


def _check_is_text(pattern: object) -> None:
    if not isinstance(pattern, str):
        raise InvalidRequest(f"pattern: expected one string, got {pattern!r}", field="pattern")


def _error_of(stream: SharingStream) -> Exception:
    """Return a copy of a stream's error that names its pattern; streams can share one error."""
    error, pattern = stream.error, stream.body.pattern
    assert error is not None
    if not isinstance(error, CoordinatorError) or isinstance(error, ClientClosed):
        return error
    details = {**error.details, "pattern": pattern}
    return type(error)(f"{error.message} (pattern {pattern!r})", **details)
