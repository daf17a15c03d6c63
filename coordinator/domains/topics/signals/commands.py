"""The permissions of signals and requests: the same as for publishing and subscribing."""

from __future__ import annotations

from typing import Any

from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.state.permissions.rules import Rule, allowed
from coordinator_sdk.protocol.signals import (
    SignalSend,
    TopicDrain,
    TopicListen,
    TopicReply,
    TopicRequest,
    TopicServe,
)

QUERIES: dict[type[Any], Rule] = {
    SignalSend: allowed("topic:publish", on="topic"),
    TopicListen: allowed("topic:subscribe", "topic:read", on="pattern", prefix_of=pattern_prefix),
    TopicRequest: allowed("topic:publish", on="topic"),
    TopicServe: allowed("topic:subscribe", on="pattern", prefix_of=pattern_prefix),
    TopicDrain: allowed("topic:subscribe", on="pattern", prefix_of=pattern_prefix),
    TopicReply: allowed("topic:subscribe", on="topic"),
}
