"""The layout of a shared log's keys in etcd, all under its prefix.

=============================  ===================================================================
``about``                      the cluster id and the format, in JSON
``log/head``                   empty: its version is the number of batches
``log/b/SEEN/SIZE/NAME``       a batch; SEEN is how far its writer had read the log
``snapshot/current``           describes the current snapshot, in JSON
``snapshot/pieces/NAME/N``     a piece of a snapshot
=============================  ===================================================================

A retried append has the same name, size and ``seen``, and so the same key, which is how it is
detected. The batches and the head are adjacent, so that one range reads them atomically.
"""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import quote, unquote


class BatchKey(NamedTuple):
    """The fields encoded in the key of a batch.

    Attributes:
        seen: How far its writer had read the log.
        size: The batch's size in bytes.
        name: The name that its writer gave it.
    """

    seen: int
    size: int
    name: str


class LogKeys:
    """Builds the keys under a prefix.

    Attributes:
        about: Holds the cluster id and the layout's format.
        log: The common prefix of the head and the batches.
        head: Its version is the last position.
        batches: The prefix of the batches.
        nothing: A key that never exists; deleting it is a write without effect.
        current_snapshot: Describes the current snapshot.
        pieces: The prefix of the pieces of all snapshots.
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
        """Return the key of a batch."""
        return self.batches + f"{seen:016x}/{size:x}/{quote(name, safe='')}".encode()

    def parse_batch(self, key: bytes) -> BatchKey:
        """Parse the key of a batch."""
        seen, size, name = key[len(self.batches) :].decode().split("/")
        return BatchKey(int(seen, 16), int(size, 16), unquote(name))

    def batches_from(self, seen: int) -> bytes:
        """Return the lowest possible key of a batch with this ``seen``."""
        return self.batches + f"{max(seen, 0):016x}".encode()

    def pieces_of(self, snapshot: str) -> bytes:
        """Return the prefix of a snapshot's pieces."""
        return self.pieces + quote(snapshot, safe="").encode() + b"/"

    def piece(self, snapshot: str, number: int) -> bytes:
        """Return the key of a piece of a snapshot."""
        return self.pieces_of(snapshot) + f"{number:08x}".encode()
