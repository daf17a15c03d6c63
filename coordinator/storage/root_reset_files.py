"""The files by which somebody with access to a data directory asks its member to reset root.

The command writes a request; the running member removes it, and writes the result. Whoever removes
the request decides its fate, so a request that the command withdraws is never carried out.

The command locks the directory while it waits. So commands take turns, and the member can tell that
one was killed.

Whatever the mode of the directory, a request counts only if it belongs to the member's own user, or
to the user who owned the state database when the member started, and so controlled that state
anyway. The two differ after the member's uid has changed. The superuser's request gets the owner,
group and read permissions of the database, so the member can read it.
"""

from __future__ import annotations

import fcntl
import os
import tempfile
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

REQUEST: Final = "root-password.request"
RESULT: Final = "root-password.result"
STATE: Final = "state.db"
"""A file that every member has, and can read."""


class ResetRequest(msgspec.Struct, frozen=True):
    """A request to replace root's password.

    Attributes:
        id: A random text that its result repeats.
        password_hash: The hash of the new password.
        expires_ms: Unix time from which it is ignored, because the command has stopped waiting.
        author: The user of the operating system who asks.
        init_cluster: The hexadecimal id of the cluster in which to also create root and enable
            authentication; empty for a reset.
    """

    id: str
    password_hash: str
    expires_ms: int
    author: str
    init_cluster: str = ""


class ResetResult(msgspec.Struct, frozen=True):
    """The outcome of the request with this ``id``; ``error`` is empty after a success."""

    id: str
    error: str = ""


@contextmanager
def try_lock(folder: Path) -> Iterator[bool]:
    """Lock a data directory for one reset; yield False if it is locked already."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_locked = True
        except BlockingIOError:
            is_locked = False
        yield is_locked
    finally:
        os.close(descriptor)


def is_awaited(folder: Path) -> bool:
    """Return whether a command waits for a result."""
    with try_lock(folder) as was_free:
        return not was_free


def write_request(folder: Path, request: ResetRequest) -> None:
    """Ask the member that runs in a data directory to reset root's password."""
    _write(folder / REQUEST, request)


def withdraw_request(folder: Path) -> bool:
    """Remove the request; return False if it is gone already."""
    try:
        (folder / REQUEST).unlink()
    except FileNotFoundError:
        return False
    return True


def state_owner(folder: Path) -> int | None:
    """Return the uid that owns the state database; None if there is none yet."""
    try:
        return (folder / STATE).stat().st_uid
    except OSError:
        return None


def take_request(folder: Path, trusted_uid: int | None = None) -> ResetRequest | None:
    """Read and remove the request; None if it was withdrawn, or belongs to another user.

    Args:
        folder: The data directory.
        trusted_uid: A user whose requests count, besides that of this process.

    Raises:
        OSError: It cannot be read.
        msgspec.DecodeError: It is malformed, and has been removed.
    """
    try:
        descriptor = os.open(folder / REQUEST, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    except FileNotFoundError:
        return None
    with open(descriptor, "rb") as file:
        if os.fstat(descriptor).st_uid not in (os.geteuid(), trusted_uid):
            return None
        content = file.read()
    return msgspec.json.decode(content, type=ResetRequest) if withdraw_request(folder) else None


def write_result(folder: Path, result: ResetResult) -> None:
    """Report the outcome of a request."""
    _write(folder / RESULT, result)


def take_result(folder: Path, id: str) -> ResetResult | None:
    """Read and remove the result of a request; None if there is none yet."""
    try:
        result = msgspec.json.decode((folder / RESULT).read_bytes(), type=ResetResult)
    except (FileNotFoundError, msgspec.DecodeError):
        return None
    if result.id != id:
        return None
    (folder / RESULT).unlink(missing_ok=True)
    return result


def _write(path: Path, content: msgspec.Struct) -> None:
    """Write a file atomically that the member can read, but nobody who can't read its state."""
    descriptor, part = tempfile.mkstemp(prefix=f"{path.name}.", dir=path.parent)
    try:
        with open(descriptor, "wb") as file:
            if os.geteuid() == 0:
                state = (path.parent / STATE).stat()
                os.fchown(descriptor, state.st_uid, state.st_gid)
                os.fchmod(descriptor, 0o600 | (state.st_mode & 0o044))
            file.write(msgspec.json.encode(content))
        os.replace(part, path)
    except OSError:
        os.unlink(part)
        raise
