"""Validate the messages that callers publish, and convert them for the protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from ..errors import InvalidRequest
from ..protocol.publishing import PUBLISHED_MAX, MessageDraft
from .arguments import (
    Bytes,
    Duration,
    check_non_negative_int,
    to_bytes,
    to_milliseconds,
    to_str_dict,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from datetime import datetime

__all__ = ["NewMessage"]

DELAY_MS_MAX: Final = 366 * 86_400_000
"""The longest delay that the cluster accepts."""


class NewMessage:
    """A message for `Topics.publish_many`; the arguments are those of `Topics.publish`."""

    __slots__ = ("_draft",)

    def __init__(
        self,
        topic: str,
        payload: Bytes,
        *,
        headers: Mapping[str, str] | None = None,
        id: str = "",
        expected_sequence: int | None = None,
        delay: Duration = 0,
        at: datetime | None = None,
    ) -> None:
        self._draft = to_draft(topic, payload, headers, id, expected_sequence, delay, at)

    def __repr__(self) -> str:
        return f"<NewMessage {self._draft.topic!r} {self._draft.payload!r}>"


def to_draft(
    topic: str,
    payload: Bytes,
    headers: Mapping[str, str] | None,
    id: str,
    expected_sequence: int | None,
    delay: Duration,
    at: datetime | None,
) -> MessageDraft:
    """Validate the arguments of `Topics.publish`, and build a message from them.

    Raises:
        InvalidRequest: An argument is invalid.
    """
    if not isinstance(id, str):
        raise InvalidRequest(f"id: expected a string, got {id!r}", field="id")
    if expected_sequence is not None:
        check_non_negative_int(expected_sequence, "expected_sequence")
    delay_ms, at_ms = to_milliseconds(delay, "delay"), 0 if at is None else _unix_ms(at)
    if delay_ms and at_ms:
        raise InvalidRequest("delay: not allowed with `at`", field="delay")
    if delay_ms > DELAY_MS_MAX:
        raise InvalidRequest("delay: must be at most 366 days", field="delay")
    if (delay_ms or at_ms) and expected_sequence is not None:
        raise InvalidRequest(
            "expected_sequence: not allowed with `delay` or `at`", field="expected_sequence"
        )
    return MessageDraft(
        topic,
        to_bytes(payload, "payload"),
        to_str_dict(headers, "headers"),
        id,
        expected_sequence,
        delay_ms,
        at_ms,
    )


def _unix_ms(at: datetime) -> int:
    """Convert a timezone-aware time to Unix milliseconds, at least 1."""
    try:
        has_zone = at.utcoffset() is not None
    except AttributeError:
        raise InvalidRequest(f"at: expected a datetime, got {at!r}", field="at") from None
    if not has_zone:
        raise InvalidRequest(
            "at: needs a time zone, for example datetime.now(UTC) + timedelta(hours=1)", field="at"
        )
    return max(1, round(at.timestamp() * 1000))


def to_drafts(messages: Iterable[Any]) -> list[MessageDraft]:
    """Validate and convert the messages of `Topics.publish_many`.

    Raises:
        InvalidRequest: One of them is invalid, or there are none or too many.
    """
    drafts = []
    for number, message in enumerate(messages):
        if isinstance(message, NewMessage):
            drafts.append(message._draft)
        elif isinstance(message, tuple) and len(message) == 2:
            try:
                drafts.append(NewMessage(*message)._draft)
            except InvalidRequest as error:
                error.details["index"] = number
                raise
        else:
            raise InvalidRequest(
                f"messages[{number}]: expected a NewMessage, or a (topic, payload) pair, got "
                f"{message!r}",
                field="messages",
                index=number,
            )
    if not 1 <= len(drafts) <= PUBLISHED_MAX:
        raise InvalidRequest(f"messages: expected 1 to {PUBLISHED_MAX} messages", field="messages")
    return drafts
