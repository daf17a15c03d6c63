"""Validates the patterns of topics, including the notations of other message brokers."""

from __future__ import annotations

from ..errors import InvalidRequest
from ..protocol._topic_names import check_topic_name


def to_pattern(pattern: object) -> str:
    """Return a ``pattern`` argument, or raise `InvalidRequest`."""
    if not isinstance(pattern, str):
        text = f"pattern: expected one string, such as 'orders.*', got {pattern!r}"
        raise InvalidRequest(text, field="pattern")
    try:
        check_topic_name("pattern", pattern, wildcards=True)
    except InvalidRequest as error:
        raise InvalidRequest(error.message, **error.details, pattern=pattern) from None
    return pattern
