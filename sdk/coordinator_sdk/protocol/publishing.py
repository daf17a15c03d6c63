"""Delayed and batched publishing."""

from __future__ import annotations

from msgspec import Struct

from .kv import Guard
from .requests import ChangeRequest, RepeatableRequest
from .topics import TopicPublishResult, TopicResult

PUBLISHED_MAX = 250
"""The maximum number of messages in one request."""


class MessageDraft(Struct, array_like=True):
    """A message of `TopicPublishMany`; its fields are those of `TopicPublish`."""

    topic: str
    payload: bytes
    headers: dict[str, str] = {}
    id: str = ""
    expected_sequence: int | None = None
    delay_ms: int = 0
    at_ms: int = 0


class TopicPublishMany(ChangeRequest["TopicPublishManyResult"], tag="topics.publish_many"):
    """Append messages to one or more topics atomically, in order and in one revision."""

    namespace: str
    messages: list[MessageDraft]
    guard: Guard | None = None


class TopicPublishManyResult(Struct, array_like=True):
    """Answer to `TopicPublishMany`: one `TopicPublishResult` for each message."""

    revision: int
    messages: list[TopicPublishResult]


class PlannedMessage(Struct, array_like=True):
    """A message that will be published later.

    Attributes:
        topic: Its topic.
        id: The id by which it can be cancelled.
        at_ms: When it will be published, in Unix milliseconds.
        size: The size of its payload, in bytes.
        payload: The first KiB of the payload, if the caller may read the topic.
    """

    topic: str
    id: str
    at_ms: int
    size: int
    payload: bytes = b""

    @property
    def place(self) -> str:
        """Its position in a list: topic and id."""
        return f"{self.topic} {self.id}"


class PlannedMessageList(RepeatableRequest["PlannedMessageListResult"], tag="topics.planned"):
    """List the delayed messages, sorted by topic and id."""

    namespace: str
    pattern: str = ">"
    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class PlannedMessageListResult(Struct, array_like=True):
    """Answer to `PlannedMessageList`."""

    messages: list[PlannedMessage]
    next: str = ""


class PlannedMessageCancel(ChangeRequest[TopicResult], tag="topics.cancel"):
    """Cancel a delayed message."""

    namespace: str
    topic: str
    id: str
