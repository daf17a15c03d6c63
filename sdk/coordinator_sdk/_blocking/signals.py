"""Signals and request-reply of the synchronous client; see `coordinator_sdk.signals`.

Each class wraps its asynchronous namesake, which is ``_inner`` and lives in the client's thread.
A `Question` is one request that a server has received, and `Questions` is the server.

A request in progress occupies a *slot* (see `_workers.slot`), and closing the server waits for all
slots except its caller's own. The asynchronous server ties a slot to the task that has read the
request. Here a thread handles the request, so these wrappers tie the slot to that thread instead.

``sys.exit()`` in a request handler stops all workers. Unless the status is 0, ``handle`` then
raises `SystemExit`.
"""

from __future__ import annotations

import threading
from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING

from .. import signals as _signals
from .._base.arguments import check_seconds
from .._base.waiting import join_in_slices
from .._base.work import check_handler, check_workers, require_run
from .._workers import sigterm
from .._workers.slot import CallerMark
from ..protocol.signals import TopicSignal
from .streams import SyncReceives, SyncStream
from .with_blocks import EnteredWrapper, MessageBlock, WithBlock
from .wrappers import Attribute, blocking, documented_like

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._base.arguments import Bytes, Duration


@documented_like(_signals.Listener)
class Listener(SyncStream[TopicSignal], SyncReceives[TopicSignal]):
    """See `coordinator_sdk.signals.Listener`."""

    lost = Attribute(int)


@documented_like(_signals.Question)
class Question(EnteredWrapper[_signals.Question]):
    """See `coordinator_sdk.signals.Question`."""

    topic = Attribute(str)
    payload = Attribute(bytes)
    headers = Attribute(dict[str, str])
    remaining = Attribute(float)
    answered = Attribute(bool)
    reply = blocking(_signals.Question.reply)
    fail = blocking(_signals.Question.fail)

    def _block(self) -> WithBlock:
        """Create the ``with`` of this request, which reports an exception to the requester."""
        return MessageBlock(self._portal.background(), self._inner)


@documented_like(_signals.Questions)
class Questions(SyncStream[Question]):
    """See `coordinator_sdk.signals.Questions`."""

    def handle(
        self,
        function: Callable[[Question], Bytes | None],
        *,
        workers: int = 1,
        time_limit: Duration | None = None,
    ) -> None:
        """Answer each request with the result of a function, in a thread, until the server stops.

        If the function raises, the error is logged, the requester gets `AnswerFailed` with its
        text, and the next request is handled.

        Args:
            function: An ordinary function that takes a `Question` and returns the answer.
            workers: Number of requests handled concurrently.
            time_limit: Seconds after which a request has failed; its thread keeps running.

        Raises:
            InvalidRequest: The function is a coroutine function.
        """
        check_workers(workers)
        check_handler(function, is_async=False)
        limit = None if time_limit is None else check_seconds(time_limit, "time_limit")
        reading = threading.Lock()

        def work() -> None:
            while (question := self._next_for_worker(reading)) is not None:
                question._inner._time_limit = limit
                self._answer(function, question)

        _run_workers(work, workers)

    def _next_for_worker(self, reading: threading.Lock) -> Question | None:
        """Wait for a request, one worker thread at a time; None once the server has stopped."""
        with reading:
            question = next(self, None)
            # In a plain loop, reading a request frees the slot of the previous one. Here another
            # thread may still be working on that one, so the server must forget it.
            self._inner._current = None
        return question

    def _answer(self, function: Callable[[Question], Bytes | None], question: Question) -> None:
        """Reply with the function's result. An error goes to the requester, and is logged."""
        try:
            with question:
                answer = function(question)
                require_run(answer)
                if not question.answered:
                    question.reply(b"" if answer is None else answer)
        except Exception as error:
            self._inner._log(question._inner, error)
        except SystemExit as exited:
            self.close()  # Otherwise only this thread would end, and nobody would notice.
            if exited.code not in (None, 0):
                raise

    @documented_like(_signals.Questions.close)
    def close(self, *, grace: Duration | None = None) -> None:
        """See the asynchronous method."""
        if not self._portal.is_closed:
            self._portal.run(partial(self._inner.close, grace=grace), must_finish=True)

    def __next__(self) -> Question:
        self._mark = CallerMark()  # Identifies the calling thread to `_wrap`.
        return super().__next__()

    def _wrap(self, item: _signals.Question) -> Question:
        """Give the request's slot to the thread that is waiting for it; runs in the event loop."""
        self._mark.adopt()
        return Question(self._portal, item)

    def _block(self) -> WithBlock:
        """Create the ``with`` of the server. Unlike a plain stream, it must see the body's error.

        That error goes to the requester of the current request, and sets the grace period.
        """
        inner, block = self._inner, super()._block()

        async def leave() -> None:
            await inner.__aexit__(block.error)

        block._leave = leave
        return block


def _run_workers(work: Callable[[], None], workers: int) -> None:
    """Run a function in several threads, wait for all, and raise the first error."""
    errors: list[BaseException] = []

    def run() -> None:
        try:
            work()
        except (Exception, SystemExit) as error:  # All workers end for the same reason.
            errors.append(error)

    threads = [
        threading.Thread(target=copy_context().run, args=(run,), daemon=True)
        for _ in range(workers)
    ]
    sigterm.update()  # The threads cannot install a signal handler.
    for thread in threads:
        thread.start()
    for thread in threads:
        join_in_slices(thread)
    if errors:
        raise errors[0]
