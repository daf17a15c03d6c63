"""The API of delayed messages, and of publishing several messages at once.

The list shows the start of each payload only to users who may also read the topic.
"""

from __future__ import annotations

from typing import Any, Final

from coordinator.api.field_rules import invalid
from coordinator.api.registry import Change, ListQuery, Operation
from coordinator.api.route import Route
from coordinator.domains.topics.delayed import records
from coordinator.domains.topics.patterns import check_pattern, check_topic
from coordinator.domains.topics.publishing import check_publish_many
from coordinator_sdk import errors
from coordinator_sdk.protocol.publishing import (
    PUBLISHED_MAX,
    PlannedMessageCancel,
    PlannedMessageList,
    TopicPublishMany,
)

PUBLISH_ERRORS: Final = (
    errors.GuardFailed,
    errors.SequenceDiffers,
    errors.AlreadyExists,
    errors.TopicFull,
)
"""Why a message may be refused."""
PUBLISH_FIELDS: Final = {
    "id": "Deduplication id: publishing it again adds no second message to the topic.",
    "expected_sequence": "Publish only if this is the topic's last sequence; 0 for a new topic.",
    "delay_ms": "Publish it after this delay, in milliseconds.",
    "at_ms": "Publish it at this time, in Unix milliseconds.",
}
"""The descriptions of a message's fields in the API documentation."""


def _check_list(request: PlannedMessageList) -> None:
    check_pattern(request)
    if request.page and " " not in request.page:
        raise invalid("page", "must be the `next` value from a previous page")


OPERATIONS: Final[dict[type[Any], Operation]] = {
    TopicPublishMany: Change(
        check_publish_many,
        checks_fields=True,
        route=Route(
            "POST /messages",
            "Publish several messages atomically",
            raises=PUBLISH_ERRORS,
            status=201,
            example={
                "messages": [
                    {"topic": "orders.created", "payload": '{"id": 1}', "id": "order-1"},
                    {"topic": "reminders", "payload": "pay order 1", "delay_ms": 86_400_000},
                ]
            },
            descriptions={"messages": f"From 1 to {PUBLISHED_MAX} messages."},
        ),
    ),
    PlannedMessageList: ListQuery(
        records.delayed_list,
        _check_list,
        named_by="place",
        route=Route(
            "GET /messages/planned",
            "List the messages that are scheduled for later publication",
            descriptions={"pattern": "`*` matches one token, a final `>` one or more."},
        ),
    ),
    PlannedMessageCancel: Change(
        check_topic,
        route=Route(
            "DELETE /messages/planned/{topic}/{id:path}",
            "Cancel a message that is scheduled for later publication",
            raises=(errors.NotFound,),
        ),
    ),
}
"""Part of the operations of the topics domain."""
