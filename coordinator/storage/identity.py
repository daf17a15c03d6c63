"""The data directory of one member: its lock and its identity.

Layout:

    lock            held by the running process, contains its process id
    log/identity    member id, data-directory id and cluster id
    log/*.log       the Raft log, with term and vote
    log/spare       the preallocated next segment of the log
    state.db        the state database, updated asynchronously from the log
    contested       only if another cluster has this member's address; says what to do
    forced          only while --force-new-cluster has been applied, and not yet been omitted
    backup.tmp      a backup while it is being made
    tls/            self-generated certificates; may exist before anything else

The identity is stored with the log, not in the database. Both can be rebuilt from peers, but a
member that has lost its votes must not rejoin under its old id.

Invariants: at most one process uses the directory. The identity is written once the log exists, and
never changes, except that the cluster id may be filled in.
"""

import errno
import fcntl
import os
import secrets
from pathlib import Path
from typing import Final

import google_crc32c
import msgspec

from coordinator.storage.errors import (
    REMEDY,
    DirectoryForeign,
    DirectoryInUse,
    SchemaTooNew,
    StorageDamaged,
    StorageFailed,
)
from coordinator.storage.files import (
    FILE_MODE,
    DiskFiles,
    Files,
    discard,
    os_errors,
    read_file,
    write_file,
)
from coordinator.storage.segment import segment_sequence
from coordinator.wire.command import FORMAT

_LOCK: Final = "lock"
_LOG: Final = "log"
_STATE: Final = "state.db"
_IDENTITY: Final = "identity"
_BACKUP: Final = "backup.tmp"
_TLS: Final = "tls"
_CONTESTED: Final = "contested"
REPLICA: Final = "replica"
"""The name of the identity file in the directory of a replica on a shared log."""
_OWN_NAMES: Final = (_LOCK, _LOG, _STATE, "lost+found")


class MemberIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """The member that a data directory belongs to."""

    member_id: int
    """A positive 63-bit number."""
    directory_id: int
    """Chosen at random for each new directory, to distinguish it from others of the same member."""
    cluster_id: int
    """0 as long as the cluster is not known."""


class _IdentityFile(msgspec.Struct, kw_only=True):
    """The content of the identity file: the ids in hexadecimal, and a checksum over them.

    Attributes:
        format: The cluster's format; a release that does not know it must refuse the directory.
    """

    format: int
    member_id: str
    directory_id: str
    cluster_id: str
    checksum: str


def backup_path(data_dir: str | os.PathLike[str]) -> Path:
    """Return the path in a data directory at which a backup is built before it is sent."""
    return Path(data_dir) / _BACKUP


