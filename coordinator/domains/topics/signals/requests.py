"""The requests of this member's clients: choosing a server, and returning its answer.

A request goes to one server of its topic, at this member or another. Which members have such
servers is not known beforehand: each is asked, and one that has none is remembered for a moment.
The caller gets "not served" only when every other member has declined or is stopped. No request
is sent to a second server unless the first one has returned it unread.

A member counts as stopped once its host refuses connections. With a shared log, a replica also does
after 30 s without access to the log. Requests whose callers have timed out are skipped.
"""

from __future__ import annotations

import secrets
from asyncio import TimerHandle
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from coordinator.api.login.authentication import address_of
from coordinator.domains.topics.signals.between_members import Answered, PassedRequest
from coordinator.domains.topics.signals.servers import SILENT_SECONDS
from coordinator_sdk.errors import (
    AnswerFailed,
    AnswerTimeout,
    CoordinatorError,
    Exhausted,
    InvalidRequest,
    NotServed,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.protocol.signals import TopicAnswer, TopicQuestion, TopicRequest

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.connection import Connection
    from coordinator.domains.topics.signals.exchange import Exchange
    from coordinator.domains.topics.signals.servers import Servers, ServingStream

OPEN_BYTES_MAX: Final = 256 << 20
"""Most memory that the open requests of a member may take."""
CALLER_BYTES_MAX: Final = 64 << 20
"""Most memory that the open requests of one caller may take."""
REQUEST_BYTES: Final = 1024
"""The memory counted for a request beside its payload and headers."""
DECLINED_SECONDS: Final = 1.0
"""For how long a member that had no server is asked last."""
DECLINED_MAX: Final = 10_000


class WaitingCaller:
    """A client that waits for an answer, without counting towards its requests in flight."""

    def __init__(self, connection: Connection, id: int) -> None:
        caller = connection.caller
        self.name = caller.actor or address_of(caller.origin)
        self._connection = connection
        self._id = id
        connection.suspend_request(id)  # The client that answers decides how long it takes.

    def answer(self, answer: TopicAnswer) -> None:
        """Answer the client."""
        connection = self._connection
        connection.resume_request()
        connection.answer(self._id, connection.node.keyspace.revision, answer)

    def fail(self, error: CoordinatorError) -> None:
        """Fail the client's request."""
        self._connection.resume_request()
        self._connection.fail(self._id, error)


@dataclass(slots=True)
class _OpenRequest:
    """A request that waits for its answer.

    Attributes:
        at: The other member that has it; 0 if none has.
        tried: The members that were asked.
        is_busy: Whether the topic was found to have servers, all of them busy.
        is_unsent: Whether the link to some member could not carry it.
    """

    caller: WaitingCaller
    request: TopicRequest
    size: int
    deadline: float
    timer: TimerHandle
    at: int = 0
    tried: set[int] = field(default_factory=set)
    is_busy: bool = False
    is_unsent: bool = False


class Requests:
    """The open requests of a member's clients.

    Args:
        own: The id of this member.
        servers: Returns this member's servers in a namespace; None if there are none.
        others: Reaches the other members.
        now: The event loop's clock.
        call_later: The event loop's timers.

    Attributes:
        outcomes: The number of ended requests, by outcome.
    """

    def __init__(
        self,
        own: int,
        servers: Callable[[str], Servers | None],
        others: Exchange,
        *,
        now: Callable[[], float],
        call_later: Callable[..., TimerHandle],
    ) -> None:
        self.outcomes: Counter[str] = Counter()
        self._own = own
        self._servers = servers
        self._others = others
        self._now = now
        self._call_later = call_later
        self._open: dict[int, _OpenRequest] = {}
        self._bytes = 0
        self._bytes_of: Counter[str] = Counter()
        self._count_at: Counter[int] = Counter()
        """How many open requests each other member has."""
        self._declined: dict[tuple[int, str, str], float] = {}
        """Until when a member is asked last, by member, namespace and topic."""

    def __len__(self) -> int:
        return len(self._open)

    def ask(self, caller: WaitingCaller, request: TopicRequest) -> None:
        """Send a request to a server; its caller gets an answer or an error in any case.

        Raises:
            Exhausted: Too many requests are open.
        """
        size = REQUEST_BYTES + len(request.payload)
        size += sum(len(name) + len(value) for name, value in request.headers.items())
        if self._bytes + size > OPEN_BYTES_MAX:
            raise Exhausted(
                "too many requests are waiting for replies on this member", limit="open_requests"
            )
        if self._bytes_of[caller.name] + size > CALLER_BYTES_MAX:
            raise Exhausted(
                "too many of your requests are waiting for replies",
                limit="open_requests_per_caller",
            )
        number = secrets.randbits(63)  # It must not be guessable.
        seconds = request.timeout_ms / 1000
        timer = self._call_later(seconds, self._time_out, number)
        self._open[number] = _OpenRequest(caller, request, size, self._now() + seconds, timer)
        self._bytes += size
        self._bytes_of[caller.name] += size
        self._dispatch(number)

    # ------------------------------------------------------------- choosing a server

    def _dispatch(self, number: int) -> None:
        """Send a request to the next member that has not declined it, or else fail it."""
        question = self._open[number]
        request = question.request
        namespace, topic = request.namespace, request.topic
        while (left_ms := int(1000 * (question.deadline - self._now()))) > 0:
            member, server = self._choose(question)
            if not member:
                self._end(number, *self._no_server(question))
                return
            question.tried.add(member)
            if server is not None:
                name = question_name(self._own, number)
                server.send(TopicQuestion(name, topic, request.payload, request.headers, left_ms))
                return
            if self._others.ask(
                member,
                PassedRequest(number, namespace, topic, request.payload, request.headers, left_ms),
            ):
                question.at = member
                self._count_at[member] += 1
                return

    def _no_server(self, question: _OpenRequest) -> tuple[str, CoordinatorError]:
        """Return the outcome and the error of a request that no member has taken."""
        topic = question.request.topic
        if question.is_busy:
            return "busy", Exhausted(f"all servers of {topic!r} are busy", limit="credit")
        if question.is_unsent or self._others.is_any_out_of_reach():
            text = f"no server of {topic!r} was found, but some members cannot be reached"
            return "unavailable", Unavailable(text)
        return "not_served", NotServed(f"nobody serves {topic!r}", topic=topic)

    def _choose(self, question: _OpenRequest) -> tuple[int, ServingStream | None]:
        """Choose the member to ask next: the one whose servers are least busy, as far as known.

        Returns:
            The member, 0 if none is left; and the server, if it is this member.
        """
        request = question.request
        namespace, topic = request.namespace, request.topic
        # The lowest wins: (is silent, is asked last, load, is remote, until when, member id).
        best: tuple[bool, bool, int, bool, float, int] | None = None
        server: ServingStream | None = None
        if self._own not in question.tried:
            servers = self._servers(namespace)
            if servers is not None:
                server, is_served = servers.find(topic)
                question.is_busy = question.is_busy or (is_served and server is None)
            if server is not None:
                is_silent, load = server.rank(self._now())
                best = is_silent, False, load, False, 0.0, self._own
        for member in self._others.present():
            if member not in question.tried:
                last_until = self._declined.get((member, namespace, topic), 0.0)
                is_last = last_until > self._now()
                rank = False, is_last, self._count_at[member], True, last_until, member
                best = rank if best is None else min(best, rank)
        member = 0 if best is None else best[-1]
        return member, server if member == self._own else None

    def declined(self, member: int, number: int, *, is_busy: bool) -> None:
        """Handle a member's refusal of a request: ask the next one."""
        question = self._open.get(number)
        if question is None or question.at != member:
            return
        self._unassign(question)
        question.is_busy = question.is_busy or is_busy
        if not is_busy:
            self._ask_last(member, question.request, DECLINED_SECONDS)
        self._dispatch(number)

    def unsent(self, member: int, number: int) -> None:
        """Handle a request that the link to a member has dropped: ask the next one."""
        question = self._open.get(number)
        if question is not None:
            question.is_unsent = True
            self.declined(member, number, is_busy=False)

    def _ask_last(self, member: int, request: TopicRequest, seconds: float) -> None:
        """For some time, ask a member last for requests of this topic."""
        if len(self._declined) >= DECLINED_MAX:
            self._declined.clear()
        self._declined[member, request.namespace, request.topic] = self._now() + seconds

    def _unassign(self, question: _OpenRequest) -> None:
        if question.at:
            self._count_at[question.at] -= 1
            question.at = 0

    # ------------------------------------------------------------- outcomes

    def answered(self, answer: Answered) -> None:
        """Pass an answer to its caller, if that still waits."""
        question = self._open.get(answer.number)
        if question is None:
            return
        request = question.request
        if (answer.namespace, answer.topic) != (request.namespace, request.topic):
            return  # The permission to serve one topic does not cover another.
        if answer.is_unused:
            self._unassign(question)
            question.tried.clear()
            self._dispatch(answer.number)
        elif answer.error:
            text = f"the server of {request.topic!r} failed: {answer.error}"
            self._end(answer.number, "failed", AnswerFailed(text, error=answer.error))
        else:
            self._end(answer.number, "answered", TopicAnswer(answer.payload, answer.headers))

    def abandoned(self, number: int) -> None:
        """Fail a request whose server has gone without answering."""
        question = self._open.get(number)
        if question is not None:
            text = f"the server of {question.request.topic!r} disconnected without replying"
            self._end(
                number, "abandoned", OutcomeUnknown(f"{text}; the request may have been handled")
            )

    def lost(self, member: int) -> None:
        """Fail the requests that an unreachable member had: their outcome is unknown."""
        for number in [number for number, open in self._open.items() if open.at == member]:
            self.abandoned(number)

    def _time_out(self, number: int) -> None:
        question = self._open.get(number)
        if question is not None:
            request = question.request
            if question.at:
                self._ask_last(question.at, request, SILENT_SECONDS)
            text = f"no reply on {request.topic!r} within {request.timeout_ms / 1000:g} s"
            self._end(number, "timeout", AnswerTimeout(f"{text}; the request may still be handled"))

    def _end(self, number: int, outcome: str, answer: TopicAnswer | CoordinatorError) -> None:
        question = self._open.pop(number)
        question.timer.cancel()
        self._unassign(question)
        caller = question.caller
        self._bytes -= question.size
        self._bytes_of[caller.name] -= question.size
        if not self._bytes_of[caller.name]:
            del self._bytes_of[caller.name]
        self.outcomes[outcome] += 1
        if isinstance(answer, TopicAnswer):
            caller.answer(answer)
        else:
            caller.fail(answer)


def question_name(member: int, number: int) -> str:
    """Return the name that servers see of a request; it routes the answer to the caller."""
    return f"{member:016x}-{number:016x}"


def parse_question_name(name: str) -> tuple[int, int]:
    """Return the member whose client asked, and the number of the request there.

    Raises:
        InvalidRequest: It names no request.
    """
    member, _, number = name.partition("-")
    if len(member) == len(number) == 16:
        try:
            return int(member, 16), int(number, 16)
        except ValueError:
            pass
    raise InvalidRequest(
        "question: must be the unchanged `question` value of the request that is being answered",
        field="question",
    )
