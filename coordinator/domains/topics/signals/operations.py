"""The API of signals and requests: request checks, operations and HTTP routes."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.checks import check_between
from coordinator.api.registry import Live, Operation
from coordinator.api.route import Route
from coordinator.domains.topics.patterns import check_pattern
from coordinator.domains.topics.publishing import check_publish
from coordinator.domains.topics.signals.exchange import exchange_of
from coordinator.domains.topics.signals.requests import WaitingCaller
from coordinator.domains.topics.signals.servers import ServingStream
from coordinator_sdk.errors import (
    AnswerFailed,
    AnswerTimeout,
    CoordinatorError,
    NotServed,
    OutcomeUnknown,
)
from coordinator_sdk.protocol.signals import (
    SignalSend,
    TopicDrain,
    TopicListen,
    TopicReply,
    TopicRequest,
    TopicServe,
)
from coordinator_sdk.protocol.topics import TopicPublish

if TYPE_CHECKING:
    from coordinator.api.connection import Connection
    from coordinator.domains.topics.signals.listeners import Listeners
    from coordinator.domains.topics.signals.servers import Servers

TIMEOUT_MS_MAX: Final = 3_600_000
"""Longest time that a request may wait for its answer."""


def _check_message(request: SignalSend | TopicRequest | TopicReply) -> None:
    message = TopicPublish(request.namespace, request.topic, request.payload, request.headers)
    check_publish(message)


def _check_request(request: TopicRequest) -> None:
    _check_message(request)
    check_between("timeout_ms", request.timeout_ms, 1, TIMEOUT_MS_MAX)


def _serve_signal(connection: Connection, id: int, request: SignalSend) -> None:
    exchange_of(connection.node).signal(request)
    connection.answer(id, connection.node.keyspace.revision, None)


def _serve_listen(connection: Connection, id: int, request: TopicListen) -> None:
    listeners = exchange_of(connection.node).listeners(request.namespace)
    _open_stream(connection, id, request, listeners)


def _serve_request(connection: Connection, id: int, request: TopicRequest) -> None:
    caller = WaitingCaller(connection, id)
    try:
        exchange_of(connection.node).requests.ask(caller, request)
    except CoordinatorError as error:
        caller.fail(error)


def _serve_serve(connection: Connection, id: int, request: TopicServe) -> None:
    servers = exchange_of(connection.node).servers(request.namespace)
    _open_stream(connection, id, request, servers)


def _open_stream(
    connection: Connection, id: int, request: TopicListen | TopicServe, streams: Listeners | Servers
) -> None:
    stream = streams.add(connection, id, request.pattern, request.credit)
    try:
        connection.open_stream(id, stream, request)
    except CoordinatorError:
        stream.cancel()
        raise
    connection.answer(id, connection.node.keyspace.revision, None)


def _serve_drain(connection: Connection, id: int, request: TopicDrain) -> None:
    retry = partial(_serve_drain, connection, id, request)
    if connection.after_opening([request.stream], id, retry):
        return
    server = connection.streams.get(request.stream)
    if isinstance(server, ServingStream):
        server.is_leaving = True
    connection.answer(id, connection.node.keyspace.revision, None)


def _serve_reply(connection: Connection, id: int, request: TopicReply) -> None:
    exchange_of(connection.node).reply(request)
    connection.answer(id, connection.node.keyspace.revision, None)


OPERATIONS: dict[type[Any], Operation] = {
    SignalSend: Live(
        _serve_signal,
        _check_message,
        at_once=True,
        route=Route(
            "POST /topics/{topic}/signals",
            "Send a signal to the current listeners, without storing it",
            status=202,
            example={"payload": '{"x": 10, "y": 20}'},
        ),
    ),
    TopicListen: Live(
        _serve_listen,
        check_pattern,
        at_once=True,
        route=Route(
            "GET /topics/{pattern}/signals",
            "Stream the signals of every topic that matches a pattern",
        ),
    ),
    TopicRequest: Live(
        _serve_request,
        _check_request,
        at_once=True,
        route=Route(
            "POST /topics/{topic}/requests",
            "Send a request to a topic's handler and wait for the reply",
            raises=(NotServed, AnswerTimeout, OutcomeUnknown, AnswerFailed),
            example={"payload": "EUR/USD", "timeout_ms": 2000},
        ),
    ),
    TopicServe: Live(
        _serve_serve,
        check_pattern,
        at_once=True,
        route=Route(
            "GET /topics/{pattern}/requests",
            "Receive requests for the topics that match a pattern",
        ),
    ),
    TopicDrain: Live(_serve_drain, check_pattern, at_once=True),
    TopicReply: Live(
        _serve_reply,
        _check_message,
        at_once=True,
        route=Route(
            "POST /topics/{topic}/replies",
            "Answer a request",
            status=202,
            example={"question": "0000000000000001-0000000000000a1b", "payload": "1.17"},
            descriptions={
                "question": "The `question` ID from the request.",
                "error": "Error message, if the request failed.",
                "is_unused": "Return the request unhandled, for another server to answer.",
            },
        ),
    ),
}
