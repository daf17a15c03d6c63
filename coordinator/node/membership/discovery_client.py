"""HTTP requests to a server that keeps a discovery token, with the SDK's credential variables.

Those variables may be meant for another cluster. So credentials are sent only after the server has
refused an anonymous request, and only over TLS or loopback. Redirects are never followed.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import http.client
import json
import logging
import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote, urlsplit

from coordinator.config import Address, ConfigError
from coordinator.net.lookups import resolve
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
from coordinator_sdk.reaching import connect, first_of
from coordinator_sdk.trust import readable_pem

if TYPE_CHECKING:
    from urllib.parse import SplitResult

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
        # The error of http.client for an invalid header would put the secret into the log.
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
        with contextlib.suppress(ssl.SSLError, ConnectionResetError, BrokenPipeError):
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
                with readable_pem(file) as ca:
                    context.load_verify_locations(ca)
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
    parts = urlsplit(endpoint)
    is_secure = parts.scheme == "https"
    assert parts.hostname is not None
    targets = await resolve(parts.hostname, parts.port or (443 if is_secure else 80))
    attempts = [partial(connect, *target) for target in targets]
    with await first_of(attempts, socket.socket.close) as connected:
        # The thread gets a descriptor of its own, so that none is closed while it is in use.
        duplicate = connected.dup()
        executor = ThreadPoolExecutor(1, "discovery")
        exchange = executor.submit(
            _exchange, duplicate, parts, method, target, body, tls, authorization, content_type
        )
        exchange.add_done_callback(lambda _: duplicate.close())
        executor.shutdown(wait=False)
        try:
            status, text = await asyncio.wrap_future(exchange)
        finally:
            # A thread cannot be cancelled, but this ends its wait after a timeout or a signal.
            with contextlib.suppress(OSError):
                connected.shutdown(socket.SHUT_RDWR)
    if len(text) > ANSWER_BYTES_MAX:
        raise ValueError("the response is too long")
    try:
        return status, json.loads(text)
    except (ValueError, RecursionError):
        return status, None


def _exchange(
    connected: socket.socket,
    url: SplitResult,
    method: str,
    target: str,
    body: bytes,
    tls: ssl.SSLContext | None,
    authorization: str,
    content_type: str,
) -> tuple[int, bytes]:
    """Send a request on a connected socket, and return the status and the body. Blocks."""
    host = url.netloc.rpartition("@")[2]
    headers = {"Host": host, "Connection": "close", "Content-Type": content_type}
    if authorization:
        headers["Authorization"] = authorization
    connected.setblocking(True)
    if url.scheme == "https" and tls is not None:
        connected = tls.wrap_socket(connected, server_hostname=url.hostname)
    with connected:
        connection = http.client.HTTPConnection(host)
        connection.sock = connected
        connection.request(method, target, body, headers)
        with connection.getresponse() as response:
            return response.status, response.read(ANSWER_BYTES_MAX + 1)
