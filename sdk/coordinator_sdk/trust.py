"""Read PEM files however they were saved, and build the TLS context for outgoing connections."""

from __future__ import annotations

import contextlib
import os
import ssl
import tempfile
from typing import TYPE_CHECKING, Any

from .files import text_of

if TYPE_CHECKING:
    from collections.abc import Iterator

BEGIN = "-----BEGIN "
_RECORD_BYTES = 16_384
"""The largest plain text of a TLS record (RFC 8446, section 5.1)."""


def pem_of(data: bytes) -> bytes:
    """Normalize PEM for OpenSSL: no byte-order mark, no UTF-16, no indentation.

    Anything else, such as DER, is returned unchanged.
    """
    try:
        text = text_of(data)
    except ValueError:
        return data
    if BEGIN not in text:
        return data
    return "".join(f"{line.strip()}\n" for line in text.splitlines()).encode()


def is_encrypted(data: bytes) -> bool:
    """Whether the private key in a PEM file needs a password."""
    return any(
        line.startswith((b"-----BEGIN ENCRYPTED PRIVATE KEY", b"Proc-Type: 4,ENCRYPTED"))
        for line in pem_of(data).splitlines()
    )


@contextlib.contextmanager
def _private_path() -> Iterator[str]:
    """Yield the path for a private temporary file, in memory if possible, as it may hold a key."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("pem"), "wb") as memory:
            yield f"/proc/self/fd/{memory.fileno()}"
    else:
        # Windows would not let OpenSSL open a `NamedTemporaryFile` that is still open here.
        with tempfile.TemporaryDirectory(prefix="pem-") as folder:
            yield os.path.join(folder, "copy.pem")


@contextlib.contextmanager
def readable_pem(path: str | os.PathLike[str]) -> Iterator[str]:
    """Yield a path that OpenSSL can read: the file itself, or a normalized temporary copy.

    Raises:
        OSError: The file cannot be read.
    """
    with open(path, "rb") as file:
        data = file.read()
    pem = pem_of(data)
    if pem.rstrip() == data.replace(b"\r\n", b"\n").rstrip():
        yield os.fspath(path)
        return
    with _private_path() as copy_path:
        with open(copy_path, "wb") as copy:
            copy.write(pem)
        yield copy_path


class _RecordReader(ssl.SSLObject):
    """Allocates only as much memory for a read as it can return.

    asyncio and uvloop ask for 256 KiB at a time, but OpenSSL returns at most one record. glibc
    would map, shrink and unmap so large a block for every message.
    """

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        return super().read(min(len, _RECORD_BYTES), buffer)


def _read_by_record(context: ssl.SSLContext) -> None:
    """Limit the reads of a context that this project has built, and never of an application's."""
    if context.sslobject_class is ssl.SSLObject:  # An application may have changed the default.
        context.sslobject_class = _RecordReader


def dialling_context(ca: str | os.PathLike[str] | None = None) -> ssl.SSLContext:
    """Build a context that trusts the certificates in a file, or the system's trust store.

    It verifies the same way on every Python version, and as members do. From 3.13 on, the default
    context rejects authorities without a key usage, such as those made by `openssl req -x509`.

    Raises:
        OSError: The file cannot be read.
        ssl.SSLError: The file contains no certificate.
    """
    if ca is None:
        context = ssl.create_default_context()
    else:
        with readable_pem(ca) as path:
            context = ssl.create_default_context(cafile=path)
    _read_by_record(context)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
