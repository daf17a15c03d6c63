"""Signals and request-reply: messages that pass through topics without being stored."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Any, Self

from ._base.arguments import (
    Bytes,
    check_non_negative_int,
    check_seconds,
    to_bytes,
    to_milliseconds,
    to_str_dict,
)
from ._base.unused_warnings import warn_if_unused
from ._base.work import check_function, check_workers, error_text
from ._connection.client_stream import CREDIT_ITEMS, ClientStream
from ._connection.clock import now
from ._parts.part import ClientPart
from ._streaming.reader import Reader
from .errors import AnswerTimeout, ConnectFailed, ConnectionLost, NotHeld, OutcomeUnknown
from .protocol.signals import (
    SignalSend,
    SignalsLost,
    TopicAnswer,
    TopicListen,
    TopicQuestion,
    TopicReply,
    TopicRequest,
    TopicServe,
    TopicSignal,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from msgspec import Raw

    from ._connection.connection import ClusterConnection
    from .protocol.requests import BaseRequest

__all__ = ["Listener", "Question", "Questions"]

_log = logging.getLogger("coordinator_sdk")

GRACE_SECONDS = 1.0
"""How long a request waits for an answer beyond the timeout that the cluster enforces.

This is shorter than for locks and jobs: an answer that comes after the timeout is of no use.
"""


class SignalStream(ClientStream[TopicSignal]):
    """The signals of the topics that match a pattern.

    Attributes:
        lost: The number of signals dropped because the reader was too slow.
    """

    def __init__(self, body: TopicListen) -> None:
        super().__init__()
        self.credit: int = body.credit
        self.lost: int = 0
        self._body = body

    def request(self) -> BaseRequest[Any]:
        body = self._body
        return TopicListen(body.namespace, body.pattern, self.room(), body.name)

    def deliver(self, raw: Raw) -> None:
        item = TopicListen.decode_item(raw)
        if type(item) is SignalsLost:
            self.lost += item.count
        else:
            self.items.extend(item.signals)
            self._notify()


class Listener(Reader[TopicSignal]):
    """An iterator over the signals sent while it is open; created by `Topics.listen`."""

    _stream: SignalStream

    def __init__(self, link: ClusterConnection, body: TopicListen) -> None:
        super().__init__(link, SignalStream(body))

    @property
    def lost(self) -> int:
        """The number of signals dropped because they arrived faster than they were read."""
        return self._stream.lost


class QuestionStream(ClientStream[tuple[TopicQuestion, float]]):
    """The requests of the topics that match a pattern, each with its caller's deadline."""

    def __init__(self, body: TopicServe) -> None:
        super().__init__()
        self.credit: int = body.credit
        self._body = body

    def request(self) -> BaseRequest[Any]:
        body = self._body
        self.items.clear()  # Their callers know that the connection broke.
        return TopicServe(body.namespace, body.pattern, self.room(), body.name)

    def deliver(self, raw: Raw) -> None:
        question = TopicServe.decode_item(raw)
        self.items.append((question, now() + question.timeout_ms / 1000))
        self._notify()


