"""The servers of requests at this member, and the requests that they have: their questions.

No clock, no I/O: the timers of the loop and the connections are passed in.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

from coordinator.domains.topics.patterns import Patterns

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.domains.topics.fanout import Outlet
    from coordinator_sdk.protocol.signals import TopicQuestion


class QuestionTimer(Protocol):
    """A timer of the event loop."""

    def cancel(self) -> None:
        """Cancel it."""


class QuestionServer:
    """The stream of one server; the connection controls it with `credit` and `cancel`.

    Attributes:
        pattern: The topics whose requests it takes.
        questions: The names of its unanswered questions, oldest first.
        is_leaving: Whether it gets no more questions: it is draining, or has returned one unread.
    """

    __slots__ = ("_budget", "_servers", "id", "is_leaving", "outlet", "pattern", "questions")

    def __init__(
        self, servers: Servers, outlet: Outlet, id: int, pattern: str, credit: int
    ) -> None:
        self.outlet = outlet
        self.id = id
        self.pattern = pattern
        self.questions: dict[str, None] = {}
        self.is_leaving = False
        self._budget = credit or None
        """How many more questions it takes; None for any number."""
        self._servers = servers

    @property
    def is_free(self) -> bool:
        """Whether it can be sent another question."""
        return self._budget != 0 and not self.outlet.is_full and not self.is_leaving

    def send(self, question: TopicQuestion) -> None:
        """Send it a question, which counts as its own until it is answered or times out."""
        if self._budget is not None:
            self._budget -= 1
        self.questions[question.question] = None
        self._servers.assign(self, question)
        self.outlet.send([self.id], question)

    def credit(self, amount: int) -> None:
        """Allow ``amount`` more questions."""
        if self._budget is not None:
            self._budget += amount

    def cancel(self) -> None:
        """Stop serving; its unanswered questions are abandoned."""
        self._servers.remove(self)


class _GivenQuestion(NamedTuple):
    server: QuestionServer
    timer: QuestionTimer


class Servers:
    """The servers of one namespace.

    Args:
        call_later: The event loop's ``call_later``.
        abandoned: Called with the name of each question whose server has gone without answering.
        on_idle: Called when the last server is removed.

    Attributes:
        members: All servers, oldest first.
    """

    def __init__(
        self,
        call_later: Callable[..., QuestionTimer],
        abandoned: Callable[[str], None],
        on_idle: Callable[[], None],
    ) -> None:
        self.members: dict[QuestionServer, None] = {}
        self._call_later = call_later
        self._abandoned = abandoned
        self._on_idle = on_idle
        self._patterns: Patterns[QuestionServer] = Patterns()
        self._held: dict[str, _GivenQuestion] = {}

    def add(self, outlet: Outlet, id: int, pattern: str, credit: int = 0) -> QuestionServer:
        """Add a stream of a connection as a server."""
        server = QuestionServer(self, outlet, id, pattern, credit)
        self.members[server] = None
        self._patterns.add(pattern, server)
        return server

    def remove(self, server: QuestionServer) -> None:
        """Remove a server, and report its questions as abandoned."""
        if server not in self.members:
            return
        del self.members[server]
        self._patterns.remove(server.pattern, server)
        for name in list(server.questions):
            self.settle(name)
            self._abandoned(name)
        if not self.members:
            self._on_idle()

    def find(self, topic: str) -> tuple[QuestionServer | None, bool]:
        """Find the free server of a topic that has the fewest questions.

        Returns:
            The server, None if none is free; and whether the topic has a server that stays.
        """
        servers = self._patterns.match(topic)
        free = [server for server in servers if server.is_free]
        is_served = not all(server.is_leaving for server in servers)
        return min(free, key=lambda server: len(server.questions), default=None), is_served

    def assign(self, server: QuestionServer, question: TopicQuestion) -> None:
        """Record which server has a question, until it times out."""
        name = question.question
        timer = self._call_later(question.timeout_ms / 1000, self.settle, name)
        self._held[name] = _GivenQuestion(server, timer)
        self._patterns.add(server.pattern, server)  # Round robin among equally busy servers.

    def settle(self, name: str, *, is_unused: bool = False) -> None:
        """Forget a question that is answered, or that nobody waits for any more."""
        held = self._held.pop(name, None)
        if held is not None:
            held.timer.cancel()
            held.server.questions.pop(name, None)
            held.server.is_leaving = held.server.is_leaving or is_unused
