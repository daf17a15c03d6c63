"""The data directory of a replica on a shared log, which is only a cache.

Layout:

    lock            held by the running process, contains its process id
    replica         replica id, directory id and cluster id
    state.db        the state database
    before-failover/  the state database from before the last failover that lost commits
    tls/            self-generated certificates

Anything that is missing or damaged here is restored from the shared log.

A replica that starts with a copy of another replica's directory exits, and gets a new id at its
next start.
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path

from coordinator.storage.errors import DirectoryForeign
from coordinator.storage.files import DiskFiles, Files, discard, os_errors, read_file, write_file
from coordinator.storage.identity import (
    REPLICA,
    DataDirectory,
    MemberIdentity,
    decode_identity,
    encode_identity,
    lock_directory,
    new_identity,
    refuse_foreign,
)
from coordinator.storage.snapshot import INSTALL_SUFFIX
from coordinator.wire.command import FORMAT


class ReplicaDirectory(DataDirectory):
    """The data directory of a replica, locked by this process. Get one from `open`."""

    @classmethod
    def open(cls, path: str | os.PathLike[str], files: Files | None = None) -> "ReplicaDirectory":
        """Lock a data directory, creating it if necessary, and read its identity.

        Raises:
            DirectoryInUse: Another process has locked it.
            DirectoryForeign: It holds files of another program, or a member with its own log.
            DiskFull: The disk is full.
            StorageFailed: The disk failed, or permissions are missing.
        """
        files = files or DiskFiles()
        folder = Path(path)
        if (folder / "log" / "identity").exists():
            raise DirectoryForeign(
                f"{folder} contains the data of a Raft member, but this process uses a "
                "shared log: use another --data-dir. To move the cluster, save a backup with "
                "`coordctl snapshot save`, and restore it into the shared log"
            )
        refuse_foreign(folder)
        with os_errors(f"opening data directory {folder}"):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(PermissionError):  # A mounted volume may belong to another user.
                files.make_directory(str(folder))
            directory = cls(folder, lock_directory(folder), files)
            try:
                directory._load_identity()
            except BaseException:
                directory.close()
                raise
        return directory

    def _load_identity(self) -> None:
        """Read the identity; if there is none, discard the state, which is useless without it."""
        path = self.path / REPLICA
        if os.path.exists(path):
            decoded = decode_identity(path, read_file(self._files, str(path)))
            if decoded is not None:
                self.identity, self.format = decoded
        if self.identity is None:
            self.forget_state()

    def forget_state(self) -> None:
        """Remove the state database, which must not be open."""
        for suffix in ("", "-wal", "-shm", INSTALL_SUFFIX):
            discard(self._files, f"{self.state_path}{suffix}")

    def set_state_aside(self) -> Path:
        """Move the closed state database into a folder, in place of an older copy; return that."""
        folder = self.path / "before-failover"
        with os_errors(f"moving the state to {folder}"):
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            for suffix in ("-wal", ""):
                with suppress(FileNotFoundError):
                    shutil.move(f"{self.state_path}{suffix}", folder)
        self.forget_state()
        return folder

    def forget_identity(self) -> None:
        """Remove the identity, so that the next start picks a new id and loads the log's state."""
        discard(self._files, str(self.path / REPLICA))

    def create_identity(self, member_id: int, cluster_id: int = 0) -> MemberIdentity:
        """See `DataDirectory.create_identity`; here it replaces an earlier identity."""
        return self._write_identity(new_identity(member_id, cluster_id))

    def _write_identity(self, identity: MemberIdentity) -> MemberIdentity:
        with os_errors(f"writing the identity of {self.path}"):
            content = encode_identity(identity, min(self.format, FORMAT))
            write_file(self._files, str(self.path), REPLICA, content)
        self.identity = identity
        return identity
