"""Finds the patterns that a topic matches, however many there are. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Generic, TypeVar

from coordinator_sdk.errors import InvalidRequest

Item = TypeVar("Item")
TOKENS_MAX = 32
"""How many tokens a topic has at most: the parts of its name between dots."""


@lru_cache(maxsize=4096)
def check_topic_name(field: str, name: str, wildcards: bool) -> None:
    """Check the name of a topic, or a pattern of such names: tokens joined by dots.

    Args:
        field: The field of the request that has it, for the error.
        name: The name or pattern.
        wildcards: Whether it may be a pattern.

    Raises:
        InvalidRequest: It is neither.
    """
    tokens = name.split(".")
    if len(tokens) > TOKENS_MAX:
        raise InvalidRequest(f"{field}: at most {TOKENS_MAX} tokens", field=field)
    for position, token in enumerate(tokens, 1):
        if not token:
            raise InvalidRequest(f"{field}: a token between dots is empty", field=field)
        if any(character.isspace() for character in token):
            raise InvalidRequest(f"{field}: no spaces", field=field)
        is_wildcard = token == "*" or (token == ">" and position == len(tokens))
        if (">" in token or "*" in token) and not (wildcards and is_wildcard):
            where = "`*` is a whole token, `>` the last one" if wildcards else "no wildcards here"
            raise InvalidRequest(f"{field}: {where}", field=field)


def check_topic(request: Any) -> None:
    """Check the field ``topic`` of a request."""
    check_topic_name("topic", request.topic, wildcards=False)


def check_pattern(request: Any) -> None:
    """Check the field ``pattern`` of a request."""
    check_topic_name("pattern", request.pattern, wildcards=True)


def pattern_prefix(pattern: str) -> str | None:
    """Give what all topics that a pattern stands for begin with; None if it stands for one."""
    for position, token in enumerate(tokens := pattern.split(".")):
        if token in ("*", ">"):
            return "".join(f"{parent}." for parent in tokens[:position])
    return None


class _PatternNode(Generic[Item]):
    """What patterns have in common up to a token."""

    __slots__ = ("children", "here", "rest")

    def __init__(self) -> None:
        self.children: dict[str, _PatternNode[Item]] = {}
        """By the next token, ``*`` among them."""
        self.here: list[Item] = []
        """Of the pattern that ends here."""
        self.rest: list[Item] = []
        """Of the pattern that goes on with ``>``."""


class Patterns(Generic[Item]):
    """One item for each pattern, as `model.matches` understands them."""

    def __init__(self) -> None:
        self._root: _PatternNode[Item] = _PatternNode()

    def add(self, pattern: str, item: Item) -> None:
        """Register the item of a pattern that has none."""
        tokens = pattern.split(".")
        is_open = tokens[-1] == ">"
        node = self._root
        for token in tokens[:-1] if is_open else tokens:
            node = node.children.setdefault(token, _PatternNode())
        (node.rest if is_open else node.here).append(item)

    def remove(self, pattern: str) -> None:
        """Take back `add`."""
        tokens = pattern.split(".")
        is_open = tokens[-1] == ">"
        path = [self._root]
        for token in tokens[:-1] if is_open else tokens:
            path.append(path[-1].children[token])
        (path[-1].rest if is_open else path[-1].here).clear()
        while len(path) > 1:
            node = path.pop()
            if node.children or node.here or node.rest:
                break
            del path[-1].children[tokens[len(path) - 1]]

    def match(self, topic: str) -> list[Item]:
        """Give the items of the patterns that a topic matches."""
        items: list[Item] = []
        nodes = [self._root]
        for token in topic.split("."):
            following = []
            for node in nodes:
                items += node.rest
                following += [node.children[t] for t in (token, "*") if t in node.children]
            nodes = following
        for node in nodes:
            items += node.here
        return items
