"""Serves ``topics.create`` in JSON with named fields, where an omitted limit keeps its value."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.field_rules import check_choice, invalid
from coordinator.api.http.params import mark_unset_limits
from coordinator.api.http.routes import answer_json, call
from coordinator.api.reading import NowView, fresh
from coordinator.domains.topics.model import read_topic
from coordinator.domains.topics.patterns import check_topic
from coordinator.domains.topics.retention import AGE_TICK_MIN_MS
from coordinator.wire import features
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from coordinator_sdk.protocol.topics import Retention

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from fastapi import Request, Response

    from coordinator.api.connection import Connection
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.topics import TopicCreate


def check_create(request: TopicCreate) -> None:
    """Check the name and the limits."""
    check_topic(request)
    for name in request.keep:
        check_choice("keep", name, Retention.__struct_fields__)
    retention = request.retention
    for name in request.reset:
        check_choice("reset", name, Retention.__struct_fields__)
        if retention is None or name in request.keep:
            raise invalid("reset", "must name only limits that retention sets")
    if retention is not None and 0 < retention.max_age_ms < AGE_TICK_MIN_MS:
        raise invalid(
            "retention.max_age_ms", f"must be at least {AGE_TICK_MIN_MS} ms, or 0 for no limit"
        )


async def serve_create(request: Request, body: TopicCreate) -> Response:
    """Create a topic, or change the limits that the JSON body names."""
    node = request.app.state.node
    if body.retention is not None:
        mark_unset_limits(body, (await request.json())["retention"])
    if body.keep and node.machine.format < features.KEPT_LIMITS:
        check_create(body)
        await _replace_keep(node, body)
    revision, result = await call(request, body)
    return answer_json(request, result, revision)


def fill_in_kept_limits(connection: Connection, body: TopicCreate) -> Awaitable[None] | None:
    """Do without ``keep`` for a named WebSocket, while some members do not know it.

    The Python SDK does that itself, so that its retries are always the same command.
    """
    node = connection.node
    is_named = connection.codec.name == SUBPROTOCOL_NAMED
    if body.keep and is_named and node.machine.format < features.KEPT_LIMITS:
        return _replace_keep(node, body)
    return None


async def _replace_keep(node: Node, body: TopicCreate) -> None:
    """Put the current values of the limits in ``keep`` into the retention."""
    await fresh(node)
    topic = read_topic(NowView(node.keyspace), body.namespace, body.topic)
    if body.retention is not None and topic is not None and not topic.is_deleted:
        for name in body.keep:
            setattr(body.retention, name, getattr(topic.retention, name))
    body.keep = []
