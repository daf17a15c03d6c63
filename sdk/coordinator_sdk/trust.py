"""Read PEM files however they were saved, and build the TLS context for outgoing connections."""

from __future__ import annotations

import contextlib
import os
import ssl
import tempfile
from typing import TYPE_CHECKING

from ._tls_records import read_by_record
from .files import text_of

if TYPE_CHECKING:
    from collections.abc import Iterator

BEGIN = "-----BEGIN "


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
    read_by_record(context)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
