"""Topic names and patterns: their checks, and an index of any number of patterns. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Generic, TypeVar

from coordinator_sdk.errors import InvalidRequest

Item = TypeVar("Item")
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


def check_topic(request: Any) -> None:
    """Check the field ``topic`` of a request."""
    check_topic_name("topic", request.topic, wildcards=False)


def check_pattern(request: Any) -> None:
    """Check the field ``pattern`` of a request."""
    check_topic_name("pattern", request.pattern, wildcards=True)


def pattern_prefix(pattern: str) -> str | None:
    """Return the prefix of all topics that match a pattern; None if it has no wildcard."""
    for position, token in enumerate(tokens := pattern.split(".")):
        if token in ("*", ">"):
            return "".join(f"{parent}." for parent in tokens[:position])
    return None


@dataclass(slots=True)
class _PatternNode(Generic[Item]):
    """A node of the trie, which has one level for each token.

    Attributes:
        children: By the next token, which may be ``*`` or ``>``.
        items: The items of the pattern that ends here, as an ordered set.
    """

    children: dict[str, _PatternNode[Item]] = field(default_factory=dict)
    items: dict[Item, None] = field(default_factory=dict)


class Patterns(Generic[Item]):
    """An index of items by pattern; topics match as in `model.matches`."""

    def __init__(self) -> None:
        self._root: _PatternNode[Item] = _PatternNode()

    @property
    def is_empty(self) -> bool:
        """Whether no pattern has an item."""
        return not self._root.children

    def add(self, pattern: str, item: Item) -> None:
        """Make an item the last one of a pattern; if the pattern has it already, it is moved."""
        node = self._root
        for token in pattern.split("."):
            if token not in node.children:
                node.children[token] = _PatternNode()
            node = node.children[token]
        node.items.pop(item, None)
        node.items[item] = None

    def remove(self, pattern: str, item: Item) -> None:
        """Remove an item from a pattern."""
        tokens = pattern.split(".")
        path = [self._root]
        for token in tokens:
            path.append(path[-1].children[token])
        del path[-1].items[item]
        for token in reversed(tokens):
            node = path.pop()
            if node.children or node.items:
                break
            del path[-1].children[token]

    def match(self, topic: str) -> list[Item]:
        """Return the items of all patterns that a topic matches."""
        items: list[Item] = []
        nodes = [self._root]
        for token in topic.split("."):
            following = []
            for node in nodes:
                if ">" in node.children:
                    items += node.children[">"].items
                following += [node.children[t] for t in (token, "*") if t in node.children]
            nodes = following
        for node in nodes:
            items += node.items
        return items
