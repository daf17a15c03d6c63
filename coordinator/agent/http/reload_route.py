"""The route ``agent/reload``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.responses import Response

from coordinator.agent.http.queries import Endpoint, Query

if TYPE_CHECKING:
    from coordinator.agent.reloading import Reloader


def reload_route(reloader: Reloader) -> Endpoint:
    """Return the route that reloads the definition files."""

    async def reload(query: Query) -> Response:
        await reloader.reload()
        return Response()

    return Endpoint("PUT", "agent/reload", reload)
