"""HTTP requests to a server that keeps a discovery token, with the SDK's credential variables.

Those variables may be meant for another cluster. So credentials are sent only after the server has
refused an anonymous request, and only over TLS or loopback. Redirects are never followed.
"""

from __future__ import annotations

import base64
import contextlib
import json
import logging
import os
import ssl
from functools import partial
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from coordinator.config import Address, ConfigError
from coordinator.net.lookups import connect_in_order, resolve
from coordinator_sdk.credentials import (
    API_KEY_VARIABLE,
    CA_VARIABLE,
    CERT_VARIABLE,
    KEY_VARIABLE,
    TLS,
    ApiKey,
    Credential,
    Password,
    credential_of,
)
from coordinator_sdk.trust import read_pem

_log = logging.getLogger("coordinator.discovery")

ANSWER_BYTES_MAX: Final = 1 << 20
_JSON: Final = "application/json"
_REFUSED: Final = (401, 403)
POLL_SECONDS: Final = 0.5
"""Pause between two polls for the registered members."""
RETRY_SECONDS: Final = 2.0
"""Pause after no endpoint has answered."""
REQUEST_SECONDS: Final = 5.0


class DiscoveryRefused(ConfigError):
    """The token can't be used by this member; the message says why."""


class DiscoveryClient:
    """Sends requests to one server.

    Args:
        endpoint: The server's URL. An etcd discovery service gets its user and password, if any.
        ca_file: CAs to trust in addition to the system's and those of the environment.
        content_type: The type of the requests' bodies.
    """

    def __init__(self, endpoint: str, ca_file: str = "", content_type: str = _JSON) -> None:
        self._content_type = content_type
        self._url = urlsplit(endpoint)
        self.endpoint = self._url._replace(netloc=self._url.netloc.rpartition("@")[2]).geturl()
        self._ca_file = ca_file
        self._tls = self._context(TLS()) if self._url.scheme == "https" else None
        self._certificate_tls: ssl.SSLContext | None = None
        self._authorization = ""

    async def request(self, method: str, target: str, body: bytes) -> tuple[int, Any]:
        """Return the status and the JSON body of the answer, after logging in if necessary.

        Raises:
            OSError: The connection failed.
            ValueError: The server wants credentials, and none can be sent.
            InvalidRequest: A credential variable is invalid.
        """
        status, answer = await self._send(method, target, body, self._content_type)
        if status not in _REFUSED:
            return status, answer
        self._authorization = ""
        refusal = error_message(answer) or f"status {status}"
        if self._tls is None and not Address("http", self._url.hostname or "", 0).is_loopback:
            raise ValueError(f"{refusal}; credentials are sent only over https or loopback")
        if self._url.username and self._content_type != _JSON:
            pair = unquote(f"{self._url.username}:{self._url.password or ''}")
            self._authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
            status, answer = await self._send(method, target, body, self._content_type)
            if status not in _REFUSED:
                return status, answer
            self._authorization, refusal = "", "the user and password of the URL were refused"
        credential = self._credential(refusal)
        bearer: object
        if isinstance(credential, Password):
            login = json.dumps({"user": credential.user, "password": credential.password})
            status, answer = await self._send("POST", "/v1/auth/login", login.encode(), _JSON)
            if status != 200 or not isinstance(answer, dict):
                raise ValueError(f"the login failed: {error_message(answer) or status}")
            bearer = answer.get("token")
        elif isinstance(credential, ApiKey):
            bearer = credential.key
        else:
            bearer = credential.token() if callable(credential.token) else credential.token
        if not isinstance(bearer, str) or not bearer.strip().isprintable():
            raise ValueError("the API key or token must be a single line of text")
        self._authorization = f"Bearer {bearer.strip()}"
        return await self._send(method, target, body, self._content_type)

    def _credential(self, refusal: str) -> Credential:
        """Return the credential of the environment."""
        credential = credential_of(os.environ)
        if credential is None:
            needed = "discovery:join" if self._content_type == _JSON else "access to the token"
            raise ValueError(f"{refusal}; set {API_KEY_VARIABLE} to a key with {needed}")
        return credential

    async def _send(
        self, method: str, target: str, body: bytes, content_type: str
    ) -> tuple[int, Any]:
        """Send a request; if it is refused, send it again with the client certificate, if any."""
        request = partial(_request, self.endpoint, method, target, body, content_type=content_type)
        if self._tls is None or not (certificate := os.environ.get(CERT_VARIABLE)):
            return await request(self._tls, self._authorization)
        # A server that requires a certificate refuses by an alert, or by closing the connection.
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            if self._certificate_tls is None:
                status, answer = await request(self._tls, self._authorization)
                if status not in _REFUSED:
                    return status, answer
        key = os.environ.get(KEY_VARIABLE) or None
        tls = self._certificate_tls or self._context(TLS(cert=certificate, key=key))
        response = await request(tls, self._authorization)
        self._certificate_tls = tls
        return response

    def _context(self, settings: TLS) -> ssl.SSLContext:
        context = settings.context()
        for file in filter(None, (self._ca_file, os.environ.get(CA_VARIABLE))):
            try:
                read_pem(file)
                context.load_verify_locations(file)
            except OSError as error:
                _log.warning("discovery: the CA file %s is ignored: %s", file, error)
        return context


def error_message(answer: Any) -> str:
    """Return the message of an error response; empty for any other body."""
    error = answer.get("error") if isinstance(answer, dict) else None
    return str(error.get("message", "")) if isinstance(error, dict) else ""


async def _request(
    endpoint: str,
    method: str,
    target: str,
    body: bytes,
    tls: ssl.SSLContext | None,
    authorization: str = "",
    content_type: str = _JSON,
) -> tuple[int, Any]:
    """Make one HTTP request on a new connection; return the status and the JSON body."""
    import httpx

    from coordinator.net.http_client import os_errors

    parts = urlsplit(endpoint)
    assert parts.hostname is not None
    headers = {"Host": parts.netloc, "Content-Type": content_type, "Content-Length": str(len(body))}
    if authorization:
        headers["Authorization"] = authorization
    # httpx would look the name up within the caller's timeout.
    addresses = await resolve(parts.hostname, parts.port or (443 if tls else 80))
    timeout = {"connect": max(REQUEST_SECONDS / len(addresses), 1)}
    extensions = {"sni_hostname": parts.hostname, "timeout": timeout}

    async def exchange(host: str, port: int, **_: object) -> tuple[int, bytes]:
        with os_errors():
            url = httpx.URL(f"{parts.scheme}://{parts.netloc}{target}", host=host, port=port)
            request = httpx.Request(
                method, url, headers=headers, content=body, extensions=extensions
            )
            async with httpx.AsyncHTTPTransport(
                tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            ) as transport:
                response, text = await transport.handle_async_request(request), b""
                async with contextlib.aclosing(response.aiter_raw()) as chunks:  # type: ignore[type-var]
                    async for chunk in chunks:
                        if len(text := text + chunk) > ANSWER_BYTES_MAX:
                            raise ValueError("the response is too long")
        return response.status_code, text

    status, text = await connect_in_order(exchange, addresses, tls, parts.hostname)
    try:
        return status, json.loads(text)
    except (ValueError, RecursionError):
        return status, None
