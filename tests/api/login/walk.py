"""Every route and operation, each with a valid request, for tests of authentication."""

from __future__ import annotations

import re
from typing import Any

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol import REQUESTS
from tests.support.raw_clients import Raw
from tests.support.users import Guarded

OPEN = {
    ("GET", "/health"),
    ("POST", "/prestop"),
    ("GET", "/livez"),
    ("GET", "/livez/{check}"),
    ("GET", "/readyz"),
    ("GET", "/readyz/{check}"),
    ("GET", "/version"),
    ("GET", "/metrics"),
    ("GET", "/v1/auth/jwks"),
    ("GET", "/v1/auth/whoami"),
    ("POST", "/v1/auth/login"),
    ("POST", "/v1/auth/logout"),
}
"""Routes for everybody. A credential that comes with them and is wrong may be told so."""
OPEN_OPERATIONS = {
    "auth.login",
    "auth.reauthenticate",
    "auth.whoami",
    "hello",
    "ping",
    "stream.cancel",
    "stream.credit",
    "watch.progress",
}
"""Operations of the WebSocket for everybody; the greeting needs a user to be given an id."""
OWN: dict[str, Any] = {
    "auth_init": {"password": "x"},
    "auth_login": {"user": "x", "password": "x"},
    "users_add": {"user": "x", "password": "x"},
    "users_change_password": {"password": "x"},
} | {name: {"key": {"access": "read", "key": "x"}} for name in ("roles_grant", "roles_revoke")}
"""Bodies that are right in themselves, where the documentation alone does not say so."""
QUERIES = {
    "cluster_blame": ["key=x"],
    "quotas_remove": ["prefix=x"],
    "services_owner": ["leader=x"],
}
"""Routes that need one of several optional parameters."""
PARAMETERS = {"token": "0" * 32, "domain": "locks", "check": "running"}
"""Parameters that the documentation does not tell how to fill."""
SAMPLE = {"string": "x", "integer": 1, "number": 1, "boolean": False, "array": [], "object": {}}


class Walk:
    """Every route that is documented, with a request that is right in itself."""

    def __init__(self, described: dict[str, Any]) -> None:
        self._schemas = described["components"]["schemas"]
        self.routes = [
            (method.upper(), path, *self._request(path, operation))
            for path, methods in sorted(described["paths"].items())
            for method, operation in methods.items()
        ]

    def _request(self, path: str, operation: dict[str, Any]) -> tuple[str, Any]:
        query = list(QUERIES.get(operation["operationId"], ()))
        for one in operation.get("parameters", ()):
            value = PARAMETERS.get(one["name"]) or self._value(one["schema"], one["name"])
            if one["in"] == "path":
                path = re.sub(rf"{{{one['name']}(:path)?}}", str(value), path)
            elif one.get("required"):
                query.append(f"{one['name']}={value}")
        content = operation.get("requestBody", {}).get("content", {})
        body: Any = b"x" if content else None
        if "application/json" in content:
            body = OWN.get(operation["operationId"])
            body = body or self._value(content["application/json"]["schema"], "")
        return path + ("?" + "&".join(query) if query else ""), body

    def _value(self, schema: dict[str, Any], name: str) -> Any:
        for known in ("allOf", "anyOf", "oneOf"):
            if known in schema:
                return self._value(schema[known][0], name)
        if "$ref" in schema:
            return self._value(self._schemas[schema["$ref"].rpartition("/")[2]], name)
        if schema.get("examples"):
            return schema["examples"][0]
        if "example" in schema:
            return schema["example"]
        if "enum" in schema:
            return schema["enum"][0]
        if schema.get("pattern", "").startswith("^[0-9a-f]") or name in IDS:
            return "0" * 15 + "1"
        if schema.get("type") == "object":
            needed = schema.get("required", ())
            return {one: self._value(schema["properties"][one], one) for one in needed}
        return schema.get("default", SAMPLE.get(schema.get("type", "string"), "x"))


IDS = {"lease", "session", "member", "key_id", "client"}


async def asked(auth_server: Guarded, route: tuple[Any, ...], token: str) -> tuple[int, str]:
    """Make a request; gives status and message."""
    method, _, target, body = route
    headers = [("authorization", f"Bearer {token}")] if token else []
    async with auth_server.member.raw() as raw:
        return await _response_of(raw, method, target, body, headers)


async def _response_of(
    raw: Raw, method: str, target: str, body: Any, headers: list[tuple[str, str]]
) -> tuple[int, str]:
    answer = await raw.request(method, target, b"" if body is None else body, headers)
    try:
        return answer.status, answer.error["message"]
    except (KeyError, ValueError, TypeError, InvalidRequest):
        return answer.status, ""


def guarded_routes(walk: Walk) -> list[tuple[Any, ...]]:
    """Give the routes that need proof."""
    return [one for one in walk.routes if one[:2] not in OPEN]


OPERATIONS = [kind for kind in REQUESTS if str(kind.__struct_config__.tag) not in OPEN_OPERATIONS]
