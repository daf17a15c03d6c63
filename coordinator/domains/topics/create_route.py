"""Serves ``PUT /topics/{topic}``, where an omitted limit keeps its value."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from coordinator.api.http.params import omitted_limits
from coordinator.api.http.routes import answer_json, call
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.topics import TopicCreate, TopicGet

if TYPE_CHECKING:
    from fastapi import Request, Response


async def serve_create(request: Request, body: TopicCreate) -> Response:
    """Create a topic, or change the limits that the JSON body names."""
    if body.retention is not None:
        omitted = omitted_limits((await request.json())["retention"])
        if request.app.state.node.machine.format >= 6:
            body.keep = [*body.keep, *omitted]
        elif omitted:  # Older members do not know `keep`.
            with contextlib.suppress(NotFound):
                _, topic = await call(request, TopicGet(body.namespace, body.topic))
                for name in omitted:
                    setattr(body.retention, name, getattr(topic.retention, name))
    revision, result = await call(request, body)
    return answer_json(request, result, revision)
