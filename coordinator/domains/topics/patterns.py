"""Topic names and patterns: their checks, and an index of any number of patterns. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from coordinator_sdk.protocol._topic_names import check_topic_name

Item = TypeVar("Item")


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
