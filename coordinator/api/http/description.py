"""Describe the HTTP API as OpenAPI, for ``/openapi.json`` and the page at ``/docs``."""

from __future__ import annotations

import asyncio
import inspect
import re
from typing import TYPE_CHECKING, Any, Final

from fastapi.openapi.utils import get_openapi
from starlette.responses import JSONResponse, Response

from coordinator import __version__
from coordinator.api.checks import INT64_MAX
from coordinator.api.http.errors import JSON_TYPE
from coordinator.api.http.examples import complete_example
from coordinator.api.http.lazy_routes import lazy_endpoints
from coordinator.api.http.routes import OPEN_ROUTES, answer_schemas

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Sequence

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
    "authentication is on.",
}

_PARAMETER: Final = re.compile(r"{(\w+)}")


class Description:
    """Serves a JSON document, which ``write`` builds on the first request."""

    def __init__(self, write: Callable[[], Coroutine[Any, Any, bytes]]) -> None:
        self._write = write
        self._task: asyncio.Task[bytes] | None = None

    async def answer(self, _request: Request) -> Response:
        """Serve the document, which is built once."""
        if self._task is None:
            self._task = asyncio.create_task(self._write(), name="description")
        return Response(await asyncio.shield(self._task), media_type=JSON_TYPE)


async def write_openapi(routes: Sequence[BaseRoute], turns: Turns) -> bytes:
    """Build the OpenAPI document of a member's routes, without blocking other requests."""
    described = await describe_in_turns(routes, turns)
    # All routes are built, so no request creates models now, and a thread can safely do so.
    return await asyncio.to_thread(_describe, described)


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
    _merge_paths(schema["paths"])
    _correct_types(schema)


def _merge_paths(paths: dict[str, Any]) -> None:
    """Merge the paths that differ only in the names of their parameters, as OpenAPI requires."""
    first_of: dict[str, str] = {}
    for path in list(paths):
        first = first_of.setdefault(_PARAMETER.sub("{}", path), path)
        if first != path:
            names = dict(zip(_PARAMETER.findall(path), _PARAMETER.findall(first), strict=True))
            for method, operation in paths.pop(path).items():
                paths[first][method] = operation
                for parameter in operation["parameters"]:
                    if parameter["in"] == "path":
                        parameter["name"] = names[parameter["name"]]


def _correct_types(part: Any) -> None:
    """Declare the size of integers, and drop the numeric default of an ID, which is text."""
    if isinstance(part, dict):
        if part.get("type") == "integer":
            part["format"] = "int64"
            for bound in ("minimum", "maximum"):  # FastAPI rounds them to floats, which overflow.
                if abs(part.get(bound, 0)) >= INT64_MAX:
                    del part[bound]
        elif part.get("type") == "string" and part.get("default") == 0:
            del part["default"]
        part = list(part.values())
    for child in part if isinstance(part, list) else ():
        _correct_types(child)
