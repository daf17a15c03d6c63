"""The interface between a replica and a log that another system keeps: etcd, or PostgreSQL.

A shared log takes *batches* of commands from any number of writers, and puts them into one order.
Its *positions* count them: 1, 2, 3, without a gap. All that it has to promise is in `SharedLog`;
what a batch means, and which ones do not count, is decided by those who read it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from msgspec import Struct

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

WINDOW: Final = 1024
"""How many positions a writer may be behind: then nothing of it is taken any more.

Part of what all replicas of a cluster agree on: it never changes.
"""
BATCH_BYTES_MAX: Final = 1 << 20
"""How large a batch may be."""
PIECE_BYTES_MAX: Final = 1 << 20
"""How large a piece of a snapshot may be."""
RETRY_MS: Final = 100
"""Delay before a call that the log did not answer is retried."""


class LogError(Exception):
    """A shared log did not do what it was asked; the message is for operators."""


class LogUnreachable(LogError):
    """It does not answer, or not in time: what was asked may have been done all the same."""


class LogFull(LogError):
    """It takes nothing more, because its system has no space left; nothing was written."""


class LogRefused(LogError):
    """It will not do it, however often it is asked: wrong credentials, too large, a bad release."""


class LogTrimmed(LogError):
    """What was asked for has been removed: a snapshot holds it."""


class LogRewound(LogError):
    """It lacks a batch that it had: its system was put back to an earlier state."""


class LoggedBatch(Struct, frozen=True):
    """A batch as it lies in the log.

    Attributes:
        position: Its number; the first batch has 1.
        name: What its writer called it.
        seen: Up to which position its writer had read the log.
        data: The batch; empty where only names were asked for.
    """

    position: int
    name: str
    seen: int
    data: bytes = b""


class Appended(Struct, frozen=True):
    """What became of a try to append a batch.

    Attributes:
        position: Where the log ends now: at this batch if it was appended.
        is_new: Whether this very try has appended it. If not, either an earlier try has, or its
            writer is too far behind: the log up to ``position`` tells.
    """

    position: int
    is_new: bool


class SnapshotPlace(Struct, frozen=True):
    """Which snapshot counts, and what it holds.

    Attributes:
        name: Its name; no other snapshot of the cluster ever has it.
        position: The last batch that it holds.
        pieces: How many pieces it has.
        nbytes: Their size.
        sha256: Digest of all pieces, one after the other.
        facts: What those who wrote it want to know when they read it.
    """

    name: str
    position: int
    pieces: int
    nbytes: int
    sha256: bytes
    facts: bytes = b""


class SharedLog(Protocol):
    """A log that another system keeps for the replicas of one cluster.

    Any call may raise `LogUnreachable`, and is then tried again by the caller; after `LogRefused`
    the replica stops and says why. Calls may overlap.
    """

    async def open(self) -> int:
        """Connect, and begin the log unless somebody has.

        Returns:
            Id of the cluster: a random number of 62 bits that whoever began the log has drawn.

        Raises:
            LogRefused: These are the wrong credentials, or a release with known faults.
        """

    async def close(self) -> None:
        """End all connections; what waits raises `LogUnreachable`."""

    async def append(self, name: str, seen: int, data: bytes) -> Appended:
        """Append a batch durably, unless one of that name is there, or ``seen`` is too long ago.

        That is when ``WINDOW`` batches or more have come since. Both are looked at, and the batch
        is written, at one moment. So it can be tried again however often, and however late a try
        arrives, the batch is there once.

        Raises:
            LogFull: There is no space.
        """

    async def end(self) -> int:
        """Give the last position, no older than this call: nothing acknowledged is behind it."""

    def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """Give the batches behind a position as they come, without a gap, until something breaks.

        Each list has at least one batch, and at most a few megabytes.

        Raises:
            LogTrimmed: The next one has been removed.
        """

    async def trim(self, until: int) -> None:
        """Remove the batches up to a position."""

    async def save_piece(self, snapshot: str, number: int, data: bytes) -> None:
        """Write a piece of a snapshot that does not count yet.

        Raises:
            LogFull: There is no space.
        """

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """Read a piece of a snapshot; None if that was removed, as another one counts now."""

    async def snapshot(self) -> SnapshotPlace | None:
        """Tell which snapshot counts; None if there is none yet."""

    async def publish_snapshot(self, new: SnapshotPlace, former: SnapshotPlace | None) -> bool:
        """Make a snapshot the one that counts, and remove the former one, at one moment.

        Returns:
            False if another one than ``former`` counts by now: then nothing has changed.
        """

    async def discard_snapshots(self) -> None:
        """Remove pieces of snapshots that never counted, of writers that have ended."""
