"""The keys that a shared log has in etcd: below its prefix, and nowhere else.

=============================  ===================================================================
``about``                      which cluster of ours this is, in JSON
``log/head``                   empty: its version is the number of batches
``log/b/SEEN/SIZE/NAME``       a batch, with up to where its writer had read the log
``snapshot/current``           which snapshot counts, in JSON
``snapshot/pieces/NAME/N``     a piece of a snapshot
=============================  ===================================================================

Two batches with the same name, size and place in their writer's view are one: that is how a
repeated try is found out. All of them and the head lie side by side, to be read at one moment.
"""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import quote, unquote


class BatchKey(NamedTuple):
    """What the key of a batch tells.

    Attributes:
        seen: Up to which position its writer had read the log.
        size: Of the batch, in bytes.
        name: What its writer called it.
    """

    seen: int
    size: int
    name: str


class LogKeys:
    """Names the keys below a prefix.

    Attributes:
        about: Which cluster this is.
        log: What the keys of head and batches begin with.
        head: Its version is the last position.
        batches: What the keys of batches begin with.
        nothing: A key that is never written.
        current_snapshot: Which snapshot counts.
        pieces: What the keys of pieces begin with.
    """

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix.encode()
        self.about = self._prefix + b"about"
        self.log = self._prefix + b"log/"
        self.head = self.log + b"head"
        self.batches = self.log + b"b/"
        self.nothing = self._prefix + b"nothing"
        self.current_snapshot = self._prefix + b"snapshot/current"
        self.pieces = self._prefix + b"snapshot/pieces/"

    def batch(self, name: str, seen: int, size: int) -> bytes:
        """Name a batch."""
        return self.batches + f"{seen:016x}/{size:x}/{quote(name, safe='')}".encode()

    def parse_batch(self, key: bytes) -> BatchKey:
        """Read the key of a batch."""
        seen, size, name = key[len(self.batches) :].decode().split("/")
        return BatchKey(int(seen, 16), int(size, 16), unquote(name))

    def batches_from(self, seen: int) -> bytes:
        """Give the first key that the batch of a writer can have who had read up to there."""
        return self.batches + f"{max(seen, 0):016x}".encode()

    def pieces_of(self, snapshot: str) -> bytes:
        """Give what the keys of a snapshot's pieces begin with."""
        return self.pieces + quote(snapshot, safe="").encode() + b"/"

    def piece(self, snapshot: str, number: int) -> bytes:
        """Name a piece of a snapshot."""
        return self.pieces_of(snapshot) + f"{number:08x}".encode()
