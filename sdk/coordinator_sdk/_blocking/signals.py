"""Signals and request-reply of the synchronous client; see `coordinator_sdk.signals`."""

from __future__ import annotations

from threading import Lock
from typing import TYPE_CHECKING

from .. import signals as _signals
from .._base.work import check_function, check_workers
from ..protocol.signals import TopicSignal
from .functions import run_workers
from .with_blocks import EnteredWrapper, MessageBlock, SyncStream, WithBlock
from .wrappers import Attribute, blocking, documented_like

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._base.arguments import Bytes


@documented_like(_signals.Listener)
class Listener(SyncStream[TopicSignal]):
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
        return MessageBlock(self._portal.background(), self._inner)


@documented_like(_signals.Questions)
class Questions(SyncStream[Question]):
    """See `coordinator_sdk.signals.Questions`."""

    @documented_like(_signals.Questions.handle)
    def handle(self, function: Callable[[Question], Bytes | None], *, workers: int = 1) -> None:
        """See the asynchronous method."""
        check_workers(workers)
        check_function(function, is_async=False)
        reading = Lock()

        def work() -> None:
            while True:
                with reading:
                    question = next(self, None)
                if question is None:
                    return
                self._handle(function, question)

        run_workers(work, workers)

    def _handle(self, function: Callable[[Question], Bytes | None], question: Question) -> None:
        try:
            with question:
                answer = function(question)
                if not question.answered:
                    question.reply(b"" if answer is None else answer)
        except Exception as error:
            self._inner._log(question._inner, error)

    def _block(self) -> WithBlock:
        inner, block = self._inner, super()._block()

        async def leave() -> None:
            await inner.__aexit__(block.error)

        block._leave = leave
        return block

    def _wrap(self, item: _signals.Question) -> Question:
        return Question(self._portal, item)
