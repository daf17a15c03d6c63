"""Decode HPACK header blocks, and classify each header once, when it enters the table. Pure.

A header that a client repeats by index is not checked again, so it costs almost nothing. The
Huffman codes and the static table come from the ``hpack`` package.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from hpack.exceptions import HPACKDecodingError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from coordinator.net.grpc.frames import ConnectionBroken, H2Error

TABLE_BYTES_MAX: Final = 4096
ENTRY_OVERHEAD_BYTES: Final = 32
INTEGER_BYTES_MAX: Final = 5

_NAME = re.compile(rb"[!#$%&'*+\-.^_`|~0-9a-z]+")
_BAD_VALUE = re.compile(rb"[\0\r\n]")
_HOP_BY_HOP = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_KEPT = frozenset(
    (
        b"content-type",
        b"content-length",
        b"grpc-encoding",
        b"grpc-timeout",
        b"token",
        b"authorization",
        b"hasleader",
        b"origin",
    )
)
"""The headers that the server uses; all others are checked and then dropped."""

PLAIN, KEPT, PSEUDO, BAD = 0, 1, 2, 3


class HeaderField(NamedTuple):
    """A header with its class: `PLAIN` (ignored), `KEPT` (used), `PSEUDO` or `BAD` (forbidden)."""

    name: bytes
    value: bytes
    kind: int


def classify(name: bytes, value: bytes) -> HeaderField:
    """Classify a header; `BAD` if requests may not have it."""
    if name[:1] == b":":
        kind = PSEUDO
    elif name in _KEPT:
        kind = KEPT
    elif _NAME.fullmatch(name) is None or name in _HOP_BY_HOP:
        kind = BAD
    elif name == b"te" and value != b"trailers":
        kind = BAD
    else:
        kind = PLAIN
    if _BAD_VALUE.search(value) is not None:
        kind = BAD
    return HeaderField(name, value, kind)


_STATIC = (classify(b"x", b""), *(classify(*entry) for entry in HeaderTable.STATIC_TABLE))
"""The static table, with indexes 1 to 61; the dynamic table begins at 62."""


def _broken(reason: str) -> ConnectionBroken:
    return ConnectionBroken(H2Error.COMPRESSION_ERROR, reason)


class HpackDecoder:
    """Decodes the blocks of one connection, in order.

    Args:
        list_bytes_max: Size limit of a block's decoded headers, with HPACK's overhead for each.

    Attributes:
        changes: Counts the changes of the dynamic table, each of which changes what indexes mean.
    """

    def __init__(self, list_bytes_max: int) -> None:
        self._list_bytes_max = list_bytes_max
        self._entries: list[HeaderField] = []
        self._bytes = 0
        self._bytes_max = TABLE_BYTES_MAX
        self.changes = 0

    def decode(self, block: bytes) -> list[HeaderField]:
        """Decode a block. Every block must be decoded, as later ones refer to it.

        Raises:
            ConnectionBroken: The block is invalid or too large.
        """
        headers: list[HeaderField] = []
        at, end, size = 0, len(block), 0
        static, entries = _STATIC, self._entries
        while at < end:
            lead = block[at]
            if lead & 0x80:  # An index.
                index, at = (lead & 0x7F, at + 1) if lead != 0xFF else _integer(block, at, 7)
                if 0 < index < 62:
                    header = static[index]
                else:
                    header = self._entry(index, entries)
            elif lead & 0x40:  # A literal that enters the table.
                header, at = self._literal(block, at, 6)
                self._insert(header)
            elif lead & 0x20:  # A table size update.
                if headers:
                    raise _broken("a table size update must come first in a header block")
                at = self._resize(block, at)
                continue
            else:
                header, at = self._literal(block, at, 4)
            size += len(header.name) + len(header.value) + ENTRY_OVERHEAD_BYTES
            if size > self._list_bytes_max:
                raise ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, "the headers are too large")
            headers.append(header)
        return headers

    def _entry(self, index: int, entries: list[HeaderField]) -> HeaderField:
        if index <= 0 or index - 62 >= len(entries):
            raise _broken("a header index is out of range")
        return entries[index - 62]

    def _literal(self, block: bytes, at: int, bits: int) -> tuple[HeaderField, int]:
        index, at = _integer(block, at, bits)
        if index:
            entry = _STATIC[index] if index < 62 else self._entry(index, self._entries)
            name = entry.name
        else:
            name, at = _text(block, at)
        value, at = _text(block, at)
        return classify(name, value), at

    def _insert(self, header: HeaderField) -> None:
        self.changes += 1
        self._entries.insert(0, header)
        self._bytes += len(header.name) + len(header.value) + ENTRY_OVERHEAD_BYTES
        if self._bytes > self._bytes_max:
            self._evict()

    def _resize(self, block: bytes, at: int) -> int:
        size, at = _integer(block, at, 5)
        if size > TABLE_BYTES_MAX:
            raise _broken("the HPACK dynamic table size exceeds the limit")
        self.changes += 1
        self._bytes_max = size
        self._evict()
        return at

    def _evict(self) -> None:
        while self._bytes > self._bytes_max:
            evicted = self._entries.pop()
            self._bytes -= len(evicted.name) + len(evicted.value) + ENTRY_OVERHEAD_BYTES


def _integer(block: bytes, at: int, bits: int) -> tuple[int, int]:
    prefix_max = (1 << bits) - 1
    number = block[at] & prefix_max
    at += 1
    if number < prefix_max:
        return number, at
    shift = 0
    while True:
        if at >= len(block) or shift >= 7 * INTEGER_BYTES_MAX:
            raise _broken("an HPACK integer is malformed")
        byte = block[at]
        at += 1
        number += (byte & 0x7F) << shift
        if byte < 0x80:
            return number, at
        shift += 7


def _text(block: bytes, at: int) -> tuple[bytes, int]:
    if at >= len(block):
        raise _broken("a header is truncated")
    is_huffman = block[at] & 0x80
    length, at = _integer(block, at, 7)
    text = block[at : at + length]
    if len(text) != length:
        raise _broken("a header is truncated")
    if is_huffman:
        try:
            text = decode_huffman(text)
        except HPACKDecodingError:
            raise _broken("a Huffman code is malformed") from None
    return text, at + length
