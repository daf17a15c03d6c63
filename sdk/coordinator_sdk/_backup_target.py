"""Where a backup goes: a file that appears once it is whole, or a pipe, a device, a descriptor."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import select
import shutil
import stat
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

PIECE_BYTES: Final = 4096
"""A pipe that takes anything takes as much without blocking."""
POLL_SECONDS: Final = 0.1
LINKS_MAX: Final = 40
_DESCRIPTOR: Final = re.compile(r"/(?:dev|proc/(?:self|[0-9]+))/fd/([0-9]+)")


class BackupSink(Protocol):
    """Takes bytes."""

    def write(self, data: bytes, /) -> object:
        """Take all of them."""


class GivenUp(Exception):
    """Whoever wanted the backup wants it no more."""


@contextlib.contextmanager
def opened(target: str | os.PathLike[str], is_stopped: Callable[[], bool]) -> Iterator[BackupSink]:
    """Open a target for a backup; on success it is whole and durable.

    A regular file is replaced, through links the one that they lead to. All else is written to.

    Args:
        target: The path.
        is_stopped: Whether to give up waiting for a reader.

    Raises:
        OSError: It can't be written.
        GivenUp: It has been stopped.
    """
    stream = _open_stream(target, is_stopped)
    if stream is not None:
        with os.fdopen(stream, "wb", buffering=0):
            yield _SharedDescriptor(stream, is_stopped)
        return
    path = os.path.realpath(target)
    part = f"{path}.part"
    descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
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
                    raise GivenUp
            view = view[os.write(self._descriptor, view[:PIECE_BYTES]) :]


def _open_stream(target: str | os.PathLike[str], is_stopped: Callable[[], bool]) -> int | None:
    """Open what is no regular file; None for one, and for what does not exist."""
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
        try:  # Without a reader, opening a pipe would block for ever.
            opened_descriptor = os.open(target, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            if error.errno != errno.ENXIO or not stat.S_ISFIFO(mode):
                raise
            if is_stopped():
                raise GivenUp from None
            select.select([], [], [], POLL_SECONDS)
        else:
            os.set_blocking(opened_descriptor, True)
            return opened_descriptor


def descriptor_of(target: str | os.PathLike[str]) -> int | None:
    """Tell which open descriptor a path such as /dev/stdout stands for; None for none."""
    path = os.path.abspath(target)
    for _ in range(LINKS_MAX):
        if match := _DESCRIPTOR.fullmatch(path):
            return int(match[1])
        if not os.path.islink(path):
            return None
        path = os.path.normpath(os.path.join(os.path.dirname(path), os.readlink(path)))
    return None


def _rename(part: str, path: str) -> None:
    """Give a complete file its name; one that is mounted there by itself is written over."""
    try:
        os.replace(part, path)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        shutil.copyfile(part, path)
        os.unlink(part)


def _sync_folder(path: str) -> None:
    descriptor = os.open(os.path.dirname(path), os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
