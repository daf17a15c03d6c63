"""A member of a consumer group: it fetches messages in batches and hands them to readers."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from .._base.unused_warnings import WarnsIfUnused
from .._base.work import check_function, check_workers, error_text
from .._connection.calls import LEAVE_SECONDS, note_failure
from .._connection.client_stream import ClientStream
from .._connection.connection import now
from .._connection.failures import TRANSIENT_ERRORS
from .._parts.timeouts import NO_TIMEOUT
from ..errors import (
    ClientClosed,
    CoordinatorError,
    Exhausted,
    NotFound,
    OutcomeUnknown,
    SessionNotFound,
)
from ..protocol.consumers import (
    TAKE_MAX,
    ConsumerGroupFollow,
    ConsumerGroupSet,
    GivenBack,
    MessagesReady,
    MessagesTaken,
    MessageTake,
)
from .received import ReceivedBatch, ReceivedMessage

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from msgspec import Raw

    from .._connection.connection import ClusterConnection
    from ..protocol.requests import BaseRequest
    from ..protocol.topics import TopicGap
    from ..sessions import Session, Sessions

_log = logging.getLogger("coordinator_sdk")

PREFETCH_SECONDS = 0.1
"""A consumer prefetches as many messages as its readers handle in this time."""
ANY_TOPIC_EVERY = 4
"""One in this many consecutive fetches asks for any topic, not just those reported as ready."""
GAPS_KEPT = 100
GAPS_LOGGED_EVERY = 60.0
"""Seconds between warnings, so that a group that always lags retention does not flood the log."""


class _ReadyStream(ClientStream[MessagesReady]):
    """Notifies the consumer when messages are ready, once for each credit."""

    def __init__(self, consumer: Consumer) -> None:
        super().__init__()
        self._consumer = consumer
        self.is_armed = True  # Whether the server has credit for one notice.

    def request(self) -> BaseRequest[Any]:
        return ConsumerGroupFollow(
            self._consumer._namespace, self._consumer.group, 1 if self.is_armed else 0
        )

    def deliver(self, raw: Raw) -> None:
        item = ConsumerGroupFollow.decode_item(raw)
        self.is_armed = False
        self._consumer._messages_ready(item.topics)

    def set_exception(self, exception: BaseException, /) -> None:
        super().set_exception(exception)
        if isinstance(exception, Exception):
            self._consumer._end(exception)


class Consumer(WarnsIfUnused):
    """An iterator over the messages of one member of a consumer group; created by `Topics.consume`.

    Any number of tasks may read it concurrently with ``async for``. It recovers automatically from
    a broken connection or a lost session. At the end of ``async with`` it returns its unsettled
    messages to the group.

    Attributes:
        group: Name of the consumer group.
        gaps: The most recent ranges of messages that retention removed before the group had handled
            them.
    """

    def __init__(
        self,
        link: ClusterConnection,
        sessions: Sessions,
        settings: ConsumerGroupSet,
        ttl: float,
    ) -> None:
        self.group: str = settings.name
        self.gaps: deque[TopicGap] = deque(maxlen=GAPS_KEPT)
        self._link = link
        self._sessions = sessions
        self._namespace = settings.namespace
        self._settings = settings
        self._ack_within = 0.0
        """The group's setting, known after joining; likewise `_tries`."""
        self._tries = 0
        self._ttl = ttl
        self._session: Session | None = None
        self._stream: _ReadyStream | None = None
        self._ready: deque[ReceivedMessage] = deque()
        self._readers: deque[asyncio.Future[None]] = deque()
        self._batches: dict[ReceivedBatch, None] = {}
        """The batches that have unsettled messages."""
        self._pending: set[asyncio.Future[Any]] = set()
        """Requests in flight, which `close` waits for."""
        self._opening = asyncio.Lock()
        self._joining: asyncio.Task[None] | None = None
        self._topics: list[str] = []
        self._may_have_more = False
        self._fetches_since_notice = 0
        self._gaps_logged_at = -GAPS_LOGGED_EVERY
        self._backoffs = 0
        """Consecutive fetches that the cluster refused as overloaded."""
        self._is_busy = False
        """Whether it is fetching messages, backing off, or opening a session."""
        self._is_closed = False
        self._error: Exception | None = None
        self._handled = 0
        self._handled_since = 0.0

    def _unused_warning(self) -> str:
        return f"the consumer of {self.group!r} was never opened: use it in `async with`"

    async def open(self) -> Self:
        """Join the group, creating it if necessary.

        Raises:
            CoordinatorError: The group cannot be created or joined.
        """
        if not self._is_closed:
            await self._open()
        if self._is_closed:
            raise ClientClosed(f"the consumer of group {self.group!r} was closed")
        return self

    async def _open(self) -> None:
        """Join the group, unless another task has already opened or closed this consumer."""
        self._creation_site = None
        async with self._opening:
            if self._stream is None and not self._is_closed:
                joined = await self._link.call(self._settings)
                self._ack_within, self._tries = joined.ack_within_ms / 1000, joined.tries
                for difference in joined.differences:
                    _log.warning(
                        "consumer group %r: %s: changed by this consumer", self.group, difference
                    )
                await self._join()
                if not self._is_closed:
                    self._stream = _ReadyStream(self)
                    self._link.open(self._stream, NO_TIMEOUT)

    async def close(self) -> None:
        """Leave the group; this member's unsettled messages go to the others at once.

        Bodies that are still running are cancelled with `MessageLost`, except the one that calls
        this, which keeps its message until it ends.
        """
        self._creation_site = None
        if self._is_closed:
            return
        self._is_closed = True
        if self._joining is not None:
            self._joining.cancel()
        if self._stream is not None:
            self._link.close_stream(self._stream)
        self._ready.clear()
        for batch in list(self._batches):
            batch.leave("its consumer was closed", asyncio.current_task())
        self._wake()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEAVE_SECONDS):
                while self._pending:
                    await asyncio.wait(self._pending)
        self._detach_session()

    async def handle(
        self, function: Callable[[ReceivedMessage], Awaitable[object]], *, workers: int = 1
    ) -> None:
        """Call a function with each message, until this call is cancelled.

        The function runs inside the ``async with`` of its message. If it raises, the error is
        logged, the message returns to the group, and the next one is handled. If a message has no
        writes attached, the next one starts without waiting for the acknowledgement.

        Args:
            function: An asynchronous function that takes a `ReceivedMessage`.
            workers: Number of messages handled concurrently.

        Raises:
            NotFound: The group was removed.
            InvalidRequest: The function is not asynchronous.
        """
        check_workers(workers)
        check_function(function, is_async=True)
        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(workers):
                    group.create_task(self._handle_all(function))
        except ExceptionGroup as errors:  # All workers fail for the same reason.
            raise errors.exceptions[0] from None

    async def _handle_all(self, function: Callable[[ReceivedMessage], Awaitable[object]]) -> None:
        async for message in self:
            message._is_ack_awaited = False
            try:
                async with message:
                    await function(message)
            except asyncio.CancelledError as error:
                task = asyncio.current_task()
                if task is None or task.cancelling():
                    raise
                self._log(message, error)  # something that the function awaited was cancelled
            except Exception as error:
                self._log(message, error)

    def _log_failed_ack(self, message: ReceivedMessage, answer: asyncio.Future[None]) -> None:
        """Log the failure of an acknowledgement that nobody waited for."""
        if not answer.cancelled() and (error := answer.exception()) is not None:
            self._log(message, error)

    def _log(self, message: ReceivedMessage, error: BaseException) -> None:
        _log.warning(
            "consumer group %r: %s %s: %s",
            self.group,
            message._title,
            "is a dead letter" if message._is_dead_letter else "will be redelivered",
            error_text(error),
            exc_info=error,
        )

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> ReceivedMessage:
        while not self._is_closed:
            if self._stream is None:
                await self._open()
                continue
            if self._error is not None:
                raise self._error
            if self._ready:
                message = self._ready.popleft()
                if not message._is_begun:
                    message._is_begun = True
                    message._batch.report(begun=[message._number])
                return message
            reader = self._link.loop.create_future()
            self._readers.append(reader)
            try:
                self._advance()
                await reader
            except BaseException:
                self._cancel_reader(reader)
                raise
        raise StopAsyncIteration

    def _cancel_reader(self, reader: asyncio.Future[None]) -> None:
        """Remove a reader; a message meant for it goes to the next reader, or to the group."""
        if reader in self._readers:
            self._readers.remove(reader)
        elif self._readers:
            self._wake(1)
        elif self._ready and self._ready[0]._is_begun:
            self._ready.popleft()._abandon(None)

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    # ------------------------------------------------------------- the session

    @property
    def _title(self) -> str:
        return f"the messages of consumer group {self.group!r}" if self._batches else ""

    def session_lost(self, reason: str) -> None:
        """Handle the loss of the session: lose all messages, and continue with a new session."""
        self._session = None
        for batch in list(self._batches):
            batch.lose(reason)
        self._advance()

    async def _join(self) -> None:
        """Attach to a session, unless it has one or is closed meanwhile."""
        while self._session is None and not self._is_closed:
            session = await self._sessions.shared(self._ttl)
            if session.alive and not self._is_closed:
                session.attach(self)
                self._session = session

    async def _rejoin(self) -> None:
        """Attach to a new session, retrying however long the cluster is unreachable."""
        attempt = 0
        while self._session is None and not self._is_closed:
            try:
                await self._join()
            except CoordinatorError as error:
                if not (error.retryable or isinstance(error, TRANSIENT_ERRORS)):
                    self._fail_readers(error)
                    break
                attempt += 1
                await asyncio.sleep(self._link.policy.pause(attempt, random.random))
        self._is_busy = False
        self._may_have_more = True
        self._advance()

    def _detach_session(self) -> None:
        """Detach from the session, unless a body still holds a message under it."""
        if self._session is not None and not self._batches:
            self._session.detach(self)
            self._session = None

    # ------------------------------------------------------------- fetching messages

    def _advance(self) -> None:
        """Take the next step for waiting readers: get a session, fetch, or ask to be notified."""
        if self._is_busy or self._is_closed or not self._readers or self._stream is None:
            return
        if self._link.closing or self._link.closed:  # closing notifies the readers
            return
        if self._session is None:
            self._is_busy = True
            self._joining = self._link.loop.create_task(self._rejoin(), name="join-consumers")
        elif self._may_have_more:
            self._take(self._session)
        elif not self._stream.is_armed:
            self._stream.is_armed = True
            self._link.grant(self._stream, 1)

    def _messages_ready(self, topics: list[str]) -> None:
        self._topics, self._may_have_more = topics or self._topics, True
        self._fetches_since_notice = 0
        self._advance()

    def _take(self, session: Session) -> None:
        waiting = len(self._readers)
        moment = now()
        per_second = self._handled / max(moment - self._handled_since, 0.001)
        self._handled, self._handled_since = 0, moment
        limit = min(TAKE_MAX, max(waiting, int(per_second * PREFETCH_SECONDS)))
        self._fetches_since_notice += 1
        # Busy topics must not starve others that have got messages meanwhile.
        topics = self._topics if self._fetches_since_notice % ANY_TOPIC_EVERY else []
        body = MessageTake(
            self._namespace, self.group, session.id, limit, topics, min(waiting, limit)
        )
        self._is_busy, self._may_have_more = True, False
        batch = ReceivedBatch(self, session)
        batch.start_timer()
        call = self._track_request(self._link.call_uncancellable(body, NO_TIMEOUT))
        call.add_done_callback(partial(self._on_taken, batch, body.begin))

    def _on_taken(
        self, batch: ReceivedBatch, begun: int, call: asyncio.Future[MessagesTaken]
    ) -> None:
        self._is_busy = False
        error = None if call.cancelled() else call.exception()
        if call.cancelled() or error is not None:
            batch.stop_timer()
            self._may_have_more = True
            if isinstance(error, SessionNotFound):
                batch.session._end(str(error))
                if self._session is batch.session:
                    self._session = None
            elif isinstance(error, Exhausted):
                self._back_off(error)
            elif isinstance(error, Exception) and not isinstance(error, OutcomeUnknown):
                self._fail_readers(error)
        else:
            self._backoffs = 0
            taken = call.result()
            self._record_gaps(taken.gaps)
            self._may_have_more = self._may_have_more or taken.has_more
            batch.update_ack_within(taken.ack_within_ms)
            self._receive(batch, begun, taken)
        self._advance()

    def _record_gaps(self, gaps: list[TopicGap]) -> None:
        self.gaps.extend(gaps)
        if gaps and now() >= self._gaps_logged_at + GAPS_LOGGED_EVERY:
            self._gaps_logged_at = now()
            _log.warning(
                "consumer group %r: retention removed messages of topic %r that nobody had "
                "handled; the oldest remaining sequence is %d",
                self.group,
                gaps[0].topic,
                gaps[0].first_sequence,
            )

    def _back_off(self, error: Exhausted) -> None:
        """Pause before the next fetch, because the cluster is overloaded."""
        self._backoffs += 1
        if self._backoffs == 1:
            _log.warning("consumer group %r: no messages for now: %s", self.group, error)
        self._is_busy = True
        pause = self._link.policy.pause(self._backoffs, random.random)
        self._link.loop.call_later(pause, self._end_backoff)

    def _end_backoff(self) -> None:
        self._is_busy = False
        self._advance()

    def _receive(self, batch: ReceivedBatch, begun: int, taken: MessagesTaken) -> None:
        """Buffer fetched messages; those that no reader waits for any more are returned at once."""
        batch.token = taken.token
        waiting = sum(not reader.done() for reader in self._readers)
        if batch.is_lost or self._session is not batch.session or not batch.session.alive:
            waiting = 0
        gone: list[int] = []
        unwanted: list[GivenBack] = []
        for delivery in taken.deliveries:
            number = delivery.number
            # The cluster counts the first `begun` as started: return those beyond the readers.
            if not delivery.message.revision:  # retention has just removed it
                gone.append(number)
            elif self._is_closed or not waiting or waiting <= number < begun:
                unwanted.append(GivenBack(number, is_unused=True))
            else:
                message = ReceivedMessage(self, batch, delivery)
                message._is_begun = number < begun
                batch.messages[number] = message
                self._ready.append(message)
        if batch.messages:
            self._batches[batch] = None
        else:
            batch.stop_timer()
        if gone or unwanted:
            batch.report(done=gone, back=unwanted)
        self._wake(len(self._ready))

    def _begin_ahead(self, batch: ReceivedBatch, count: int) -> list[int]:
        """Mark up to ``count`` buffered messages as begun, and return their numbers.

        They are next for the readers that are just settling a message, so one request reports both.
        """
        numbers = []
        for message in list(self._ready)[:count]:
            if message._batch is batch and not message._is_begun:
                message._is_begun = True
                numbers.append(message._number)
        return numbers

    def _track_request(self, answer: asyncio.Future[Any]) -> asyncio.Future[Any]:
        """Make `close` wait for the answer to a request."""
        self._pending.add(answer)
        answer.add_done_callback(self._pending.discard)
        answer.add_done_callback(note_failure)
        return answer

    def _forget(self, batch: ReceivedBatch) -> None:
        self._batches.pop(batch, None)
        if self._is_closed:
            self._detach_session()

    def _on_batch_lost(self, batch: ReceivedBatch) -> None:
        self._ready = deque(message for message in self._ready if message._batch is not batch)
        self._forget(batch)

    def _fail_readers(self, error: Exception) -> None:
        """Fail the readers that are waiting now; a later read tries again."""
        while self._readers:
            reader = self._readers.popleft()
            if not reader.done():
                reader.set_exception(error)
                note_failure(reader)  # Its task may be cancelled before it sees the error.

    def _end(self, error: Exception) -> None:
        """Fail the waiting readers, and all later reads."""
        self._error = error
        if isinstance(error, NotFound):  # The group was removed, and its members' messages with it.
            for batch in list(self._batches):
                batch.lose(str(error))
        self._wake()

    def _wake(self, count: int | None = None) -> None:
        for _ in range(len(self._readers) if count is None else min(count, len(self._readers))):
            reader = self._readers.popleft()
            if not reader.done():
                reader.set_result(None)

    def __repr__(self) -> str:
        return f"<Consumer {self.group!r}>"
