"""The syntax of topic names and patterns."""

from __future__ import annotations

from functools import lru_cache

from ..errors import InvalidRequest

TOKENS_MAX = 32
"""Most tokens in a topic's name: its parts between dots."""
_PATTERN_RULE = (
    "a wildcard must be a whole dot-separated token, and `>` must come last: use `orders.*` to "
    "match one token after `orders`, or `orders.>` to match one or more"
)
_NAME_RULE = "must be a single topic, without the wildcards `*` and `>`"


@lru_cache(maxsize=4096)
def check_topic_name(field: str, name: str, wildcards: bool) -> None:
    """Check the name of a topic, or a pattern of such names: tokens joined by dots.

    Args:
        field: The field of the request that has it, for the error.
        name: The name or pattern.
        wildcards: Whether it may be a pattern.

    Raises:
        InvalidRequest: It is malformed.
    """
    if wildcards and {"#", "+"} & set(name.replace("/", ".").split(".")):
        raise InvalidRequest(
            f"{field}: {name!r} uses `#` or `+`, which are not wildcards: separate tokens by dots, "
            "and use `*` for one token, or `>` for the rest",
            field=field,
        )
    tokens = name.split(".")
    if len(tokens) > TOKENS_MAX:
        raise InvalidRequest(
            f"{field}: must have at most {TOKENS_MAX} dot-separated tokens", field=field
        )
    for position, token in enumerate(tokens, 1):
        if not token:
            raise InvalidRequest(
                f"{field}: must not be empty, begin or end with a dot, or contain consecutive dots",
                field=field,
            )
        if any(character.isspace() for character in token):
            raise InvalidRequest(f"{field}: must not contain spaces", field=field)
        is_wildcard = token == "*" or (token == ">" and position == len(tokens))
        if (">" in token or "*" in token) and not (wildcards and is_wildcard):
            rule = _PATTERN_RULE if wildcards else _NAME_RULE
            raise InvalidRequest(f"{field}: {rule}", field=field)
