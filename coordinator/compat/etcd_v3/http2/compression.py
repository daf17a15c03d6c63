"""Decompress the messages of gRPC clients. Pure."""

from __future__ import annotations

import zlib
from typing import Final

from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.net.grpc.codes import Code

IDENTITY: Final = b"identity"
GZIP: Final = b"gzip"
ENCODINGS: Final = (IDENTITY, GZIP)
"""The supported values of ``grpc-encoding``."""


def decompress(payload: bytes, bytes_max: int) -> bytes:
    """Decompress a gzip message.

    Args:
        payload: The compressed message.
        bytes_max: The size limit of the result; decompression stops there.

    Raises:
        StatusError: The message is corrupt or too large.
    """
    decompressor = zlib.decompressobj(16 + zlib.MAX_WBITS)
    try:
        message = decompressor.decompress(payload, bytes_max + 1)
    except zlib.error as error:
        raise _damaged(str(error)) from None
    if len(message) > bytes_max:
        text = f"grpc: received message after decompression larger than max {bytes_max}"
        raise StatusError(Code.RESOURCE_EXHAUSTED, text)
    if not decompressor.eof:
        raise _damaged("unexpected EOF")
    return message


def decompressed_size(payload: bytes, bytes_max: int) -> int:
    """Return the size of a gzip message, but stop counting just above ``bytes_max``.

    Raises:
        StatusError: The message is corrupt.
    """
    try:
        return len(zlib.decompressobj(16 + zlib.MAX_WBITS).decompress(payload, bytes_max + 1))
    except zlib.error as error:
        raise _damaged(str(error)) from None


def _damaged(reason: str) -> StatusError:
    text = f"grpc: failed to decompress the received message: {reason}"
    return StatusError(Code.INTERNAL, text)
