"""Find and list nodes in the state that this member has applied."""

from __future__ import annotations

from contextlib import closing
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.api.reading import pause
from coordinator.compat.etcd_v2.nodes import ROOT, Shown, TreeNode, end_of, key_of, lineage, node_of
from coordinator.compat.etcd_v2.responses import Problem, V2Error
from coordinator.state.keyspace.pinned import PinnedSpace
from coordinator.state.keyspace.records import USER

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.node.node import Node
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.keyspace.published import PublishedSpace
    from coordinator.state.keyspace.space import Space

LISTED_MAX: Final = 50_000
LISTED_BYTES_MAX: Final = 16 << 20
NODES_PER_TURN: Final = 200


def descend(keyspace: Keyspace, path: str) -> tuple[list[TreeNode], list[str]]:
    """Return the existing nodes from the root towards a path, and the paths that are missing.

    Raises:
        V2Error: The path leads through a key.
    """
    found, paths = [ROOT], lineage(path)
    for depth, step in enumerate(paths):
        parent = found[-1]
        if not parent.is_dir:
            raise V2Error(Problem.NOT_A_DIRECTORY, parent.path)
        child = node_of(keyspace.get(USER, key_of(step)))
        if child is None or not parent.holds(child):
            return found, paths[depth:]
        found.append(child)
    return found, []


def find(keyspace: Keyspace, path: str) -> TreeNode:
    """Return a node; raise `V2Error` if it does not exist."""
    found, missing = descend(keyspace, path)
    if missing:
        raise V2Error(Problem.NOT_FOUND, missing[0])
    return found[-1]


def walk(
    space: Space | PublishedSpace | PinnedSpace, top: TreeNode, *, recursive: bool, hidden: bool
) -> Iterator[tuple[TreeNode, TreeNode] | None]:
    """Yield the nodes in a directory after their parents, and None for each skipped record.

    Raises:
        V2Error: The directory is too large.
    """
    directories = {top.path: top}
    start, end = top.record.key + b"\0", end_of(top.record.key)
    count = size = 0
    while records := space.first(start, end, 1):
        record = records[0]
        count += 1
        size += len(record.key) + len(record.value)
        if count > LISTED_MAX or size > LISTED_BYTES_MAX:
            rule = f"a list can have at most {LISTED_MAX} nodes and {LISTED_BYTES_MAX >> 20} MiB"
            raise V2Error(Problem.BAD_FIELD, f"key: {rule}; list smaller directories")
        start = record.key + b"\0"
        if (child := node_of(record)) is None:
            yield None
            continue
        parent_path, _, name = child.path.rpartition("/")
        parent = directories.get(parent_path)
        pair = None
        if parent is not None and parent.holds(child) and (hidden or name[0] != "_"):
            pair = parent, child
        if pair and recursive and child.is_dir:
            directories[child.path] = child
        else:
            start = end_of(record.key)
        yield pair


async def read(member: Node, path: str, *, recursive: bool) -> tuple[int, Shown]:
    """Return a revision, and a node with its visible children at that revision."""
    keyspace = member.keyspace
    top, space = find(keyspace, path), keyspace.published(USER)
    if not top.is_dir:
        return keyspace.revision, top.shown()
    if space.count(top.record.key, end_of(top.record.key)) <= NODES_PER_TURN:
        listing = _Listing(top)
        for pair in filter(None, walk(space, top, recursive=recursive, hidden=False)):
            listing.add(*pair)
        return keyspace.revision, listing.sorted()
    async with member.turns:
        keyspace = member.keyspace
        top, revision = find(keyspace, path), keyspace.revision
        listing = _Listing(top)
        with closing(PinnedSpace(keyspace, USER)) as pinned:
            await pause(member, pinned)
            for count, step in enumerate(walk(pinned, top, recursive=recursive, hidden=False), 1):
                if step is not None:
                    listing.add(*step)
                if count % NODES_PER_TURN == 0:
                    await pause(member, pinned)
        return revision, listing.sorted()


class _Listing:
    """Assembles the nested nodes of a response."""

    def __init__(self, top: TreeNode) -> None:
        self._top = top.shown()
        self._directories = {top.path: self._top}

    def add(self, parent: TreeNode, child: TreeNode) -> None:
        directory, shown = self._directories[parent.path], child.shown()
        if directory.nodes is None:
            directory.nodes = []
        directory.nodes.append(shown)
        if child.is_dir:
            self._directories[child.path] = shown

    def sorted(self) -> Shown:
        # The final slash makes the order of keys differ from that of names.
        for directory in self._directories.values():
            if directory.nodes:
                directory.nodes.sort(key=attrgetter("key"))
        return self._top
