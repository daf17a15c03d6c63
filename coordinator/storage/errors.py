"""Errors of this member's storage.

Imports nothing. The tree is ordered by what the caller has to do about it:

    StorageError
    ├─ DiskFull           wait: the disk or the quota of the file system is full; nothing is lost
    ├─ StorageClosed      the log or the database was closed by its owner
    ├─ StorageFailed      stop the process: the disk failed and what it holds is unknown
    ├─ StorageDamaged     rebuild: data that was once durable cannot be read back
    │  ├─ LogDamaged      … the log, with file and offset
    │  ├─ StateDamaged    … the state database
    │  │  ├─ VersionDamaged  … one stored version; only what needs that version fails
    │  │  └─ MetadataDamaged … its metadata, without which a member cannot take part at all
    │  └─ ArchiveDamaged  … a snapshot stream or a backup file
    ├─ HistoryGone        ask for a revision that exists
    └─ DirectoryRefused   do not start on this data directory
       ├─ DirectoryInUse  … another process holds it
       ├─ DirectoryForeign … it belongs to another member, or to another program
       └─ SchemaTooNew    … a newer release wrote it
"""

from typing import Final

SPACE_RETRY_SECONDS: Final = 1.0
"""The pause before retrying after a full disk."""

REMEDY: Final = (
    "if a majority of the members is healthy, replace this one (`coordctl member remove`, then "
    "`coordctl member add`), and start it with an empty data directory. Otherwise, restore a "
    "backup on every member; never restore only one member of a cluster, and never delete a log "
    "segment. If state.db is intact, "
    "`coordctl snapshot salvage DATA_DIR FILE` makes a backup from it, without the last writes "
    "that had reached only the log"
)
"""The advice with which every message about damage ends."""


class StorageError(Exception):
    """Any failure of this member's storage."""


class DiskFull(StorageError):
    """The file system is full; the operation changed nothing and can be tried again."""


class StorageClosed(StorageError):
    """The log or the database has been closed; the operation was not carried out."""


class StorageFailed(StorageError):
    """The disk failed in a way that leaves its content unknown.

    After a failed fdatasync the kernel may have discarded the data and cleared the error, so
    nothing is retried: the process has to stop.
    """


class StorageDamaged(StorageError):
    """Data that was once durable is missing or altered; the member has to be rebuilt."""


class LogDamaged(StorageDamaged):
    """The log is damaged before its last batch.

    Attributes:
        path: The damaged segment.
        offset: Byte offset in it at which reading had to stop.
        reason: A short description of the damage.
    """

    def __init__(self, path: str, offset: int, reason: str) -> None:
        super().__init__(f"log segment {path} is damaged at offset {offset}: {reason}; {REMEDY}")
        self.path = path
        self.offset = offset
        self.reason = reason


class StateDamaged(StorageDamaged):
    """The state database cannot be read, or contradicts itself."""


class VersionDamaged(StateDamaged):
    """A stored version of a key does not match its checksum, or cannot be found.

    Attributes:
        revision: The revision of that version.
    """

    def __init__(self, key: bytes | None, revision: int) -> None:
        which = "some key at or before" if key is None else f"key {key!r:.200} at"
        super().__init__(
            f"the stored version of {which} revision {revision} is damaged: use "
            "another member or backup, and replace this member. On a single server, write the key "
            "again, and discard the history with `coordctl compaction`"
        )
        self.revision = revision


class MetadataDamaged(StateDamaged):
    """Metadata of the state database was altered, such as the applied index or the voters.

    With wrong metadata a member could harm the others, so it does not start.
    """


class ArchiveDamaged(StorageDamaged):
    """A snapshot stream or a backup file is incomplete or altered."""


class HistoryGone(StorageError):
    """A state does not contain the requested revision."""

    def __init__(self, revision: int, first: int, last: int) -> None:
        super().__init__(
            f"revision {revision} is not available; the available revisions are {max(1, first)} "
            f"to {last}"
        )


class DirectoryRefused(StorageError):
    """The process must not start on this data directory."""


class DirectoryInUse(DirectoryRefused):
    """Another process holds the lock of the data directory; `pid` is 0 if it is not known."""

    def __init__(self, path: str, pid: int) -> None:
        holder = f"process {pid}" if pid else "another process"
        super().__init__(f"data directory {path} is in use by {holder}; stop it first")


class DirectoryForeign(DirectoryRefused):
    """The data directory belongs to another member or cluster, or is not ours at all."""


class SchemaTooNew(DirectoryRefused):
    """The state database, or another file, was written by a newer release."""

    def __init__(self, path: str, revision: str, newest: str) -> None:
        super().__init__(
            f"{path} has revision {revision}, but this release supports only up to {newest}; "
            "start the newer release again, or restore a backup taken before the upgrade"
        )
