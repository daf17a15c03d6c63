"""Validates the patterns of topics, including the notations of other message brokers."""

from __future__ import annotations

from ..errors import InvalidRequest
from ..protocol._topic_names import check_topic_name


def to_pattern(pattern: object) -> str:
    """Return a ``pattern`` argument, or raise `InvalidRequest`."""
    if not isinstance(pattern, str):
        text = f"pattern: expected one string, such as 'orders.*', got {pattern!r}"
        raise InvalidRequest(text, field="pattern")
    if {"#", "+"} & set(pattern.replace("/", ".").split(".")):
        raise InvalidRequest(
            f"pattern: {pattern!r} uses `#` or `+`, which are not wildcards: separate tokens "
            "by dots, and use `*` for one token, or `>` for the rest",
            field="pattern",
            pattern=pattern,
        )
    try:
        check_topic_name("pattern", pattern, wildcards=True)
    except InvalidRequest as error:
        raise InvalidRequest(error.message, **error.details, pattern=pattern) from None
    return pattern
