"""Routes that are built on first use.

FastAPI needs milliseconds to analyse a route, there are nearly two hundred routes, and neither
WebSocket clients nor etcd's clients need any of them.
"""

from __future__ import annotations

from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from fastapi import APIRouter
from fastapi.routing import APIRoute

from coordinator.api.http.targets import TargetRoute, restore_slashes

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator

    from starlette.routing import BaseRoute
    from starlette.types import Receive, Scope, Send


class LazyRouter(APIRouter):
    """A router whose routes are built on first use.

    Methods and paths are registered at once, so that each request finds its route.
    """

    def add_api_route(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        """Add a route as `APIRouter` does; its decorators, such as ``get``, call this."""

        def describe(router: APIRouter) -> None:
            router.add_api_route(path, endpoint, **options)

        self.add_lazily(path, options.get("methods") or ("GET",), describe)

    def add_lazily(
        self, path: str, methods: Collection[str], describe: Callable[[APIRouter], None]
    ) -> None:
        """Add a route whose endpoint function is also created on first use.

        Args:
            path: Its path, relative to this router's prefix.
            methods: Its methods.
            describe: Adds the real route to a temporary router with this one's settings.
        """
        served = LazyEndpoint(partial(self._describe, describe))
        self.routes.append(TargetRoute(self.prefix + path, served, methods=methods))

    def _describe(self, describe: Callable[[APIRouter], None]) -> APIRoute:
        router = APIRouter(prefix=self.prefix, tags=self.tags, route_class=self.route_class)
        describe(router)
        (route,) = router.routes
        assert isinstance(route, APIRoute)
        return route


class LazyEndpoint:
    """The ASGI application of one route; the first request builds the route.

    Args:
        describe: Builds the route.
    """

    def __init__(self, describe: Callable[[], APIRoute]) -> None:
        self._describe = describe

    @cached_property
    def route(self) -> APIRoute:
        """The FastAPI route."""
        return self._describe()

    @property
    def is_described(self) -> bool:
        """Whether the route has been built."""
        return "route" in self.__dict__

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request."""
        restore_slashes(scope)
        await self.route.handle(scope, receive, send)


def lazy_endpoints(routes: Iterable[BaseRoute]) -> Iterator[LazyEndpoint]:
    """Yield the endpoints of the lazy routes among ``routes``."""
    for route in routes:
        endpoint = getattr(route, "endpoint", None)
        if isinstance(endpoint, LazyEndpoint):
            yield endpoint
