"""Check the headers of HTTP/2 requests, and cache those that a client repeats. Pure.

Clients send the same headers with every call, after the first call as a few HPACK indexes. Such a
block is cached for as long as the HPACK table does not change.
"""

from __future__ import annotations

import re
from typing import Final

from coordinator.compat.etcd_v3.http2.compression import IDENTITY
from coordinator.net.grpc.frames import StreamBroken
from coordinator.net.grpc.hpack_decoder import BAD, KEPT, PSEUDO, HeaderField, HpackDecoder

CACHED_BLOCKS_MAX: Final = 256
CACHED_BLOCK_BYTES_MAX: Final = 512
"""The largest header block that is cached."""
TIMEOUT_SECONDS_MAX: Final = 10**7
_TIMEOUT = re.compile(rb"([0-9]{1,8})([HMSmun])")
_UNITS = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_GRPC_TYPES: Final = (b"application/grpc", b"application/grpc+", b"application/grpc;")
_PSEUDO: Final = (b":method", b":scheme", b":authority", b":path")


class RequestHead:
    """The checked headers of one request.

    Attributes:
        method: The HTTP method.
        path: The path of the gRPC method.
        is_grpc: Whether its content type is that of gRPC.
        encoding: How its messages may be compressed.
        content_length: The declared size of its body; -1 if there is none, 0 if it is malformed.
        credential: The caller's token; empty if there is none.
        origin: The origin of the web page that made it; None for other clients.
        needs_leader: Whether it is to be refused while the member has no leader.
        timeout_s: The call's timeout; None if it has none.
    """

    __slots__ = (
        "content_length",
        "credential",
        "encoding",
        "is_grpc",
        "method",
        "needs_leader",
        "origin",
        "path",
        "timeout_s",
    )

    def __init__(self, method: bytes, path: bytes, fields: dict[bytes, bytes]) -> None:
        self.method = method
        self.path = path.decode("latin-1")
        self.is_grpc = fields.get(b"content-type", b"")[:17] in _GRPC_TYPES
        self.encoding = fields.get(b"grpc-encoding", IDENTITY)
        self.content_length = _length(fields.get(b"content-length"))
        self.credential = fields.get(b"token") or fields.get(b"authorization") or b""
        self.origin = fields.get(b"origin")
        self.needs_leader = fields.get(b"hasleader") == b"true"
        self.timeout_s = _seconds(fields.get(b"grpc-timeout"))


def parse_timeout(text: bytes) -> float | None:
    """Parse the header ``grpc-timeout``; None if it is malformed."""
    match = _TIMEOUT.fullmatch(text)
    return min(int(match[1]) * _UNITS[match[2]], TIMEOUT_SECONDS_MAX) if match is not None else None


def _length(text: bytes | None) -> int:
    if text is None:
        return -1
    return int(text) if text.isdigit() and len(text) < 19 else 0


def _seconds(text: bytes | None) -> float | None:
    if text is None:
        return None
    timeout = parse_timeout(text)
    if timeout is None:
        raise StreamBroken("grpc-timeout is malformed")
    return timeout


class RequestHeadDecoder:
    """Decodes the header blocks of one connection, in order.

    Args:
        list_bytes_max: Size limit of a request's decoded headers, with HPACK's overhead for each.
    """

    def __init__(self, list_bytes_max: int) -> None:
        self._decoder = HpackDecoder(list_bytes_max)
        self._cached_heads: dict[bytes, RequestHead] = {}

    def read(self, block: bytes) -> RequestHead:
        """Decode and check the headers of a request.

        Raises:
            ConnectionBroken: The block is invalid or too large.
            StreamBroken: The request is malformed; later blocks can still be read.
        """
        cached_head = self._cached_heads.get(block)
        if cached_head is not None:
            return cached_head
        changes = self._decoder.changes
        head = request_head(self.decode(block))
        # A cache hit skips decoding, so only blocks that leave the HPACK table alone are cached.
        if (
            self._decoder.changes == changes
            and len(block) <= CACHED_BLOCK_BYTES_MAX
            and len(self._cached_heads) < CACHED_BLOCKS_MAX
        ):
            self._cached_heads[block] = head
        return head

    def decode(self, block: bytes) -> list[HeaderField]:
        """Decode a header block. Every block must be decoded, as later ones refer to it.

        Raises:
            ConnectionBroken: As for `read`.
        """
        changes = self._decoder.changes
        decoded = self._decoder.decode(block)
        if self._decoder.changes != changes:
            self._cached_heads.clear()
        return decoded


def request_head(headers: list[HeaderField]) -> RequestHead:
    """Check the headers of a request, and keep those that are used.

    Raises:
        StreamBroken: They are malformed.
    """
    pseudo: dict[bytes, bytes] = {}
    fields: dict[bytes, bytes] = {}
    has_seen_regular = False
    for name, value, kind in headers:
        if kind == PSEUDO:
            if has_seen_regular or name in pseudo or name not in _PSEUDO:
                raise StreamBroken("the pseudo-headers are invalid")
            pseudo[name] = value
            continue
        has_seen_regular = True
        if kind == KEPT:
            fields.setdefault(name, value)
        elif kind == BAD:
            raise StreamBroken("a header is malformed")
    if not pseudo.get(b":path") or b":method" not in pseudo or b":scheme" not in pseudo:
        raise StreamBroken("method, scheme and path are required")
    return RequestHead(pseudo[b":method"], pseudo[b":path"], fields)
