"""The few file operations that storage needs, behind one small interface.

The log accesses the disk only through `Files`, so that tests and the simulator can substitute a
disk that fails, fills up or loses unsynced data.

Invariants: files are created with mode 0600 and directories with 0700; a name is durable only after
`sync_directory`.
"""

import contextlib
import errno
import os
import sys
from collections.abc import Iterator
from typing import Final, Protocol

from coordinator.storage.errors import DiskFull, StorageError, StorageFailed

FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700

UNSUPPORTED_ERRNOS: Final = frozenset({errno.EINVAL, errno.ENOTSUP, errno.ENOTTY})
"""The errors with which a file system says that it lacks a kind of sync; no write has failed."""
_NO_SPACE_ERRNOS: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


class Files(Protocol):
    """A disk. Every operation raises OSError as the operating system does."""

    def make_directory(self, path: str) -> None:
        """Create `path` (mode 0700) unless it exists; the parent must exist."""

    def names(self, directory: str) -> list[str]:
        """Return the names in `directory`, sorted."""

    def create(self, path: str) -> int:
        """Create an empty file (mode 0600), which must not exist, and return its descriptor."""

    def open(self, path: str) -> int:
        """Open an existing file for reading and writing and return its descriptor."""

    def close(self, fd: int) -> None:
        """Close a descriptor."""

    def size(self, fd: int) -> int:
        """Return the size of a file in bytes."""

    def read(self, fd: int, size: int, offset: int) -> bytes:
        """Return up to `size` bytes from `offset`; fewer at the end of the file."""

    def write(self, fd: int, data: bytes, offset: int) -> int:
        """Write at `offset` and return how many bytes were written, perhaps fewer than given."""

    def truncate(self, fd: int, size: int) -> None:
        """Truncate a file to `size` bytes, or extend it with zeros."""

    def sync_data(self, fd: int) -> None:
        """Make the content durable, but not the time stamps."""

    def sync(self, fd: int) -> None:
        """Make the content and all attributes durable."""

    def rename(self, source: str, target: str) -> None:
        """Rename a file atomically, replacing the target if it exists."""

    def unlink(self, path: str) -> None:
        """Remove a name."""

    def sync_directory(self, path: str) -> None:
        """Make the names in a directory durable."""


class DiskFiles:
    """The real disk."""

    def make_directory(self, path: str) -> None:
        """See `Files.make_directory`; also removes any permissions of group and others."""
        try:
            os.mkdir(path, DIRECTORY_MODE)
        except FileExistsError:
            if os.stat(path).st_mode & 0o077:
                os.chmod(path, DIRECTORY_MODE)

    def names(self, directory: str) -> list[str]:
        """See `Files.names`."""
        return sorted(os.listdir(directory))

    def create(self, path: str) -> int:
        """See `Files.create`."""
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, FILE_MODE)

    def open(self, path: str) -> int:
        """See `Files.open`."""
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def close(self, fd: int) -> None:
        """See `Files.close`."""
        os.close(fd)

    def size(self, fd: int) -> int:
        """See `Files.size`."""
        return os.fstat(fd).st_size

    def read(self, fd: int, size: int, offset: int) -> bytes:
        """See `Files.read`."""
        return os.pread(fd, size, offset)

    def write(self, fd: int, data: bytes, offset: int) -> int:
        """See `Files.write`."""
        return os.pwrite(fd, data, offset)

    def truncate(self, fd: int, size: int) -> None:
        """See `Files.truncate`."""
        os.ftruncate(fd, size)

    if sys.platform == "darwin":

        def sync_data(self, fd: int) -> None:
            """See `Files.sync_data`; on macOS, fsync alone does not flush the disk's cache."""
            import fcntl

            try:
                fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            except OSError as error:
                if error.errno not in UNSUPPORTED_ERRNOS:
                    raise
                os.fsync(fd)  # A network file system, such as SMB, offers nothing stronger.

        def sync(self, fd: int) -> None:
            """See `Files.sync`."""
            self.sync_data(fd)

    else:

        def sync_data(self, fd: int) -> None:
            """See `Files.sync_data`."""
            os.fdatasync(fd)

        def sync(self, fd: int) -> None:
            """See `Files.sync`."""
            os.fsync(fd)

    def rename(self, source: str, target: str) -> None:
        """See `Files.rename`."""
        os.replace(source, target)

    def unlink(self, path: str) -> None:
        """See `Files.unlink`."""
        os.unlink(path)

    def sync_directory(self, path: str) -> None:
        """See `Files.sync_directory`."""
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)


def is_no_space(error: OSError) -> bool:
    """Whether an error means that the file system is full, or the quota on it is used up."""
    return error.errno in _NO_SPACE_ERRNOS


def translate(error: OSError, action: str) -> StorageError:
    """Return the storage error for an operating system error.

    Args:
        error: The operating system's error.
        action: The failed action, as in "writing segment 7".
    """
    if is_no_space(error):
        return DiskFull(f"no space left while {action}: {error}")
    if isinstance(error, PermissionError) and (user := os.geteuid()):
        return StorageFailed(
            f"{action} failed: {error}; if the folder belongs to another user, run "
            f"`chown -R {user} FOLDER`, on the host if it is mounted in a container"
        )
    return StorageFailed(f"{action} failed: {error}")


@contextlib.contextmanager
def os_errors(action: str) -> Iterator[None]:
    """Raise an OSError of the block as a storage error; see `translate`."""
    try:
        yield
    except OSError as error:
        raise translate(error, action) from error


def write_all(files: Files, fd: int, data: bytes, offset: int) -> None:
    """Write all of `data` at `offset`, however many calls that takes.

    Raises:
        OSError: A write failed; some of the bytes may have been written.
    """
    written = files.write(fd, data, offset)
    while written < len(data):
        count = files.write(fd, data[written:], offset + written)
        if count <= 0:
            raise OSError(errno.EIO, "the write system call wrote 0 bytes")
        written += count


def read_file(files: Files, path: str) -> bytes:
    """Return the whole content of a file."""
    parts: list[bytes] = []
    fd = files.open(path)
    try:
        offset, size = 0, files.size(fd)
        while offset < size and (part := files.read(fd, size - offset, offset)):
            parts.append(part)
            offset += len(part)
    finally:
        files.close(fd)
    return parts[0] if len(parts) == 1 else b"".join(parts)


def sync_file(files: Files, path: str) -> None:
    """Make a file durable that was written through another descriptor."""
    fd = files.open(path)
    try:
        files.sync(fd)
    finally:
        files.close(fd)


def create_private_file(path: os.PathLike[str]) -> None:
    """Create an empty file with mode 0600 unless it exists; SQLite would use the umask."""
    os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE))


def discard(files: Files, path: str) -> None:
    """Remove a file if it exists."""
    with contextlib.suppress(FileNotFoundError):
        files.unlink(path)


def write_file(files: Files, directory: str, name: str, data: bytes) -> None:
    """Create or replace a small file atomically and durably.

    After a crash the file has either its old content or the new one.

    Raises:
        OSError: The disk failed; the old content is still there.
    """
    final = f"{directory}/{name}"
    temporary = f"{final}.tmp"
    discard(files, temporary)
    fd = files.create(temporary)
    try:
        write_all(files, fd, data, 0)
        files.sync(fd)
    finally:
        files.close(fd)
    files.rename(temporary, final)
    files.sync_directory(directory)
