"""HPACK, compared with the ``hpack`` package. An input is header blocks, each after its length."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hpack

from coordinator.net.grpc.frames import ConnectionBroken
from coordinator.net.grpc.hpack_decoder import HpackDecoder
from tests.fuzz import Parse

LIST_BYTES_MAX = 16_384


def _seed(*, huffman: bool, table_bytes: int) -> bytes:
    encoder = hpack.Encoder()
    encoder.header_table_size = table_bytes
    headers = [(":method", "POST"), (":path", "/etcdserverpb.KV/Put"), ("token", "t" * 130)]
    lists: list[list[Any]] = [
        headers,
        headers,
        [("a", "b", True), ("te", "trailers")],
        headers[::-1],
    ]
    blocks = [encoder.encode(fields, huffman=huffman) for fields in lists]
    return b"".join(bytes([len(block)]) + block for block in blocks)


SEEDS = [_seed(huffman=coded, table_bytes=size) for coded in (False, True) for size in (100, 4096)]
FAULTS = {"an integer with six continuation bytes": b"\7\x3f" + b"\x80" * 5 + b"\0"}


def parse(data: bytes) -> bool:
    """Both decoders return the same headers, or both refuse the block."""
    ours, theirs = HpackDecoder(LIST_BYTES_MAX), hpack.Decoder(LIST_BYTES_MAX)
    while data:
        block, data = data[1 : 1 + data[0]], data[1 + data[0] :]
        try:
            expected = [tuple(header) for header in theirs.decode(block, raw=True)]
        except hpack.HPACKError:
            expected = None
        try:
            decoded = [(header.name, header.value) for header in ours.decode(block)]
        except ConnectionBroken:
            decoded = None
        assert decoded == expected, (block, decoded, expected)
        if decoded is None:
            return False
    return True


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
