"""A local copy on disk, so that a process that starts in an outage has it.

One file for each scope of a copy. It is replaced as a whole, so that processes may share it, and
has a digest: what is damaged, or of another format, counts as none and is replaced by the next.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import time
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from ._connection.clock import now
from .errors import InvalidRequest
from .protocol.kv import KeyValue
from .protocol.services import Instance

if TYPE_CHECKING:
    from ._copy import CopyScope

COPY_BYTES_MAX: Final = 64 << 20
"""What is larger is not kept on disk."""
LEFT_SECONDS: Final = 3600.0
"""So old is what a process left behind that was killed while it wrote."""
_HEAD: Final = b"coordinator copy 1\n"
_DIGEST_BYTES: Final = 32
_BOOT: Final = "/proc/sys/kernel/random/boot_id"


class StoredCopy(msgspec.Struct, array_like=True):
    """A copy as it lies on disk.

    Attributes:
        cluster: The cluster that it is from.
        revision: The revision of all of it.
        boot: The boot of the machine that `confirmed_at` counts from.
        confirmed_at: When the cluster last confirmed it, on the clock of that boot.
        confirmed_time: The same as the time of day.
        keys: The records.
        services: The instances, by service.
    """

    cluster: int
    revision: int
    boot: str
    confirmed_at: float
    confirmed_time: float
    keys: list[KeyValue]
    services: dict[str, list[Instance]]

    def age(self, boot: str, at: float, time_of_day: float) -> float:
        """Seconds since the cluster confirmed it; infinite if no clock can tell.

        Args:
            boot: The boot of the machine; empty if the system does not tell.
            at: The clock that counts from it.
            time_of_day: For a copy from before it, or of another machine.
        """
        if boot and boot == self.boot:
            return at - self.confirmed_at
        age = time_of_day - self.confirmed_time
        return age if age >= 0 else float("inf")


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(StoredCopy).decode


def boot_id() -> str:
    """Which boot of the machine this is; empty if the system does not tell."""
    try:
        return Path(_BOOT).read_text().strip()
    except OSError:
        return ""


class CopyFile:
    """The file of a copy.

    Args:
        folder: Where it lies; made if need be.
        scope: What the copy has.
        endpoints: The endpoints of its client: another cluster has another file.
    """

    def __init__(self, folder: str | os.PathLike[str], scope: CopyScope, endpoints: list[str]):
        try:
            self._folder = Path(folder)
        except TypeError:
            raise InvalidRequest(f"disk: expected a folder, got {folder!r}", field="disk") from None
        # Unlike the methods of `Path`, these don't raise where the folder can't be looked at.
        if os.path.exists(self._folder) and not os.path.isdir(self._folder):
            raise InvalidRequest(f"disk: {folder} is no folder", field="disk")
        name = sha256(_encode([scope, sorted(endpoints)])).hexdigest()[:16]
        self.path = self._folder / f"coordinator-{name}.copy"

    def read(self) -> tuple[StoredCopy, float] | None:
        """Read the copy, and its age in seconds; None if there is none.

        Raises:
            ValueError: The file is damaged, or no copy.
            OSError: It can't be read.
        """
        try:
            with self.path.open("rb") as file:
                content = file.read(COPY_BYTES_MAX + 1)
        except FileNotFoundError:
            return None
        body_at = len(_HEAD) + _DIGEST_BYTES
        digest, body = content[len(_HEAD) : body_at], content[body_at:]
        if not content.startswith(_HEAD) or sha256(body).digest() != digest:
            raise ValueError("it is damaged, or something else")
        copy = _decode(body)
        return copy, max(0.0, copy.age(boot_id(), now(), time.time()))

    def write(self, copy: StoredCopy) -> None:
        """Replace the copy; takes as long as the disk does.

        Raises:
            ValueError: It is too large.
            OSError: It can't be written.
        """
        body = _encode(copy)
        if len(body) > COPY_BYTES_MAX - len(_HEAD) - _DIGEST_BYTES:
            raise ValueError(f"it is larger than {COPY_BYTES_MAX >> 20} MiB")
        self._folder.mkdir(parents=True, exist_ok=True)
        beside = self.path.with_suffix(f".{secrets.token_hex(4)}")
        try:
            descriptor = os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with open(descriptor, "wb") as file:
                file.write(_HEAD + sha256(body).digest() + body)
                file.flush()
                os.fsync(file.fileno())
            beside.replace(self.path)
        except BaseException:
            beside.unlink(missing_ok=True)
            raise
        self._clean_up()

    def _clean_up(self) -> None:
        """Remove what processes left behind that were killed while they wrote."""
        with contextlib.suppress(OSError):
            for left in self._folder.glob(f"{self.path.stem}.*"):
                if left != self.path and time.time() - left.stat().st_mtime > LEFT_SECONDS:
                    left.unlink(missing_ok=True)
