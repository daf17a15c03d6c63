"""The WebSocket handshake, and the headers of its frames."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from websockets import http11
from websockets.exceptions import NegotiationError
from websockets.http11 import Request as Upgrade
from websockets.http11 import Response
from websockets.server import ServerProtocol

from coordinator.api.http.credentials import CHALLENGE, credential_of, is_basic
from coordinator.api.http.targets import check_parameters
from coordinator.api.tracebacks import drop_tracebacks
from coordinator_sdk.errors import CoordinatorError, NotFound
from coordinator_sdk.protocol.codec import CODECS
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED, WEBSOCKET_PATH, Header

if TYPE_CHECKING:
    from coordinator.api.connection import Connection
    from coordinator.server.serving import Serving
    from coordinator.server.websocket.connection import WebSocketConnection

SUBPROTOCOLS = (*CODECS, SUBPROTOCOL_NAMED)
"""In the order of preference."""


def new_core(message_bytes: int) -> ServerProtocol:
    """Make the sans-I/O protocol object of one connection."""
    return ServerProtocol(
        subprotocols=list(SUBPROTOCOLS),  # type: ignore[arg-type]
        select_subprotocol=_select_subprotocol,  # type: ignore[arg-type]
        max_size=message_bytes,
        logger=_QUIET,
    )


def free_core(core: ServerProtocol) -> None:
    """Break the reference cycles of a protocol object that receives no more data."""
    core.parser.close()
    for error in (core.handshake_exc, core.parser_exc):
        if error is not None:
            drop_tracebacks(error)
    vars(core).pop("select_subprotocol", None)


def refusal_response(core: ServerProtocol, error: CoordinatorError) -> Response:
    """Build the HTTP response that refuses an upgrade."""
    answer = core.reject(error.http_status, f"{error.message}\n")
    if error.http_status == 401:
        answer.headers[CHALLENGE[0]] = CHALLENGE[1]
    return answer


def admit_upgrade(serving: Serving, connection: Connection, request: Upgrade) -> None:
    """Check the path, host and origin of an upgrade request, and authenticate the connection.

    Raises:
        CoordinatorError: The upgrade is refused.
    """
    path, _, query = request.path.partition("?")
    headers = request.headers
    origin_check = serving.origin_check
    origins = headers.get_all("Origin")
    is_tls = connection.tls is not None
    if path != WEBSOCKET_PATH:
        if origins:
            origin_check.warn(origins[0], f"open the WebSocket at the path {WEBSOCKET_PATH}")
        raise NotFound(f"The WebSocket is at {WEBSOCKET_PATH}.")
    refusal = origin_check.refusal(headers.get_all("Host"), origins, is_tls=is_tls)
    if refusal is not None:
        raise refusal
    check_parameters(query.encode("ascii", "surrogateescape"), ())
    raw = [
        (name.lower().encode(), text.encode("utf-8", "surrogateescape"))
        for name, text in headers.raw_items()
    ]
    credential = credential_of(raw)
    if is_basic(credential):
        # This is a proxy's password, so a certificate is the proxy's too. The page has to log in.
        connection.has_basic_header = True
        connection.authenticate(serving.authenticator, "", uses_certificate=False)
    else:
        connection.authenticate(serving.authenticator, credential)


def frame_head(first_byte: int, size: int) -> bytes:
    """Build the frame header of a message of ``size`` bytes."""
    if size < 126:
        return bytes((first_byte, size))
    if size < 65_536:
        return bytes((first_byte, 126)) + size.to_bytes(2, "big")
    return bytes((first_byte, 127)) + size.to_bytes(8, "big")


def header_of(connection: WebSocketConnection) -> Header:
    """Build the header of a message, with the member's status."""
    node = connection.node
    greeting = connection.greeting
    machine = node.machine
    replica = node.replica
    return Header(
        node.cluster_id,
        node.member_id,
        replica.status.term,
        machine.keyspace.revision,
        machine.members_version,
        replica.now_ms,
        # At least 1 while the client's registration is pending.
        node.cluster.leader_watch.leaderless_ms or int(greeting is not None and greeting.is_early),
    )


def _select_subprotocol(core: ServerProtocol, offered: Sequence[str]) -> str | None:
    """Choose MessagePack if the client offers it; without an offer it is positional JSON."""
    for name in SUBPROTOCOLS:
        if name in offered:
            return name
    if offered:
        raise NegotiationError(f"unsupported subprotocol; use one of {', '.join(SUBPROTOCOLS)}")
    return None


http11.MAX_LINE_LENGTH = max(http11.MAX_LINE_LENGTH, 1 << 15)
"""A token may exceed the library's line limit; the HTTP protocol has already bounded the
headers."""
_QUIET = logging.getLogger("coordinator.websockets")
_QUIET.setLevel(logging.ERROR)
