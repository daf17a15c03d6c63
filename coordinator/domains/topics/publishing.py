"""The checks of a message, however it is published."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from coordinator.api.checks import NAME_BYTES_MAX, check_name, check_part, check_struct
from coordinator.api.field_rules import invalid
from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import check_topic_name
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX, MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish

HEADERS_MAX: Final = 64
HEADER_BYTES_MAX: Final = 1024
DELAY_MS_MAX: Final = 366 * 86_400_000
AT_MS_MAX: Final = 253_402_300_799_999
"""The end of the year 9999."""


def check_publish(request: TopicPublish | MessageDraft) -> None:
    """Refuse a message that can't be published.

    Raises:
        InvalidRequest: It names the field.
    """
    check_topic_name("topic", request.topic, wildcards=False)
    if len(request.headers) > HEADERS_MAX:
        raise invalid("headers", f"must have at most {HEADERS_MAX} headers")
    for name, value in request.headers.items():
        if len(value.encode()) > HEADER_BYTES_MAX:
            raise invalid(f"headers.{name}", f"must be at most {HEADER_BYTES_MAX} bytes")
    if request.id:
        check_name("id", request.id)
    if request.delay_ms or request.at_ms:
        _check_time(request)


def is_plain(request: TopicPublish) -> bool:
    """Return whether a publish is valid, and a plain append."""
    if not model.is_only_appended(request):
        return False
    namespace, topic = request.namespace, request.topic
    if request.headers or len(namespace) + len(topic) > 2 * NAME_BYTES_MAX:
        return _is_valid(request)
    return _has_valid_names(namespace, topic)


def _is_valid(request: TopicPublish) -> bool:
    try:
        check_struct(TopicPublish)(request)
        check_publish(request)
    except InvalidRequest:
        return False
    return True


@lru_cache(maxsize=4096)
def _has_valid_names(namespace: str, topic: str) -> bool:
    return _is_valid(TopicPublish(namespace, topic, b""))


def _check_time(request: TopicPublish | MessageDraft) -> None:
    if request.delay_ms and request.at_ms:
        field, rule = "delay_ms", "cannot be combined with at_ms"
    elif request.expected_sequence is not None:
        field, rule = "expected_sequence", "cannot be used with a delayed message"
    elif not 0 <= request.delay_ms <= DELAY_MS_MAX:
        field, rule = "delay_ms", f"must be from 0 to {DELAY_MS_MAX} ms (366 days)"
    elif not 0 <= request.at_ms <= AT_MS_MAX:
        field, rule = "at_ms", f"Unix time in milliseconds, from 0 to {AT_MS_MAX}"
    else:
        return
    raise invalid(field, rule)


def check_publish_many(request: TopicPublishMany) -> None:
    """Check a request that publishes several messages.

    Raises:
        InvalidRequest: It names the field.
    """
    if not 1 <= len(request.messages) <= PUBLISHED_MAX:
        raise invalid("messages", f"must have from 1 to {PUBLISHED_MAX} messages")
    check_struct(TopicPublishMany)(request)
    for number, message in enumerate(request.messages):
        check_part(check_publish, f"messages[{number}]", message, index=number)
