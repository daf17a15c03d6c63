"""HTTP error responses; all errors have the same JSON body and headers."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any

import msgspec
from fastapi import Response
from pydantic import BaseModel

from coordinator.api.error_wording import for_client
from coordinator.api.http.credentials import CHALLENGE

if TYPE_CHECKING:
    from coordinator_sdk.errors import CoordinatorError

JSON_TYPE = "application/json"
NOSNIFF = {"x-content-type-options": "nosniff"}
"""Stops browsers from sniffing the content type, whatever names and values a response contains."""


class ErrorFacts(BaseModel):
    """What went wrong."""

    code: str
    message: str
    details: dict[str, Any]
    retryable: bool


class ErrorBody(BaseModel):
    """Every error has this body; `code` is stable, `details.field` names an invalid field."""

    error: ErrorFacts


def answer_error(error: CoordinatorError) -> Response:
    """Build the ASGI response for an error."""
    return Response(error_body(error), error.http_status, error_headers(error), JSON_TYPE)


def raw_error_response(error: CoordinatorError, http_status: int | None = None) -> bytes:
    """Build the raw bytes of an error response, after which the connection closes."""
    body = error_body(error)
    status = HTTPStatus(http_status or error.http_status)
    headers = error_headers(error) | {
        "content-type": JSON_TYPE,
        "content-length": str(len(body)),
        "connection": "close",
    }
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 {status.value} {status.phrase}\r\n{lines}\r\n".encode() + body


def error_headers(error: CoordinatorError) -> dict[str, str]:
    """Build the headers of an error response."""
    headers = dict(NOSNIFF)
    if error.http_status in (429, 503):
        headers["retry-after"] = str(error.details.get("retry_after_s", 1))
    if error.details.get("limit") == "visitor_connections":
        headers["connection"] = "close"  # An idle connection would occupy a slot beyond the share.
    if error.http_status == 401:
        headers.update([CHALLENGE])
    return headers


def error_body(error: CoordinatorError) -> bytes:
    """Encode the body of an error response."""
    return msgspec.json.encode({"error": error_facts(error)}, enc_hook=str)


def error_facts(error: CoordinatorError) -> dict[str, Any]:
    """Convert an error to the plain values that `ErrorFacts` describes."""
    return {
        "code": error.code,
        "message": for_client(error).message,
        "details": error.details,
        "retryable": error.retryable,
    }