class Question:
    """A request whose caller is waiting for an answer; yielded by `Questions`.

    If it is still unanswered at the end of its ``async with``, it is answered then: with an empty
    payload, or with the error if the body raised.

    Attributes:
        topic: Name of the topic.
        payload: The content of the request.
        headers: Its metadata.
    """

    def __init__(
        self, link: ClusterConnection, namespace: str, question: TopicQuestion, until: float
    ) -> None:
        self.topic: str = question.topic
        self.payload: bytes = question.payload
        self.headers: dict[str, str] = question.headers
        self._link = link
        self._namespace = namespace
        self._name = question.question
        self._deadline = until
        self._is_answered = False

    @property
    def remaining(self) -> float:
        """Seconds until the caller gives up; 0 if it already has."""
        return max(0.0, self._deadline - now())

    @property
    def answered(self) -> bool:
        """Whether it has been answered."""
        return self._is_answered

    async def reply(
        self, payload: Bytes = b"", *, headers: Mapping[str, str] | None = None
    ) -> None:
        """Send the answer; nothing is sent if the caller has given up.

        Args:
            payload: The answer; text is encoded as UTF-8.
            headers: Metadata of the answer, as text keys and values.

        Raises:
            NotHeld: It has already been answered.
        """
        answer = self._make_reply(
            payload=to_bytes(payload, "payload"), headers=to_str_dict(headers, "headers")
        )
        await self._send(answer)

    async def fail(self, reason: str) -> None:
        """Answer with an error; the caller gets `AnswerFailed`.

        Args:
            reason: The text of the error.

        Raises:
            NotHeld: It has already been answered.
        """
        await self._send(self._make_reply(error=reason or "no reason was given"))

    def _make_reply(self, **fields: Any) -> TopicReply:
        return TopicReply(self._namespace, self.topic, self._name, **fields)

    async def _send(self, answer: TopicReply) -> None:
        if self._is_answered:
            raise NotHeld(f"the request in {self.topic!r} is already answered", topic=self.topic)
        remaining = self.remaining
        if remaining:
            try:
                await self._link.call_once(answer, remaining + GRACE_SECONDS)
            except (ConnectFailed, ConnectionLost):
                pass  # The cluster reports the broken connection to the caller.
        self._is_answered = True

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object = None
    ) -> None:
        if self._is_answered:
            return
        if error is None:
            await self.reply()
        else:
            self._abandon(error)

    def _abandon(self, error: BaseException | None) -> None:
        """Report an error to the caller, without waiting for a confirmation."""
        if not self._is_answered:
            self._is_answered = True
            text = error_text(error) if isinstance(error, Exception) else "the work was stopped"
            self._link.send_and_forget(self._make_reply(error=text), GRACE_SECONDS)

    def _pass_on(self) -> None:
        """Return it to the cluster for another server to answer."""
        self._is_answered = True
        self._link.send_and_forget(self._make_reply(is_unused=True), GRACE_SECONDS)

    def __repr__(self) -> str:
        return f"<Question {self.topic!r}>"


class Questions(Reader[Question]):
    """An iterator over the requests for this process to answer; created by `Topics.serve`.

    Each request goes to one of the servers of its topic. At the end of ``async with``, unread
    requests go to the other servers. If the body raises, the caller of the current request gets
    that error.
    """

    _stream: QuestionStream

    def __init__(self, link: ClusterConnection, body: TopicServe) -> None:
        super().__init__(link, QuestionStream(body))
        self._namespace = body.namespace
        self._pattern = body.pattern
        self._current: Question | None = None

    async def __anext__(self) -> Question:
        while True:
            question = self._question(*await self._next())
            if question.remaining:
                self._current = question
                return question

    def _question(self, question: TopicQuestion, deadline: float) -> Question:
        return Question(self._link, self._namespace, question, deadline)

    async def handle(
        self, function: Callable[[Question], Awaitable[Bytes | None]], *, workers: int = 1
    ) -> None:
        """Answer each request with the result of a function, until this call is cancelled.

        If the function raises, the error is logged, the requester gets `AnswerFailed` with its
        text, and the next request is handled.

        Args:
            function: An asynchronous function that takes a `Question` and returns the answer.
            workers: Number of requests handled concurrently.

        Raises:
            InvalidRequest: The function is not asynchronous.
        """
        check_workers(workers)
        check_function(function, is_async=True)
        free = asyncio.Semaphore(workers)
        try:
            async with self, asyncio.TaskGroup() as group:
                while await free.acquire():
                    question = await anext(self, None)
                    if question is None:
                        return
                    task = group.create_task(self._handle(function, question))
                    task.add_done_callback(lambda _: free.release())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _handle(
        self, function: Callable[[Question], Awaitable[Bytes | None]], question: Question
    ) -> None:
        try:
            async with question:
                answer = await function(question)
                if not question.answered:
                    await question.reply(b"" if answer is None else answer)
        except Exception as error:
            self._log(question, error)

    def _log(self, question: Question, error: BaseException) -> None:
        _log.warning(
            "a request in %r failed: %s", question.topic, error_text(error), exc_info=error
        )

    async def close(self) -> None:
        """Stop serving; unread requests go to the topic's other servers."""
        unread, items = [], self._stream.items
        while items:
            unread.append(self._question(*items.popleft()))
        if not (self._link.closed or self._stream.done()):
            for question in unread:
                question._pass_on()
        await super().close()

    async def __aexit__(self, *exc: object) -> None:
        for error in exc:
            if isinstance(error, BaseException) and self._current is not None:
                self._current._abandon(error)
        await self.close()

    def __repr__(self) -> str:
        return f"<Questions {self._pattern!r}>"


