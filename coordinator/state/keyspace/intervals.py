"""An interval tree: finds the ranges that contain a key without visiting the others. Pure.

It is a treap ordered by lower bound, with a digest of the bounds as the pseudo-random priority.
Each node stores the largest upper bound in its subtree, so a search skips subtrees that end before
the key.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Generic, TypeVar

Item = TypeVar("Item")


class _RangeNode(Generic[Item]):
    """One range, and the subtrees of the ranges that sort before and after it."""

    __slots__ = ("after", "before", "bounds", "item", "last_end", "priority")

    def __init__(self, bounds: tuple[bytes, bytes], item: Item) -> None:
        self.bounds = bounds
        self.item = item
        self.priority = blake2b(b"%d:%b%b" % (len(bounds[0]), *bounds), digest_size=8).digest()
        self.before: _RangeNode[Item] | None = None
        self.after: _RangeNode[Item] | None = None
        self.last_end = bounds[1]
        """The largest upper bound in this subtree."""

    def update(self) -> _RangeNode[Item]:
        """Recompute `last_end` after a subtree has changed."""
        last_end = self.bounds[1]
        for child in (self.before, self.after):
            if child is not None and child.last_end > last_end:
                last_end = child.last_end
        self.last_end = last_end
        return self


class Intervals(Generic[Item]):
    """Maps half-open key ranges to one item each."""

    __slots__ = ("root",)

    def __init__(self) -> None:
        self.root: _RangeNode[Item] | None = None
        """None while there are no ranges: then there is nothing to match."""

    def add(self, lower: bytes, upper: bytes, item: Item) -> None:
        """Register the item of a range that has none."""
        self.root = _insert(self.root, _RangeNode((lower, upper), item))

    def remove(self, lower: bytes, upper: bytes) -> None:
        """Undo `add`."""
        self.root = _remove(self.root, (lower, upper))

    def match(self, key: bytes) -> list[Item]:
        """Return the items of the ranges that contain a key, ordered by lower bound."""
        items: list[Item] = []
        _collect(self.root, key, items)
        return items


def _collect(node: _RangeNode[Item] | None, key: bytes, items: list[Item]) -> None:
    while node is not None and node.last_end > key:
        if node.before is not None:
            _collect(node.before, key, items)
        lower, upper = node.bounds
        if lower > key:
            return
        if upper > key:
            items.append(node.item)
        node = node.after


def _insert(node: _RangeNode[Item] | None, new: _RangeNode[Item]) -> _RangeNode[Item]:
    """Insert a range into a subtree; return the subtree's new root."""
    if node is None:
        return new
    if new.priority > node.priority:
        new.before, new.after = _split(node, new.bounds)
        return new.update()
    if new.bounds < node.bounds:
        node.before = _insert(node.before, new)
    else:
        node.after = _insert(node.after, new)
    return node.update()


def _split(
    node: _RangeNode[Item] | None, bounds: tuple[bytes, bytes]
) -> tuple[_RangeNode[Item] | None, _RangeNode[Item] | None]:
    """Split a subtree into the ranges that sort before and after ``bounds``."""
    if node is None:
        return None, None
    if node.bounds < bounds:
        node.after, rest = _split(node.after, bounds)
        return node.update(), rest
    rest, node.before = _split(node.before, bounds)
    return rest, node.update()


def _remove(node: _RangeNode[Item] | None, bounds: tuple[bytes, bytes]) -> _RangeNode[Item] | None:
    """Remove a range from a subtree; return the subtree's new root."""
    if node is None:
        raise KeyError(bounds)
    if bounds == node.bounds:
        return _join(node.before, node.after)
    if bounds < node.bounds:
        node.before = _remove(node.before, bounds)
    else:
        node.after = _remove(node.after, bounds)
    return node.update()


def _join(
    before: _RangeNode[Item] | None, after: _RangeNode[Item] | None
) -> _RangeNode[Item] | None:
    """Merge two subtrees; all ranges of the first sort before those of the second."""
    if before is None or after is None:
        return before or after
    if before.priority > after.priority:
        before.after = _join(before.after, after)
        return before.update()
    after.before = _join(before, after.before)
    return after.update()
