"""Notes the publishes that are refused for lack of room, so that they can be reported. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.publishing import TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish

if TYPE_CHECKING:
    from coordinator_sdk.errors import NotApplied
    from coordinator_sdk.protocol.consumers import MessageComplete


class Refused(Struct, frozen=True):
    """A note that a message was refused.

    Attributes:
        group: The consumer group whose backlog takes the room; empty if a quota is simply full.
        is_quota: Whether a quota refused it, and not a limit of its topic.
    """

    namespace: str
    topic: str
    group: str
    is_quota: bool


def note_of(
    command: TopicPublish | TopicPublishMany | MessageComplete, error: NotApplied
) -> Refused | None:
    """Return the note about a refused command; None if no message of it lacked room."""
    details = error.details
    if not isinstance(error, (NoSpace, TopicFull)) or "prefix" in details:
        return None
    if isinstance(command, TopicPublish):
        topic = command.topic
    elif isinstance(command, TopicPublishMany):
        topic = command.messages[details.get("index", 0)].topic
    elif command.publishes:
        topic = details.get("topic", command.publishes[0].topic)
    else:
        return None
    return Refused(command.namespace, topic, details.get("group", ""), isinstance(error, NoSpace))
