"""Open the target of a backup: a file that is replaced atomically, a pipe, or a device."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import select
import shutil
import stat
import sys
from typing import TYPE_CHECKING, Final, Protocol

from ..errors import ConnectFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

CANCELED: Final = "the backup was canceled"
PIECE_BYTES: Final = 4096
"""A pipe that is writable accepts this many bytes without blocking."""
POLL_SECONDS: Final = 0.1
LINKS_MAX: Final = 40  # As many symbolic links as Linux follows.
_WINDOWS_DEVICES: Final = "\\\\.\\"
"""On Windows, the absolute path of a named pipe or of a device such as NUL starts with this."""
_DESCRIPTOR: Final = re.compile(r"/(?:dev|proc/(?:self|[0-9]+))/fd/([0-9]+)")


class BackupSink(Protocol):
    """A binary file, or anything else with ``write``."""

    def write(self, data: bytes, /) -> object:
        """Write all of the data."""


@contextlib.contextmanager
def opened(target: str | os.PathLike[str], is_stopped: Callable[[], bool]) -> Iterator[BackupSink]:
    """Open the target of a backup; a file is complete and durable once the body succeeds.

    A regular file is replaced, after following symbolic links. Anything else is written directly.

    Args:
        target: The path.
        is_stopped: Returns whether to give up waiting for a reader.

    Raises:
        OSError: It can't be written.
        ConnectFailed: It has been stopped.
    """
    if sys.platform == "win32":  # It can poll only sockets, so a write to a pipe may block.
        if os.path.abspath(target).startswith(_WINDOWS_DEVICES):
            with open(target, "wb") as device:
                yield device
            return
    elif (stream := _open_stream(target, is_stopped)) is not None:
        with os.fdopen(stream, "wb", buffering=0):
            yield _SharedDescriptor(stream, is_stopped)
        return
    path = os.path.realpath(target)
    part = f"{path}.part"
    descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        with open(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        _rename(part, path)
    except BaseException:
        with contextlib.suppress(OSError):
            os.unlink(part)
        raise
    if sys.platform != "win32":  # There, `os.open` cannot open a folder.
        _sync_folder(path)


class _SharedDescriptor:
    """Writes to a descriptor that others share, and can be stopped while nobody reads."""

    def __init__(self, descriptor: int, is_stopped: Callable[[], bool]) -> None:
        self._descriptor = descriptor
        self._is_stopped = is_stopped

    def write(self, data: bytes, /) -> None:
        view = memoryview(data)
        while view:
            while not select.select([], [self._descriptor], [], POLL_SECONDS)[1]:
                if self._is_stopped():
                    raise ConnectFailed(CANCELED)
            view = view[os.write(self._descriptor, view[:PIECE_BYTES]) :]


def _open_stream(target: str | os.PathLike[str], is_stopped: Callable[[], bool]) -> int | None:
    """Open a pipe, device or descriptor; return None for a regular or missing file."""
    descriptor = descriptor_of(target)
    if descriptor is not None:
        return os.dup(descriptor)
    try:
        mode = os.stat(target).st_mode
    except FileNotFoundError:
        return None
    if stat.S_ISREG(mode):
        return None
    while True:
        try:  # Without a reader, opening a pipe would block forever.
            opened_descriptor = os.open(target, os.O_WRONLY | os.O_NONBLOCK)
        except OSError as error:
            if error.errno != errno.ENXIO or not stat.S_ISFIFO(mode):
                raise
            if is_stopped():
                raise ConnectFailed(CANCELED) from None
            select.select([], [], [], POLL_SECONDS)
        else:
            os.set_blocking(opened_descriptor, True)
            return opened_descriptor


def descriptor_of(target: str | os.PathLike[str]) -> int | None:
    """Return the open descriptor that a path such as /dev/stdout refers to, or None."""
    path = os.path.abspath(target)
    for _ in range(LINKS_MAX):
        if match := _DESCRIPTOR.fullmatch(path):
            return int(match[1])
        if not os.path.islink(path):
            return None
        path = os.path.normpath(os.path.join(os.path.dirname(path), os.readlink(path)))
    return None


def _rename(part: str, path: str) -> None:
    """Move a complete file into place; a target that is a mount point is overwritten instead."""
    try:
        os.replace(part, path)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        shutil.copyfile(part, path)
        os.unlink(part)


def _sync_folder(path: str) -> None:
    descriptor = os.open(os.path.dirname(path), os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # Some SMB mounts cannot sync it.
            raise
    finally:
        os.close(descriptor)