class SignalCalls(ClientPart):
    """Provides signals and request-reply for `Client.topics`."""

    async def signal(
        self, topic: str, payload: Bytes = b"", *, headers: Mapping[str, str] | None = None
    ) -> None:
        """Send a signal to all current listeners, without storing it.

        Delivery is at most once: a listener that is disconnected or too slow misses it. Signals are
        fast, and suit updates that the next one makes obsolete. For messages that must arrive, use
        `Topics.publish`.

        Args:
            topic: Name of the topic. Subscribers to its messages do not get signals.
            payload: The signal; text is encoded as UTF-8.
            headers: Metadata of the signal, as text keys and values.

        Raises:
            ConnectionLost: No answer came; it may have been sent.
        """
        payload, headers = to_bytes(payload, "payload"), to_str_dict(headers, "headers")
        await self._link.call_once(SignalSend(self._namespace, topic, payload, headers))

    def listen(self, pattern: str, *, name: str = "", credit: int = CREDIT_ITEMS) -> Listener:
        """Receive the signals that are sent from now on.

        Example::

            async with client.topics.listen("cursor.*") as signals:
                async for signal in signals:
                    print(signal.topic, signal.payload)

        Args:
            pattern: Name or pattern of the topics.
            name: Shown to operators.
            credit: How many signals may be buffered for the reader. Further ones are dropped, and
                counted in `Listener.lost`.

        Returns:
            An asynchronous iterator of signals, in order for each sender. It resumes automatically
            after a broken connection, and misses what was sent meanwhile.
        """
        check_non_negative_int(credit, "credit")
        body = TopicListen(self._namespace, pattern, credit, name)
        return warn_if_unused(Listener(self._link, body))

    async def request(
        self,
        topic: str,
        payload: Bytes = b"",
        *,
        timeout: float = 5.0,
        headers: Mapping[str, str] | None = None,
    ) -> TopicAnswer:
        """Send a request to a server of a topic, and wait for the answer.

        One of the topic's servers gets the request, at most once: it is never resent.

        Args:
            topic: Name of the topic.
            payload: The content of the request; text is encoded as UTF-8.
            timeout: Seconds to wait, at most an hour.
            headers: Metadata of the request, as text keys and values.

        Raises:
            NotServed: The topic has no server; raised at once.
            AnswerFailed: The server raised an error.
            AnswerTimeout: No answer came in time; the server may still be working on it.
            OutcomeUnknown: A connection broke, or the server has gone; the request may have been
                handled.
        """
        check_seconds(timeout, "timeout")
        body = TopicRequest(
            self._namespace,
            topic,
            to_bytes(payload, "payload"),
            to_str_dict(headers, "headers"),
            to_milliseconds(timeout, "timeout"),
        )
        deadline = now() + timeout
        try:
            return await self._link.call_once(body, timeout + GRACE_SECONDS)
        except ConnectionLost as error:
            kind = OutcomeUnknown if now() < deadline else AnswerTimeout
            raise kind(f"{error}; the request may have been handled") from error

    def serve(self, pattern: str, *, name: str = "", credit: int = CREDIT_ITEMS) -> Questions:
        """Answer the requests of topics, sharing them with the topics' other servers.

        Example::

            async for question in client.topics.serve("price.*"):
                async with question:
                    await question.reply(price_of(question.payload))

        Args:
            pattern: Name or pattern of the topics.
            name: Shown to operators.
            credit: How many requests may be buffered for the reader.

        Returns:
            An asynchronous iterator of requests; `Questions.handle` calls a function for each.
        """
        check_non_negative_int(credit, "credit")
        body = TopicServe(self._namespace, pattern, credit, name)
        return warn_if_unused(Questions(self._link, body))
