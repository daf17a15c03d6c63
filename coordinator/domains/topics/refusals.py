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
        namespace, topic = command.namespace, command.topic
    elif isinstance(command, TopicPublishMany):
        namespace, topic = command.namespace, command.messages[details.get("index", 0)].topic
    else:  # An acknowledgement may publish to any namespace.
        for publish in command.publishes:
            namespace, topic = publish.namespace, publish.topic
            is_in_namespace = details.get("namespace", namespace) == namespace
            if is_in_namespace and details.get("topic", topic) == topic:
                break
        else:
            return None
    return Refused(namespace, topic, details.get("group", ""), isinstance(error, NoSpace))
