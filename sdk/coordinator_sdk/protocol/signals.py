"""Signals and request-reply: messages that pass through topics without being stored.

They have no revision or sequence, and are never redelivered: a message lost in transit stays lost.
Names, patterns and permissions are those of `topics`.
"""

from __future__ import annotations

from msgspec import Struct

from .requests import PassingRequest, StreamRequest


class SignalSend(PassingRequest[None], tag="topics.signal"):
    """Send a signal to all current listeners, on every member. It is not stored."""

    namespace: str
    topic: str
    payload: bytes = b""
    headers: dict[str, str] = {}


class TopicListen(StreamRequest["SignalItem"], tag="topics.listen"):
    """Stream the signals that are sent from now on in the topics that match ``pattern``.

    Signals that arrive while there is no ``credit``, or while the client does not read, are
    dropped, and the client is notified of their number. ``name`` labels the listener for operators.
    """

    namespace: str
    pattern: str
    credit: int = 0
    name: str = ""


class TopicRequest(PassingRequest["TopicAnswer"], tag="topics.request"):
    """Send a request to one of a topic's servers, and wait up to ``timeout_ms`` for the answer."""

    namespace: str
    topic: str
    payload: bytes = b""
    headers: dict[str, str] = {}
    timeout_ms: int = 5000


class TopicServe(StreamRequest["TopicQuestion"], tag="topics.serve"):
    """Stream requests of the topics that match ``pattern``, to answer them with `TopicReply`.

    Each request goes to one of the servers of its topic. ``credit`` is how many may be sent ahead;
    ``name`` labels the stream for operators.
    """

    namespace: str
    pattern: str
    credit: int = 0
    name: str = ""


class TopicDrain(PassingRequest[None], tag="topics.drain"):
    """Send no more requests to a `TopicServe` stream of this connection, but keep it open.

    All requests of the stream arrive before the answer, so the server can settle each of them
    before it ends the stream. ``namespace`` and ``pattern`` are those of the stream.
    """

    namespace: str
    pattern: str
    stream: int


class TopicReply(PassingRequest[None], tag="topics.reply"):
    """Answer a request received from `TopicServe`; any member accepts the answer.

    ``error`` says why there is no answer. ``is_unused`` returns the request for another server:
    it was not acted on, and this server accepts no more.
    """

    namespace: str
    topic: str
    question: str
    payload: bytes = b""
    headers: dict[str, str] = {}
    error: str = ""
    is_unused: bool = False


class TopicSignal(Struct, array_like=True, gc=False):
    """One signal."""

    topic: str
    payload: bytes
    headers: dict[str, str] = {}


class SignalBatch(Struct, array_like=True, tag="signals"):
    """Signals; those of one sender are in the order in which it sent them."""

    signals: list[TopicSignal]


class SignalsLost(Struct, array_like=True, tag="lost"):
    """The number of signals dropped at this point, because the listener was too slow."""

    count: int


SignalItem = SignalBatch | SignalsLost


class TopicQuestion(Struct, array_like=True):
    """A request to answer within ``timeout_ms``. ``question`` identifies it in `TopicReply`."""

    question: str
    topic: str
    payload: bytes
    headers: dict[str, str]
    timeout_ms: int


class TopicAnswer(Struct, array_like=True):
    """The answer to a `TopicRequest`."""

    payload: bytes
    headers: dict[str, str] = {}
