"""Check every request, route it, and turn errors into answers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import unquote_to_bytes

import msgspec
from starlette.requests import ClientDisconnect
from starlette.responses import PlainTextResponse, Response
from starlette.routing import compile_path

from coordinator.api.login.origin_check import host_name, is_address, is_same_origin
from coordinator.compat.consul_agent.errors import Refusal, refusal_of, unsupported
from coordinator.compat.consul_agent.http.queries import Query
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from starlette.types import Receive, Scope, Send

    from coordinator.compat.consul_agent.http.queries import Endpoint

_MISSING_APIS: Final = {
    "session": "sessions",
    "txn": "transactions",
    "acl": "ACLs",
    "connect": "Connect",
    "agent/connect": "Connect",
    "health/connect": "Connect",
    "catalog/connect": "Connect",
    "query": "prepared queries",
    "event": "events",
}
_MISSING_PARAMETERS: Final = {
    "filter": "filters",
    "token": "ACLs",
    "acquire": "sessions",
    "release": "sessions",
}
_UNSET_WHEN_EMPTY: Final = ("filter", "token", "node-meta", "ns", "partition", "peer", "dc")
"""Parameters that clients send without a value when they do not use them."""
_ALWAYS_ACCEPTED: Final = ("pretty", "wait", "near")
"""Parameters that never change which data is returned, and that Go clients send by default."""


class Application:
    """The ASGI application of the agent."""

    def __init__(self, endpoints: Iterable[Endpoint], datacenter: str) -> None:
        self._routes = [(compile_path(f"/v1/{e.path}")[0], e) for e in endpoints]
        self._defaults = {"dc": datacenter, "ns": "default", "partition": "default"}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        query = Query(scope, receive)
        try:
            _check_caller(query)
            endpoint = self._find(query)
            self._check_parameters(query, endpoint)
            response = await endpoint.handler(query)
            if query.has("pretty"):
                _indent(response)
        except ClientDisconnect:
            return
        except (Refusal, CoordinatorError) as error:
            refusal = error if isinstance(error, Refusal) else refusal_of(error)
            response = PlainTextResponse(str(refusal), refusal.status)
        await response(scope, receive, send)

    def _find(self, query: Query) -> Endpoint:
        path, methods = query.scope["path"], []
        # Decoding replaces invalid bytes, so different keys would otherwise become the same one.
        if "\ufffd" in path and path.encode() != unquote_to_bytes(query.scope["raw_path"]):
            raise Refusal("the path is not valid UTF-8")
        for pattern, endpoint in self._routes:
            if match := pattern.fullmatch(path):
                if endpoint.method == query.method:
                    query.scope["path_params"] = match.groupdict()
                    return endpoint
                methods.append(endpoint.method)
        if methods:
            raise Refusal(f"this path accepts only {' or '.join(methods)}", 405)
        for prefix, feature in _MISSING_APIS.items():
            if f"{path}/".startswith(f"/v1/{prefix}/"):
                raise unsupported(feature, 501)
        raise unsupported(f"the path {path[:200]!r}", 501)

    def _check_parameters(self, query: Query, endpoint: Endpoint) -> None:
        for name, value in query.query_params.multi_items():
            if name in endpoint.parameters or name in _ALWAYS_ACCEPTED:
                continue
            if (not value and name in _UNSET_WHEN_EMPTY) or value == self._defaults.get(name):
                continue
            if name == "dc":
                raise unsupported(f"datacenters other than {self._defaults['dc']!r}")
            raise unsupported(
                _MISSING_PARAMETERS.get(name, f"the parameter {name[:50]!r} on this path")
            )


def _check_caller(query: Query) -> None:
    """Keep web pages out, since every caller acts with the agent's credential."""
    headers = query.headers
    hosts = headers.getlist("host")
    if len(hosts) != 1:
        raise Refusal("host: exactly one Host header is required")
    name = host_name(hosts[0].strip())
    if name != "localhost" and not is_address(name):  # DNS rebinding needs a name.
        raise Refusal("host: the Host header must be localhost or an IP address", 403)
    for origin in headers.getlist("origin"):
        if not is_same_origin(origin, hosts[0], is_tls=False):
            raise Refusal(f"origin: a page from {origin[:200]!r} may not use the agent", 403)
    if headers.get("x-consul-token") or headers.get("authorization"):
        raise unsupported("ACLs: remove the token from the request")
    for header in ("x-consul-namespace", "x-consul-partition"):
        if headers.get(header, "") not in ("", "default"):
            raise unsupported(f"the header {header}")


def _indent(response: Response) -> None:
    if response.body and response.headers.get("content-type") == "application/json":
        response.body = msgspec.json.format(bytes(response.body), indent=4) + b"\n"
        response.headers["content-length"] = str(len(response.body))
