"""How v2 nodes are stored as keys, and shown to clients.

The node ``/a/b`` is the key ``/_v2/a/b/``, and its value is a `Stored` in JSON. With the final
slash, a node and its descendants are one range, which a single permission, deletion or watch
covers. Any other key or value under the prefix is ignored.
"""

from __future__ import annotations

import math
import time
from datetime import UTC, datetime
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from coordinator.compat.etcd_v2.forms import DEPTH_MAX
from coordinator_sdk.protocol.kv import KeyValue

PREFIX: Final = b"/_v2"
_Number = Annotated[int, Meta(ge=0, le=(1 << 63) - 1)]
_UnixMs = Annotated[int, Meta(ge=0, le=10**14)]


class Stored(Struct, omit_defaults=True, gc=False):
    """The value of a node's key. The order of the first two fields is fixed: see `key_prefix`.

    Attributes:
        node: The kind of node.
        created: Its ``createdIndex``; 0 for the revision of this record.
        value: A key's value.
        modified: Its ``modifiedIndex``; 0 for the revision of this record.
        action: The action that waits report for this record; empty if they skip it.
        replaces: Whether the key's previous record is the ``prevNode`` of that action.
        written_ms: When the action happened, if a TTL was involved.
        expires_ms: When the node's own TTL ends; 0 without a TTL.
        lease: The lease of that TTL. The key is attached to an ancestor's lease instead if that
            one ends earlier.
    """

    node: Literal["key", "dir"]
    created: _Number
    value: str
    modified: _Number = 0
    action: str = ""
    replaces: bool = False
    written_ms: _UnixMs = 0
    expires_ms: _UnixMs = 0
    lease: _Number = 0


def key_prefix(created: int | None = None) -> bytes:
    """Return how the `Stored` value of every key begins, or of those with one ``createdIndex``.

    A transaction can compare only whole values, so it tests these fields by comparing with this
    prefix. The value of every directory sorts before it.
    """
    return b'{"node":"key",' + (b"" if created is None else b'"created":%d,' % created)


class Shown(Struct, omit_defaults=True, rename="camel", gc=False):
    """A node in a response."""

    key: str = ""
    value: str | None = None
    dir: bool = False
    expiration: datetime | None = None
    ttl: int = 0
    nodes: list[Shown] | None = None
    modified_index: int = 0
    created_index: int = 0


class Result(Struct, omit_defaults=True, rename="camel", gc=False):
    """The body of a successful response, or an event."""

    action: str
    node: Shown | None = None
    prev_node: Shown | None = None


class TreeNode(Struct, gc=False):
    """A key or a directory, with the record that stores it."""

    path: str
    record: KeyValue
    stored: Stored
    is_dir: bool
    created: int
    modified: int

    def holds(self, child: TreeNode) -> bool:
        """Return whether a node directly below this one exists.

        A new leader restarts all leases, so a node's own lease can outlast its directory's. Its
        record must not reappear in a later directory of the same name.
        """
        return self.is_dir and child.created >= self.created

    def shown(self, at_ms: int = 0) -> Shown:
        """Return the node without its children, with the TTL that remains now or at a time."""
        value = None if self.is_dir else self.stored.value
        shown = Shown(self.path, value, self.is_dir, None, 0, None, self.modified, self.created)
        if expires_ms := self.stored.expires_ms:
            shown.expiration = datetime.fromtimestamp(expires_ms / 1000, UTC)
            shown.ttl = max(0, math.ceil((expires_ms - (at_ms or time.time() * 1000)) / 1000))
        return shown

    def writing(self, action: str, previous: KeyValue | None) -> Result:
        """Return the result of writing the node over its key's previous record."""
        old = node_of(previous) if self.stored.replaces else None
        at_ms = self.stored.written_ms
        new = self.shown(at_ms)
        new.modified_index = self.record.mod_revision
        return Result(action, new, old.shown(at_ms) if old else None)

    def removal(self, action: str, revision: int) -> Result:
        """Return the result of deleting the node, or of its expiry."""
        gone = Shown(self.path, None, self.is_dir, None, 0, None, revision, self.created)
        return Result(action, gone, self.shown(self.stored.expires_ms if action == "expire" else 0))


ROOT: Final = TreeNode("", KeyValue(PREFIX + b"/"), Stored("dir", 0, ""), True, 0, 0)
_decode = msgspec.json.Decoder(Stored).decode


def node_of(record: KeyValue | None) -> TreeNode | None:
    """Return the node that a record stores; None for a missing or foreign record."""
    if record is None:
        return None
    try:
        path = record.key[len(PREFIX) :].decode()
        if path == "/" or path[-1] != "/" or "//" in path or path.count("/") > DEPTH_MAX + 1:
            return None
        stored = _decode(record.value)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None
    revision = record.mod_revision
    created, modified = stored.created or revision, stored.modified or revision
    if created > revision:  # The value was copied from another cluster.
        created = modified = revision
    return TreeNode(path[:-1], record, stored, stored.node == "dir", created, modified)


def key_of(path: str) -> bytes:
    """Return a node's key."""
    return b"%b%b/" % (PREFIX, path.encode())


def end_of(key: bytes) -> bytes:
    """Return the end of the range of a node and its descendants."""
    return key[:-1] + b"0"


def note_key(path: str, name: str) -> bytes:
    """Return a key for bookkeeping in a node's range; no node's key has a double slash."""
    return b"%b/%b" % (key_of(path), name.encode())


def lineage(path: str) -> list[str]:
    """Return the paths from the top level down to a node, such as ``/a`` and ``/a/b``."""
    paths = []
    while path:
        paths.append(path)
        path = path.rpartition("/")[0]
    return paths[::-1]
