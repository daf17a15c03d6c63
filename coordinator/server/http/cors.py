"""The headers that let pages of the named ``--allowed-origins`` use the HTTP API.

The connection adds them, not a middleware, because cached lists and early refusals bypass the
application. Credentials are never allowed, so a page cannot use the dashboard's cookie.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from fastapi import Response

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.api.login.origin_check import OriginCheck

Header = tuple[bytes, bytes]

_VARY: Final = (b"vary", b"Origin")
PREFLIGHT: Final = Response(
    status_code=204,
    headers={
        "access-control-allow-methods": "GET, HEAD, POST, PUT, PATCH, DELETE",
        # The wildcard does not include Authorization.
        "access-control-allow-headers": "authorization, content-type, last-event-id, *",
        "access-control-max-age": "600",
    },
)


def cors_headers(origin_check: OriginCheck, headers: Sequence[Header]) -> list[Header]:
    """Return the headers for the response to a request with these."""
    if not origin_check.shares_with:
        return []
    origin = dict(headers).get(b"origin", b"")
    if origin.decode("latin-1") not in origin_check.shares_with:
        return [_VARY]
    return [
        _VARY,
        (b"access-control-allow-origin", origin),
        (b"access-control-expose-headers", b"*"),
    ]


def is_preflight(origin_check: OriginCheck, headers: Sequence[Header]) -> bool:
    """Return whether an OPTIONS request is the preflight of an allowed origin."""
    values = dict(headers)
    origin = values.get(b"origin", b"").decode("latin-1")
    return b"access-control-request-method" in values and origin in origin_check.shares_with
