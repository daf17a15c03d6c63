"""Find the route of a request without trying all routes in turn."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from fastapi import APIRouter

if TYPE_CHECKING:
    from starlette.routing import BaseRoute
    from starlette.types import Receive, Scope, Send


def section_of(path: str) -> tuple[str, ...]:
    """Return the first two segments of a path, such as ``v1`` and ``locks``."""
    return tuple(path.split("/", 3)[1:3])


class RouteIndex:
    """Passes a request to a router that has only the routes with its method and section.

    The whole router gets the requests that match none of those, and so reports all errors.
    """

    def __init__(self, whole: APIRouter) -> None:
        self._whole = whole.app
        groups: defaultdict[tuple[str, tuple[str, ...]], list[BaseRoute]] = defaultdict(list)
        for route in whole.routes:
            for method in getattr(route, "methods", ()):
                groups[method, section_of(getattr(route, "path", ""))].append(route)
        self._routers = {
            key: APIRouter(routes=routes, redirect_slashes=False, default=self._whole)
            for key, routes in groups.items()
        }

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request."""
        key = scope.get("method", ""), section_of(scope.get("path", ""))
        await self._routers.get(key, self._whole)(scope, receive, send)
