"""Run an HTTP, TCP or gRPC check once.

gRPC checks use the members' probe. HTTP checks can't: Consul's have a method and a body, follow
redirects, and treat the status 429 as a warning.
"""

from __future__ import annotations

import asyncio
import base64
import ssl
from contextlib import asynccontextmanager
from functools import cache
from http.client import responses
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, unquote, urljoin, urlsplit

import httptools

from coordinator.agent.definitions import split_target
from coordinator_sdk.protocol.services import (
    CRITICAL,
    GRPC,
    HTTP,
    PASSING,
    TCP,
    WARNING,
    Instance,
    Probe,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.agent.definitions import CheckDefinition
    from coordinator.domains.services.dialing import Dialer

READ_BYTES: Final = 65_536
"""Reading a response stops after this many bytes."""
REDIRECTS_MAX: Final = 10
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_URL_CHARACTERS: Final = "%/:?=&@!$'()*+,;"


async def probe(check: CheckDefinition) -> tuple[str, str]:
    """Run a check; return its status and its output."""
    title = f"{check.kind.upper()} {_without_password(check.target)}"
    try:
        async with asyncio.timeout(check.timeout):
            run = {HTTP: _probe_http, TCP: _probe_tcp, GRPC: _probe_grpc}[check.kind]
            status, text = await run(check)
    except TimeoutError:
        status, text = CRITICAL, f"no answer within {check.timeout:g} s"
    except Exception as error:  # Whatever a target provokes, the check has to go on.
        status, text = CRITICAL, str(error) or type(error).__name__
    return status, f"{title}: {text}"


def _without_password(target: str) -> str:
    credentials, at, _ = urlsplit(target).netloc.rpartition("@")
    return target.replace(credentials + at, "", 1)


@cache
def _tls_context(verifies: bool) -> ssl.SSLContext:
    context = ssl.create_default_context()
    if not verifies:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


@asynccontextmanager
async def _connected(
    host: str, port: int, tls: ssl.SSLContext | None = None, name: str = ""
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    server_name = (name or host) if tls else None
    reader, writer = await asyncio.open_connection(host, port, ssl=tls, server_hostname=server_name)
    try:
        if writer.get_extra_info("sockname") == writer.get_extra_info("peername"):
            # Dialling a closed local port can connect the socket to itself.
            raise ConnectionRefusedError("Connection refused")
        yield reader, writer
    finally:
        writer.transport.abort()


async def _probe_tcp(check: CheckDefinition) -> tuple[str, str]:
    async with _connected(*split_target(TCP, check.target)):
        return PASSING, "connected"


@cache
def _dialer() -> Dialer:
    # Imported late, because it loads much of the server, and most agents have no gRPC check.
    from coordinator.domains.services.dialing import Dialer
    from coordinator.domains.services.networks import networks_of

    return Dialer(networks_of(("0.0.0.0/0", "::/0")))


async def _probe_grpc(check: CheckDefinition) -> tuple[str, str]:
    host, port = split_target(GRPC, check.target)
    wanted = Probe(GRPC, check.target.partition("/")[2])
    failure = await _dialer().ask(Instance("", "", "", 0, host, port, probe=wanted))
    return (CRITICAL, failure) if failure else (PASSING, "serving")


class _Response:
    """Collects the parts of an HTTP response that `httptools` parses."""

    def __init__(self) -> None:
        self.parser = httptools.HttpResponseParser(self)
        self.status = 0
        self.location = ""
        self.body = b""
        self.is_complete = False

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"location":
            self.location = value.decode(errors="replace")

    def on_headers_complete(self) -> None:
        self.status = self.parser.get_status_code()

    def on_body(self, part: bytes) -> None:
        self.body += part

    def on_message_complete(self) -> None:
        self.is_complete = self.status >= 200  # A 1xx response is not the final one.


async def _probe_http(check: CheckDefinition) -> tuple[str, str]:
    url, method, body = check.target, check.method, check.body.encode()
    for _ in range(REDIRECTS_MAX + 1):
        response = await _fetch(check, url, method, body)
        code = response.status
        if not (check.follows_redirects and code in _REDIRECTS and response.location):
            status = PASSING if 200 <= code < 300 else WARNING if code == 429 else CRITICAL
            text = response.body.decode(errors="replace")
            return status, f"{code} {responses.get(code, '')} {text}".strip()
        url = urljoin(url, response.location)
        if code < 307 and method != "HEAD":
            method, body = "GET", b""
    return CRITICAL, f"more than {REDIRECTS_MAX} redirects"


def _request_head(check: CheckDefinition, url: str, method: str, length: int) -> bytes:
    parts = urlsplit(url)
    headers = {"host": [parts.netloc.rpartition("@")[2]], "user-agent": ["coordinator-agent"]}
    headers["accept"] = ["*/*"]
    if parts.username is not None:
        pair = unquote(f"{parts.username}:{parts.password or ''}").encode()
        headers["authorization"] = [f"Basic {base64.b64encode(pair).decode()}"]
    if parts.hostname == urlsplit(check.target).hostname:  # They may hold secrets of that host.
        headers |= {name.lower(): values for name, values in check.headers.items()}
    headers["connection"] = ["close"]
    if length or method not in ("GET", "HEAD"):
        headers["content-length"] = [str(length)]
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    lines = [f"{name}: {value}" for name, values in headers.items() for value in values]
    return "\r\n".join(
        (f"{method} {quote(path, _URL_CHARACTERS)} HTTP/1.1", *lines, "\r\n")
    ).encode()


async def _fetch(check: CheckDefinition, url: str, method: str, body: bytes) -> _Response:
    tls = _tls_context(check.verifies_tls) if urlsplit(url).scheme == "https" else None
    response, read = _Response(), 0
    async with _connected(*split_target(HTTP, url), tls, check.tls_server_name) as (reader, writer):
        writer.write(_request_head(check, url, method, len(body)) + body)
        while not response.is_complete and read < READ_BYTES:
            data = await reader.read(READ_BYTES - read)
            if not data:
                break
            read += len(data)
            response.parser.feed_data(data)
            if method == "HEAD" and response.status >= 200:
                break
    if not response.status:
        raise ConnectionError("the connection ended without an answer")
    return response
