"""Describe the HTTP API as OpenAPI, for ``/openapi.json`` and the page at ``/docs``."""

from __future__ import annotations

import asyncio
import inspect
from typing import TYPE_CHECKING, Any, Final

from fastapi.openapi.utils import get_openapi
from starlette.responses import JSONResponse, Response

from coordinator import __version__
from coordinator.api.http.errors import JSON_TYPE
from coordinator.api.http.examples import complete_example
from coordinator.api.http.lazy_routes import lazy_endpoints
from coordinator.api.http.routes import OPEN_ROUTES, answer_schemas

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from fastapi.routing import APIRoute
    from starlette.requests import Request
    from starlette.routing import BaseRoute

    from coordinator.node.clients.turns import Turns

INTRODUCTION: Final = """\
Service discovery, locks, leader elections and topics on a replicated key-value store.

Registrations and locks belong to a session, and end with it. To try them here:

1. Open a session with `POST /v1/sessions`. The example's session lasts ten minutes. Copy `session`
   from the response.
2. Register a service with `POST /v1/services/{service}/instances`, or take a lock with
   `POST /v1/locks/{name}/acquire`. Replace the example's `session` with yours.
3. Keep the session alive with `POST /v1/sessions/{session}/keepalive`, or close it with
   `DELETE /v1/sessions/{session}`.

IDs are 16 hexadecimal digits, and revisions and tokens are numbers. Bytes are sent as text, with an
`encoding` field of `utf-8` or `base64`. Every error has the same body, with a stable `code`. The
headers `coordinator-cluster`, `coordinator-member`, `coordinator-term` and `coordinator-revision`
identify the responding member and its state. If that member has no leader,
`coordinator-leaderless-ms` says how stale the response may be. The same operations are available
over the WebSocket at `/v1/ws`.

In a path, write a slash that is part of a name as `%2F`. Unknown query parameters are rejected,
except those that begin with `_`.
"""
FIRST_TAG: Final = "Sessions"
"""Comes before the domains, because most of their operations need a session."""
CORE_TAGS: Final = ("Keys", "Leases", "Cluster", "Maintenance", "Auth", "Health")
"""The other OpenAPI tags that belong to no domain, in display order."""
BEARER: Final = {
    "type": "http",
    "scheme": "bearer",
    "description": "An API key, or the token that `POST /v1/auth/login` returns. Needed once "
    "authentication is on; a browser that has logged in sends its cookie instead. A change that "
    "is authenticated by a cookie also needs the header `X-Coordinator-CSRF: 1`.",
}


class Description:
    """Builds the OpenAPI document on first request, without blocking other requests.

    Args:
        routes: All routes of the member.
        turns: Used to build the routes that no request has needed yet, one per turn.
    """

    def __init__(self, routes: Sequence[BaseRoute], turns: Turns) -> None:
        self._routes = routes
        self._turns = turns
        self._task: asyncio.Task[bytes] | None = None

    async def answer(self, _request: Request) -> Response:
        """Serve the document, which is built once."""
        if self._task is None:
            self._task = asyncio.create_task(self._write(), name="description")
        return Response(await asyncio.shield(self._task), media_type=JSON_TYPE)

    async def _write(self) -> bytes:
        routes = await describe_in_turns(self._routes, self._turns)
        # All routes are built, so no request creates models now, and a thread can safely do so.
        return await asyncio.to_thread(_describe, routes)


async def describe_in_turns(routes: Iterable[BaseRoute], turns: Turns) -> list[APIRoute]:
    """Return the FastAPI routes, yielding to other requests before each one that must be built."""
    described = []
    for endpoint in lazy_endpoints(routes):
        if not endpoint.is_described:
            await turns.next()
        described.append(endpoint.route)
    return described


def _describe(routes: Sequence[BaseRoute]) -> bytes:
    schema = get_openapi(
        title="Coordinator",
        version=__version__,
        description=INTRODUCTION,
        routes=routes,
        separate_input_output_schemas=False,
    )
    _complete(schema)
    return bytes(JSONResponse(schema).body)


def _complete(schema: dict[str, Any]) -> None:
    """Add to the OpenAPI document what FastAPI can't derive from the routes.

    That is the schemas of answers, the examples, the security scheme, and the order of tags.
    """
    components = schema.setdefault("components", {})
    schemas = components.setdefault("schemas", {})
    schemas.update(answer_schemas())
    schemas.pop("HTTPValidationError", None)
    schemas.pop("ValidationError", None)
    components["securitySchemes"] = {"bearer": BEARER}
    tags: dict[str, None] = {}
    for path in schema["paths"].values():
        for operation in path.values():
            operation["responses"].pop("422", None)
            # Before Python 3.13, a docstring keeps its indentation, which Markdown shows as code.
            operation["description"] = inspect.cleandoc(operation.get("description", ""))
            complete_example(operation, schemas)
            tags |= dict.fromkeys(operation["tags"])
            is_open = operation["operationId"] in OPEN_ROUTES or operation["tags"] == ["Health"]
            operation["security"] = [] if is_open else [{"bearer": []}, {}]
    domains = [tag for tag in tags if tag not in (FIRST_TAG, *CORE_TAGS)]
    schema["tags"] = [{"name": tag} for tag in (FIRST_TAG, *domains, *CORE_TAGS)]