class DataDirectory:
    """A data directory locked by this process. Get one from `open`."""

    def __init__(self, path: Path, lock_fd: int, files: Files) -> None:
        self.path = path
        self.log_path = path / _LOG
        self.identity_path = self.log_path / _IDENTITY
        self.state_path = path / _STATE
        self.identity: MemberIdentity | None = None
        """None in a new directory."""
        self.format = 1
        """The cluster's format, as last recorded here."""
        self._lock_fd = lock_fd
        self._files = files

    @classmethod
    def open(cls, path: str | os.PathLike[str], files: Files | None = None) -> "DataDirectory":
        """Lock a data directory, creating it if necessary, and read its identity.

        Its parent must exist.

        Raises:
            DirectoryInUse: Another process has locked it.
            DirectoryForeign: It holds files of another program, or a replica's cache.
            StorageDamaged: Its identity is lost or altered.
            SchemaTooNew: A newer release wrote it.
            DiskFull: The disk is full.
            StorageFailed: The disk failed, or permissions are missing.
        """
        files = files or DiskFiles()
        folder = Path(path)
        with os_errors(f"opening data directory {folder}"):
            is_new = not folder.exists()
            if is_new and not folder.parent.exists():
                raise StorageFailed(
                    f"data directory {folder} cannot be created: {folder.parent} does not exist; "
                    "create it, or choose another data directory"
                )
            refuse_foreign(folder)
            _refuse_replica(folder)
            files.make_directory(str(folder))
            if is_new:
                files.sync_directory(str(folder.parent))
            lock_fd = lock_directory(folder)
            try:
                directory = cls(folder, lock_fd, files)
                files.make_directory(str(directory.log_path))
                files.sync_directory(str(folder))
                directory.identity = directory._read_identity()
                for suffix in ("", ".part"):
                    discard(files, f"{folder / _BACKUP}{suffix}")
            except BaseException:
                os.close(lock_fd)
                raise
        return directory

    def create_identity(self, member_id: int, cluster_id: int = 0) -> MemberIdentity:
        """Write the identity of a new directory, durably. Call this once the log exists.

        Args:
            member_id: The member.
            cluster_id: The cluster; 0 if it is not known yet.

        Raises:
            DirectoryForeign: The directory already has an identity.
            DiskFull: The disk is full.
            StorageFailed: The disk failed.
        """
        if self.identity is not None:
            raise DirectoryForeign(f"{self.path} belongs to member {self.identity.member_id:016x}")
        return self._write_identity(new_identity(member_id, cluster_id))

    def change_cluster(self, cluster_id: int) -> MemberIdentity:
        """Replace the cluster id in the identity, durably.

        Raises:
            DirectoryForeign: The directory does not belong to any member yet.
            DiskFull: The disk is full.
            StorageFailed: The disk failed.
        """
        return self._write_identity(msgspec.structs.replace(self.require(), cluster_id=cluster_id))

    def raise_format(self, format: int) -> None:
        """Record a newer cluster format durably, so that older releases refuse the directory.

        Raises:
            DirectoryForeign: The directory does not belong to any member yet.
            DiskFull: The disk is full.
            StorageFailed: The disk failed.
        """
        former, self.format = self.format, max(self.format, format)
        try:
            self._write_identity(self.require())
        except BaseException:
            self.format = former
            raise

    def contest(self, reason: str) -> None:
        """Record durably why this member must not serve again; see `refuse_if_contested`."""
        with os_errors(f"writing to {self.path}"):
            write_file(self._files, str(self.path), _CONTESTED, reason.encode())

    def refuse_if_contested(self) -> None:
        """Raise `DirectoryForeign` with the reason that `contest` has recorded, if any."""
        if _CONTESTED in self._files.names(str(self.path)):
            path = self.path / _CONTESTED
            reason = read_file(self._files, str(path)).decode(errors="replace")
            raise DirectoryForeign(f"{reason}, and delete {path}")

    def require(self) -> MemberIdentity:
        """Return the identity.

        Raises:
            DirectoryForeign: The directory does not belong to any member yet.
        """
        if self.identity is None:
            raise DirectoryForeign(f"data directory {self.path} does not belong to any member yet")
        return self.identity

    def close(self) -> None:
        """Release the lock."""
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
            self._lock_fd = -1

    def _read_identity(self) -> MemberIdentity | None:
        names = self._files.names(str(self.log_path))
        if _IDENTITY not in names:
            if self.state_path.exists():
                raise StorageDamaged(f"the identity file for {self.log_path} is missing; {REMEDY}")
            if Path(f"{self.state_path}.restore").exists():
                raise StorageDamaged(
                    f"a restore into {self.path} was interrupted: empty the directory, and run "
                    "the same `coordctl snapshot restore` again"
                )
            return None
        path = self.identity_path
        decoded = decode_identity(path, read_file(self._files, str(path)))
        if decoded is None:
            raise StorageDamaged(f"{path} is damaged; {REMEDY}")
        identity, self.format = decoded
        if not any(segment_sequence(name) for name in names):
            raise StorageDamaged(f"the log is missing from {self.log_path}; {REMEDY}")
        return identity

    def _write_identity(self, identity: MemberIdentity) -> MemberIdentity:
        with os_errors(f"writing the identity of {self.path}"):
            content = encode_identity(identity, self.format)
            write_file(self._files, str(self.log_path), _IDENTITY, content)
        self.identity = identity
        return identity


