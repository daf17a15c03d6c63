"""Run an HTTP, TCP or gRPC check once.

gRPC checks use the members' probe. HTTP checks can't: Consul's have a method and a body, follow
redirects, and treat the status 429 as a warning.
"""

from __future__ import annotations

import base64
from functools import cache
from http.client import responses
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, unquote, urljoin, urlsplit

from coordinator.compat.consul_agent.definitions import split_target
from coordinator.net.lookups import dial_timeout
from coordinator.net.probing import Output, connected, read_output, read_status, tls_context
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
    import asyncio

    from coordinator.compat.consul_agent.definitions import CheckDefinition
    from coordinator.domains.services.dialing import Dialer

REDIRECTS_MAX: Final = 10
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_URL_CHARACTERS: Final = "%/:?=&@!$'()*+,;"

_tls_context = cache(tls_context)


async def probe(check: CheckDefinition) -> tuple[str, str]:
    """Run a check; return its status and its output."""
    title = f"{check.kind.upper()} {_without_password(check.target)}"
    try:
        async with dial_timeout(check.timeout) as limit:
            if check.kind == HTTP:
                status, text = await _probe_http(check, limit)
            else:
                status, text = await {TCP: _probe_tcp, GRPC: _probe_grpc}[check.kind](check)
    except TimeoutError:
        status, text = CRITICAL, f"no answer within {check.timeout:g} s"
    except Exception as error:  # Whatever a target provokes, the check has to go on.
        status, text = CRITICAL, str(error) or type(error).__name__
    return status, f"{title}: {text}"


def _without_password(target: str) -> str:
    credentials, at, _ = urlsplit(target).netloc.rpartition("@")
    return target.replace(credentials + at, "", 1)


async def _probe_tcp(check: CheckDefinition) -> tuple[str, str]:
    async with connected(*split_target(TCP, check.target)):
        return PASSING, "connected"


@cache
def _dialer() -> Dialer:
    # The import is late, because the dialer loads much of the server and few agents need it.
    from coordinator.domains.services.dialing import Dialer
    from coordinator.domains.services.networks import networks_of

    return Dialer(networks_of(("0.0.0.0/0", "::/0")))


async def _probe_grpc(check: CheckDefinition) -> tuple[str, str]:
    host, port = split_target(GRPC, check.target)
    wanted = Probe(GRPC, check.target.partition("/")[2])
    failure = await _dialer().ask(Instance("", "", "", 0, host, port, probe=wanted))
    return (CRITICAL, failure) if failure else (PASSING, "serving")


async def _probe_http(check: CheckDefinition, limit: asyncio.Timeout) -> tuple[str, str]:
    url, method, body = check.target, check.method, check.body.encode()
    for _ in range(REDIRECTS_MAX + 1):
        code, output = await _fetch(check, url, method, body, limit)
        location = output.headers.get("location")
        if not (check.follows_redirects and code in _REDIRECTS and location):
            status = PASSING if 200 <= code < 300 else WARNING if code == 429 else CRITICAL
            text = output.body.decode(errors="replace")
            return status, f"{code} {responses.get(code, '')} {text}".strip()
        url = urljoin(url, location)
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
    if parts.hostname == urlsplit(check.target).hostname:  # Keep secrets on their host.
        headers |= {name.lower(): values for name, values in check.headers.items()}
    headers["connection"] = ["close"]
    if length or method not in ("GET", "HEAD"):
        headers["content-length"] = [str(length)]
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    lines = [f"{name}: {value}" for name, values in headers.items() for value in values]
    return "\r\n".join(
        (f"{method} {quote(path, _URL_CHARACTERS)} HTTP/1.1", *lines, "\r\n")
    ).encode()


async def _fetch(
    check: CheckDefinition, url: str, method: str, body: bytes, limit: asyncio.Timeout
) -> tuple[int, Output]:
    tls = _tls_context(check.verifies_tls) if urlsplit(url).scheme == "https" else None
    async with connected(*split_target(HTTP, url), tls, check.tls_server_name) as (reader, writer):
        writer.write(_request_head(check, url, method, len(body)) + body)
        status = await read_status(reader)
        deadline = limit.when()
        limit.reschedule(None)  # Output that is still incomplete at the deadline is no failure.
        output = await read_output(reader, status, deadline, has_body=method != "HEAD")
        limit.reschedule(deadline)
        return status, output
