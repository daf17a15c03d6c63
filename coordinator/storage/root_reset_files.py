"""The files by which somebody with access to a data directory asks its member to reset root.

The command writes a request; the running member removes it, and writes the result. Whoever removes
the request decides its fate, so a request that the command withdraws is never carried out.
"""

from __future__ import annotations

import os
import tempfile
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from pathlib import Path

REQUEST: Final = "root-password.request"
RESULT: Final = "root-password.result"


class ResetRequest(msgspec.Struct, frozen=True):
    """A request to replace root's password.

    Attributes:
        id: A random text that its result repeats.
        password_hash: The hash of the new password.
        expires_ms: Unix time from which it is ignored, in case the command could not withdraw it.
        author: The user of the operating system who asks.
    """

    id: str
    password_hash: str
    expires_ms: int
    author: str


class ResetResult(msgspec.Struct, frozen=True):
    """The outcome of the request with this ``id``; ``error`` is empty after a success."""

    id: str
    error: str = ""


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


def take_request(folder: Path) -> ResetRequest | None:
    """Read and remove the request; None if it was withdrawn.

    Raises:
        OSError: It cannot be read.
        msgspec.DecodeError: It is malformed, and has been removed.
    """
    try:
        content = (folder / REQUEST).read_bytes()
    except FileNotFoundError:
        return None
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
    """Write a private file atomically, so that the owner of its directory can read it."""
    descriptor, part = tempfile.mkstemp(prefix=f"{path.name}.", dir=path.parent)
    try:
        with open(descriptor, "wb") as file:
            if os.geteuid() == 0:
                os.fchown(descriptor, path.parent.stat().st_uid, -1)
            file.write(msgspec.json.encode(content))
        os.replace(part, path)
    except OSError:
        os.unlink(part)
        raise