def refuse_foreign(folder: Path) -> None:
    """Refuse a directory that is not empty but holds none of our files."""
    try:
        names = [name for name in os.listdir(folder) if name != _TLS]
    except FileNotFoundError:
        return
    except NotADirectoryError:
        raise DirectoryForeign(f"{folder} is not a directory") from None
    if names and not any(name in _OWN_NAMES for name in names):
        raise DirectoryForeign(
            f"{folder} is not empty and contains no Coordinator data (found {sorted(names)[0]!r}); "
            "choose an empty directory"
        )


def refuse_nested(path: str | os.PathLike[str]) -> None:
    """Refuse to create a member directly inside the data directory of another member.

    The operator most likely means that member, for example after a restore into the parent. A new
    member would silently serve an empty cluster in its place, without authentication.

    Raises:
        DirectoryForeign: The directory holds no member, and its parent holds one.
    """
    folder = Path(os.path.abspath(path))
    is_used = os.path.exists(folder / _LOG / _IDENTITY) or os.path.exists(folder / _STATE)
    if not is_used and os.path.exists(folder.parent / _LOG / _IDENTITY):
        raise DirectoryForeign(
            f"{folder} has no member data, but its parent {folder.parent} does. To start that "
            f"member, use --data-dir {folder.parent}, or stop it and move its files into "
            f"{folder}. To create a new member, choose a directory elsewhere"
        )


def _refuse_replica(folder: Path) -> None:
    """Refuse a directory that is the cache of a replica on a shared log."""
    if (folder / REPLICA).exists():
        raise DirectoryForeign(
            f"{folder} is the cache of a replica on a shared log: specify that log with --engine, "
            "or choose another data directory. To move the cluster, save a backup with "
            "`coordctl snapshot save`, and restore it"
        )


def lock_directory(folder: Path) -> int:
    """Lock the directory, write our process id to the lock file, and return its descriptor."""
    fd = os.open(folder / _LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.ftruncate(fd, 0)
        os.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
    except OSError as error:
        holder = os.pread(fd, 20, 0).strip()
        os.close(fd)
        if error.errno not in (errno.EWOULDBLOCK, errno.EACCES):
            raise
        pid = int(holder) if holder.isdigit() else 0
        raise DirectoryInUse(str(folder), pid) from None
    return fd


def new_identity(member_id: int, cluster_id: int) -> MemberIdentity:
    """Make the identity of a new directory, with a random directory id."""
    directory_id = secrets.randbelow((1 << 63) - 1) + 1
    return MemberIdentity(member_id=member_id, directory_id=directory_id, cluster_id=cluster_id)


def encode_identity(identity: MemberIdentity, format: int) -> bytes:
    """Encode the identity file."""
    ids = [f"{number:016x}" for number in msgspec.structs.astuple(identity)]
    checksum = f"{google_crc32c.value(' '.join(ids).encode()):08x}"
    content = _IdentityFile(
        format=format,
        member_id=ids[0],
        directory_id=ids[1],
        cluster_id=ids[2],
        checksum=checksum,
    )
    return msgspec.json.format(msgspec.json.encode(content), indent=2) + b"\n"


def decode_identity(path: Path, content: bytes) -> tuple[MemberIdentity, int] | None:
    """Decode the identity file to the identity and the cluster's format; None if it is damaged."""
    try:
        facts = msgspec.json.decode(content, type=_IdentityFile)
        identity = MemberIdentity(
            member_id=int(facts.member_id, 16),
            directory_id=int(facts.directory_id, 16),
            cluster_id=int(facts.cluster_id, 16),
        )
    except (msgspec.DecodeError, ValueError):
        return None
    if facts.format > FORMAT:
        raise SchemaTooNew(str(path), f"format {facts.format}", f"format {FORMAT}")
    return (identity, facts.format) if encode_identity(identity, facts.format) == content else None
