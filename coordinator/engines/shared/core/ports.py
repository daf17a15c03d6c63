"""The interface between a replica and a log that another system keeps: etcd, or PostgreSQL.

A shared log takes *batches* of commands from any number of writers and puts them into one order.
Their *positions* are 1, 2, 3, without gaps. `SharedLog` lists all that a log must guarantee; the
readers decide what a batch means and whether it is valid.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from msgspec import Struct, field

from coordinator.wire.command import FIRST_TIMELINE

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

WINDOW: Final = 1024
"""How many positions a writer may lag behind before its batches are rejected as stale.

All replicas of a cluster must agree on it, so it never changes.
"""
PIECE_BYTES_MAX: Final = 1 << 20
"""Largest size of a piece of a snapshot."""
RETRY_MS: Final = 100
"""Delay before a call that the log did not answer is first retried."""
BACKOFF_DOUBLINGS: Final = 3


def retry_delay_ms(failures: int) -> int:
    """Return the delay after consecutive failures; it doubles up to a limit."""
    return RETRY_MS << min(failures - 1, BACKOFF_DOUBLINGS)


class LogError(Exception):
    """A call to a shared log failed; the message is for operators."""


class LogUnreachable(LogError):
    """The log did not answer in time; the call may still have taken effect."""


class LogFull(LogError):
    """The log's system is out of space; nothing was written."""


class LogRefused(LogError):
    """A permanent refusal, such as for wrong credentials, an oversized batch or a bad release."""


class LogTrimmed(LogError):
    """The requested batches have been trimmed; a snapshot covers them."""


class LogRewound(LogError):
    """The log lacks a batch that it once had: its system was restored to an earlier state."""


class LoggedBatch(Struct, frozen=True):
    """A batch as stored in the log.

    Attributes:
        position: Its number; the first batch has 1.
        name: The unique name that its writer gave it.
        seen: How far its writer had read the log.
        data: The encoded contents.
    """

    position: int
    name: str
    seen: int
    data: bytes = b""


class Appended(Struct, frozen=True):
    """The result of an attempt to append a batch.

    Attributes:
        position: The end of the log; that is this batch's position if it was appended.
        is_new: Whether this attempt appended it. If not, either an earlier attempt did, or the
            batch is stale or meant for another timeline; reading the log up to ``position`` shows
            which.
        timeline: The log's timeline. It changes with each failover that may have lost batches.
    """

    position: int
    is_new: bool
    timeline: int = FIRST_TIMELINE


class SnapshotManifest(Struct, frozen=True):
    """Describes a snapshot that is stored in the log's system.

    Attributes:
        name: Unique among all snapshots of the cluster.
        position: The last batch that it includes.
        pieces: How many pieces it has.
        nbytes: Their total size.
        sha256: Digest of the concatenated pieces.
        metadata: Opaque metadata from its writer, for its readers.
    """

    name: str
    position: int
    pieces: int
    nbytes: int
    sha256: bytes
    metadata: bytes = field(default=b"", name="facts")  # Manifests are stored with this name.


class SharedLog(Protocol):
    """A log that another system keeps for the replicas of one cluster.

    Any call may raise `LogUnreachable`, which the caller retries. After `LogRefused` the replica
    stops and reports the reason. Calls may overlap.
    """

    async def open(self) -> int:
        """Connect, and create the log if it does not exist.

        Returns:
            The cluster id: a random 62-bit number, drawn when the log was created.

        Raises:
            LogRefused: The credentials are wrong, or the system's release has known faults.
        """

    async def close(self) -> None:
        """Close all connections; calls in progress raise `LogUnreachable`."""

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """Append a batch durably, unless its name is in the log or ``seen`` is too old.

        ``seen`` is too old once ``WINDOW`` or more batches follow it. Both checks and the write are
        atomic. So the batch is stored at most once, however often it is retried and however late an
        attempt arrives.

        A system that can lose batches in a failover also refuses the batch unless it is on
        ``timeline``; 0 stands for any timeline.

        Raises:
            LogFull: There is no space.
        """

    async def end(self) -> int:
        """Return the last position, including all appends acknowledged before this call."""

    @property
    def timeline(self) -> int:
        """The log's timeline when `end` last returned; see `Appended.timeline`."""

    @property
    def is_synchronous(self) -> bool:
        """Whether a commit waits until a server that can take over has it."""

    async def has_unsafe_standby(self) -> bool:
        """Return whether a failover could now lose commits, and the operator has not allowed it."""

    async def has_failed_over(self, timeline: int) -> bool:
        """Return whether the log has moved on from a timeline; see `Appended.timeline`."""

    def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """Yield the batches after a position as they arrive, without gaps, until an error.

        Each list has at least one batch, and at most a few megabytes.

        Raises:
            LogTrimmed: The next batch has been trimmed.
        """

    async def trim(self, until: int) -> None:
        """Remove the batches up to a position."""

    async def save_piece(self, snapshot: str, number: int, data: bytes) -> None:
        """Write a piece of an unpublished snapshot.

        Raises:
            LogFull: There is no space.
        """

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """Read a piece of a snapshot; None if a newer snapshot has replaced it."""

    async def snapshot(self) -> SnapshotManifest | None:
        """Return the current snapshot; None if there is none yet."""

    async def publish_snapshot(
        self, new: SnapshotManifest, former: SnapshotManifest | None
    ) -> bool:
        """Atomically make a snapshot the current one, and remove the former one.

        Returns:
            False, with nothing changed, if ``former`` is no longer the current snapshot.
        """

    async def discard_snapshots(self) -> None:
        """Remove the pieces of abandoned snapshots, which were never published."""
