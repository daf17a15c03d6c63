"""The responses and errors of the v2 API. Clients match etcd's codes and messages."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import msgspec
from uvicorn.protocols.http.httptools_impl import STATUS_LINE

from coordinator.api.http.errors import error_headers
from coordinator_sdk.errors import CoordinatorError, NoSpace, PermissionDenied, Unauthenticated

if TYPE_CHECKING:
    from collections.abc import Sequence

    from starlette.types import Receive, Scope, Send

Header = tuple[bytes, bytes]
JSON: Final = (b"content-type", b"application/json")
TEXT: Final = (b"content-type", b"text/plain; charset=utf-8")
_QUOTAS: Final = ("quota", "namespace", "prefix")


class Problem(Enum):
    """An error's code, HTTP status and message."""

    NOT_FOUND = 100, 404, "Key not found"
    COMPARE_FAILED = 101, 412, "Compare failed"
    NOT_A_FILE = 102, 403, "Not a file"
    NOT_A_DIRECTORY = 104, 400, "Not a directory"
    EXISTS = 105, 412, "Key already exists"
    ROOT = 107, 400, "Root is read only"
    NOT_EMPTY = 108, 403, "Directory not empty"
    UNAUTHORIZED = 110, 401, "The request requires user authentication"
    EMPTY_PREVIOUS = 201, 400, "PrevValue is Required in POST form"
    BAD_TTL = 202, 400, "The given TTL in POST form is not a number"
    BAD_INDEX = 203, 400, "The given index in POST form is not a number"
    BAD_FIELD = 209, 400, "Invalid field"
    BAD_FORM = 210, 400, "Invalid POST form"
    REFRESH_WITH_VALUE = 211, 400, "Value provided on refresh"
    REFRESH_WITHOUT_TTL = 212, 400, "A TTL must be provided on refresh"
    INTERNAL = 300, 500, "Raft Internal Error"
    CLEARED = 401, 400, "The event in requested index is outdated and cleared"


@dataclass(slots=True)
class Reply:
    """A complete response, as an ASGI application."""

    status: int
    body: bytes
    headers: Sequence[Header] = (JSON,)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response."""
        headers = [*self.headers, (b"content-length", b"%d" % len(self.body))]
        await send({"type": "http.response.start", "status": self.status, "headers": headers})
        await send({"type": "http.response.body", "body": self.body})

    def encoded(self, more_headers: Sequence[Header]) -> bytes:
        """Return the response as HTTP/1.1."""
        lines = b"\r\n".join(map(b": ".join, (*more_headers, *self.headers)))
        parts = STATUS_LINE[self.status], lines, len(self.body), self.body
        return b"%b%b\r\ncontent-length: %d\r\n\r\n%b" % parts


class V2Error(Exception):
    """A request that fails with one of etcd's errors."""

    def __init__(self, problem: Problem, cause: str) -> None:
        super().__init__(cause)
        self.problem = problem
        self.cause = cause

    def reply(self, revision: int) -> Reply:
        """Return the response; as in etcd, an invalid parameter is reported with the index 0."""
        code, status, message = self.problem.value
        return _error(code, status, message, self.cause, 0 if 200 <= code < 300 else revision)


def json_line(content: object) -> bytes:
    """Encode the body of a response, or one event of a stream."""
    return msgspec.json.encode(content) + b"\n"


def _error(code: int, status: int, message: str, cause: str, index: int = 0) -> Reply:
    content = {"errorCode": code, "message": message, "cause": cause, "index": index}
    if not cause:
        del content["cause"]
    return Reply(status, json_line(content), (JSON, (b"x-etcd-index", b"%d" % index)))


def refusal(status: int, message: str, cause: str) -> Reply:
    """Return an error for which etcd has no code, in a form that its clients display."""
    return _error(Problem.BAD_FIELD.value[0], status, message, cause)


def translated(error: CoordinatorError, status: int | None = None) -> Reply:
    """Return the response for one of our own errors; ``status`` replaces the error's own."""
    status = status or error.http_status
    if isinstance(error, Unauthenticated | PermissionDenied) and "field" not in error.details:
        reply = V2Error(Problem.UNAUTHORIZED, f"Insufficient credentials: {error.message}").reply(0)
        error = Unauthenticated(error.message)  # Every 401 needs a challenge.
    elif isinstance(error, NoSpace) and error.details.get("limit") in _QUOTAS:
        # After a status of 500 or more, etcd's clients drop the message, and try other members.
        reply = refusal(HTTPStatus.FORBIDDEN, "Quota exceeded", error.message)
    elif status >= 500:
        reply = V2Error(Problem.INTERNAL, error.message).reply(0)
    else:
        reply = refusal(status, HTTPStatus(status).phrase, error.message)
    headers = [(name.encode(), value.encode()) for name, value in error_headers(error).items()]
    return Reply(reply.status, reply.body, (*reply.headers, *headers))


def encoded_refusal(error: CoordinatorError, status: int | None, added: Sequence[Header]) -> bytes:
    """Return the last response of a connection whose request is refused, as HTTP/1.1."""
    return translated(error, status).encoded((*added, (b"connection", b"close")))


DISABLED: Final = refusal(
    404, "The v2 API is disabled; start the member with --enable-v2", "or use the v3 API"
)
