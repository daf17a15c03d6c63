"""Extract the credential of an HTTP request: a header, a cookie or a client certificate.

A login with ``"cookie": true`` sets an ``HttpOnly``, ``SameSite=Strict`` cookie, which is also
``Secure`` under TLS, and ``POST /v1/auth/renew`` replaces it. To prevent cross-site request
forgery, HTTP writes and WebSockets that use the cookie need an ``Origin`` that matches the member's
address, an advertised URL or ``--allowed-origins``. HTTP writes also need
``X-Coordinator-CSRF: 1``.

If a proxy has its own password, a browser sends it with every request, and most proxies pass it on.
So the cookie takes precedence over Basic authentication, which only the v2 API accepts.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import PermissionDenied, Unauthenticated
from coordinator_sdk.protocol.auth import USER_EMPTY

if TYPE_CHECKING:
    import asyncio
    import ssl

    from starlette.requests import Request
    from starlette.types import Scope

    from coordinator.api.limits.connection_slots import ConnectionSlot
    from coordinator.api.login.authentication import Authenticator
    from coordinator.api.login.caller import Caller
    from coordinator.api.login.origin_check import OriginCheck

COOKIE: Final = "coordinator_session"
CHALLENGE: Final = ("www-authenticate", 'Bearer realm="coordinator"')
"""HTTP requires this header on every 401 response, and Java's client fails without it."""
CSRF_HEADER: Final = "x-coordinator-csrf"
SAFE_METHODS: Final = ("GET", "HEAD", "OPTIONS")

Headers = Sequence[tuple[bytes, bytes]]


def request_credential(scope: Scope, origin_check: OriginCheck) -> str:
    """Return the credential of an ASGI request, as `credential_of` does."""
    return credential_of(
        scope["headers"], scope["method"], origin_check, is_tls=tls_of(scope) is not None
    )


def credential_of(headers: Headers, method: str, origin_check: OriginCheck, *, is_tls: bool) -> str:
    """Return the credential in a request's headers: a token, an API key or the dashboard's cookie.

    Args:
        headers: The headers, with lowercase names.
        method: The HTTP method, or ``WEBSOCKET`` for an upgrade. For unsafe methods a cookie alone
            is not enough, because browsers also send it on behalf of other pages.
        origin_check: Recognizes the member's own origins.
        is_tls: Whether the request came over TLS.

    Raises:
        Unauthenticated: There are several ``Authorization`` headers.
        PermissionDenied: It is a cookie, and a page of another origin may have sent the request.
    """
    header = authorization_of(headers)
    if header and not is_basic(header):
        return header
    cookie = _cookie(headers)
    if not cookie:
        return header
    if method not in SAFE_METHODS:
        _check_csrf(headers, method, origin_check, is_tls=is_tls)
    return cookie


def authorization_of(headers: Headers) -> str:
    """Return the ``Authorization`` header; empty if there is none.

    Raises:
        Unauthenticated: There are several.
    """
    values = [value for name, value in headers if name == b"authorization"]
    if len(values) > 1:
        raise Unauthenticated("authorization: only one Authorization header is allowed")
    return values[0].decode("latin-1") if values else ""


def is_basic(credential: str) -> bool:
    """Return whether an ``Authorization`` header has a user name and a password."""
    return credential[:6].lower() == "basic "


def _cookie(headers: Headers) -> str:
    wanted = f"{COOKIE}="
    for name, value in headers:
        if name == b"cookie":
            for part in value.decode("latin-1").split(";"):
                if part.strip().startswith(wanted):
                    return part.strip().removeprefix(wanted)
    return ""


def cookie_header(request: Request, token: str, ttl_s: int) -> str:
    """Build the ``Set-Cookie`` value that gives the dashboard a token which scripts can't read.

    Args:
        request: The request that is answered.
        token: The token; empty to delete the cookie.
        ttl_s: For how long the browser keeps it; 0 to delete it.
    """
    # Behind a proxy that terminates TLS, only the Origin header shows the browser's scheme.
    is_tls = "https" in (request.scope["scheme"], request.headers.get("origin", "")[:5])
    secure = "; Secure" if is_tls else ""
    return f"{COOKIE}={token}; Path=/; Max-Age={ttl_s}; HttpOnly; SameSite=Strict{secure}"


def _check_csrf(headers: Headers, method: str, origin_check: OriginCheck, *, is_tls: bool) -> None:
    values = {name: value.decode("latin-1") for name, value in headers}
    if not origin_check.is_own(values.get(b"origin", ""), values.get(b"host", ""), is_tls=is_tls):
        raise PermissionDenied(
            "origin: a request with a cookie must come from a page served by this member",
            field="origin",
        )
    if method != "WEBSOCKET" and values.get(CSRF_HEADER.encode()) != "1":
        raise PermissionDenied(
            f"{CSRF_HEADER}: must be set to 1 when a request authenticates with a cookie",
            field=CSRF_HEADER,
        )


def origin_of(scope: Scope) -> str:
    """Return the ``host:port`` of a request's client."""
    client = scope.get("client")
    return f"{client[0]}:{client[1]}" if client else ""


def tls_of(scope: Scope) -> ssl.SSLObject | None:
    """Return the TLS connection of a request; None for plain HTTP."""
    tls: ssl.SSLObject | None = scope.get("state", {}).get("tls")
    return tls


def transport_of(scope: Scope) -> asyncio.Transport | None:
    """Return the transport of a request; None if another server runs the application."""
    slot: ConnectionSlot | None = scope.get("state", {}).get("slot")
    return None if slot is None else slot.transport


def count_connection(scope: Scope, caller: Caller) -> None:
    """Count a request's connection against the quota of its caller.

    Raises:
        Exhausted: The user has too many connections, or the slot is reserved for root.
    """
    slot: ConnectionSlot | None = scope.get("state", {}).get("slot")
    if slot is not None:
        slot.take(caller)


async def caller_of(request: Request) -> Caller:
    """Identify the caller of a request.

    Raises:
        Unauthenticated: The credential is invalid.
        PermissionDenied: The request has a cookie and may come from a foreign page.
        Exhausted: The user has too many connections, or the slot is reserved for root.
    """
    scope = request.scope
    identified: Caller | None = scope.setdefault("state", {}).get("caller")
    if identified is not None:
        return identified
    serving = request.app.state.serving
    authenticator: Authenticator = serving.authenticator
    credential = request_credential(scope, serving.origin_check)
    caller = await authenticator.identify_linearizable(credential, origin_of(scope), tls_of(scope))
    count_connection(scope, caller)
    return caller


async def require_user(request: Request) -> None:
    """Refuse a request without a valid credential, before anything else of it is read.

    Raises:
        Unauthenticated: The credential is missing or invalid.
        PermissionDenied: The request has a cookie and may come from a foreign page.
    """
    caller = await caller_of(request)
    if not caller.actor:
        raise Unauthenticated(USER_EMPTY)
    request.scope["state"]["caller"] = caller
