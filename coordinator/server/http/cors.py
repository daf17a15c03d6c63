"""The headers that let pages of other members, and of the ``--allowed-origins``, use the HTTP API.

The connection adds them, not a middleware, because cached lists and early refusals bypass the
application. Only a member's page may use the browser's certificate, as it must after a failover.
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
        # The wildcard includes neither Authorization nor the headers of a credentialed request.
        "access-control-allow-headers": (
            "authorization, content-type, last-event-id, x-coordinator-token, *"
        ),
        "access-control-max-age": "600",
    },
)


def cors_headers(origin_check: OriginCheck, headers: Sequence[Header]) -> list[Header]:
    """Return the headers for the response to a request with these."""
    origin = dict(headers).get(b"origin", b"")
    allowed = [_VARY, (b"access-control-allow-origin", origin)]
    if origin and origin_check.is_member(origin.decode("latin-1")):
        allowed.append((b"access-control-allow-credentials", b"true"))
    elif origin.decode("latin-1") not in origin_check.shares_with:
        return [_VARY] if origin_check.shares_with else []
    # The wildcard does not apply to a credentialed request, such as the dashboard's download.
    return [*allowed, (b"access-control-expose-headers", b"*, content-disposition")]


def is_preflight(origin_check: OriginCheck, headers: Sequence[Header]) -> bool:
    """Return whether an OPTIONS request is the preflight of an allowed origin."""
    values = dict(headers)
    origin = values.get(b"origin", b"").decode("latin-1")
    is_allowed = origin in origin_check.shares_with or origin_check.is_member(origin)
    return b"access-control-request-method" in values and is_allowed
