"""Header blocks are decoded according to HPACK, and validated once."""

from __future__ import annotations

import contextlib

import hpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.compat.etcd_v3.http2.headers import RequestHeadDecoder
from coordinator.net.grpc.frames import ConnectionBroken, H2Error, StreamBroken
from coordinator.net.grpc.hpack_decoder import BAD, KEPT, PLAIN, PSEUDO, HpackDecoder, classify

_NAMES = st.sampled_from([b":path", b"te", b"token", b"x-custom", b"grpc-timeout", b"user-agent"])
_HEADERS = st.lists(st.tuples(_NAMES, st.binary(max_size=200)), max_size=12)


@pytest.mark.medium
@given(st.lists(st.tuples(_HEADERS, st.booleans(), st.integers(0, 4096)), max_size=12))
def test_header_blocks_round_trip(
    blocks: list[tuple[list[tuple[bytes, bytes]], bool, int]],
) -> None:
    """Any output of hpack's encoder is decoded, with tables of any size."""
    encoder, decoder = hpack.Encoder(), HpackDecoder(1 << 20)
    for headers, huffman, size in blocks:
        encoder.header_table_size = size
        found = decoder.decode(encoder.encode(headers, huffman=huffman))
        assert [(one.name, one.value) for one in found] == headers


@pytest.mark.medium
@given(st.lists(st.binary(max_size=60), max_size=5))
def test_invalid_blocks_raise_only_a_connection_error(blocks: list[bytes]) -> None:
    """Bytes that are not a valid block raise one kind of error, and no other."""
    decoder = HpackDecoder(10_000)
    with contextlib.suppress(ConnectionBroken):
        for block in blocks:
            decoder.decode(block)


@pytest.mark.parametrize(
    "block",
    [
        b"\x80",  # index 0
        b"\xbe",  # beyond the tables
        b"\xff\xff\xff\xff\xff\xff\xff\xff",  # a number without end
        b"\x40\x05ab",  # a name cut off
        b"\x40",  # nothing at all
        b"\x40\x81\x00\x01a",  # a Huffman code that is none
        b"\x3f\xe2\x1f",  # a table of 4097 bytes
        b"\x82\x3e",  # a change of size amid the block
    ],
)
def test_each_malformed_block_is_a_compression_error(block: bytes) -> None:
    """Every kind of malformed block is a compression error."""
    with pytest.raises(ConnectionBroken) as error:
        HpackDecoder(10_000).decode(block)
    assert error.value.code is H2Error.COMPRESSION_ERROR


def test_the_dynamic_table_evicts_the_oldest_entries() -> None:
    """Entries beyond the table's size are evicted."""
    encoder, decoder = hpack.Encoder(), HpackDecoder(1 << 20)
    decoder.decode(encoder.encode([(b"x-0", b"v" * 2100)]))
    decoder.decode(encoder.encode([(b"x-1", b"v" * 2100)]))
    with pytest.raises(ConnectionBroken):
        decoder.decode(b"\xbf")
    assert decoder.decode(b"\xbe")[0].name == b"x-1"


@pytest.mark.parametrize(
    ("name", "value", "kind"),
    [
        (b":path", b"/", PSEUDO),
        (b"token", b"t", KEPT),
        (b"user-agent", b"a", PLAIN),
        (b"te", b"trailers", PLAIN),
        (b"te", b"gzip", BAD),
        (b"Upper", b"", BAD),
        (b"", b"", BAD),
        (b"sp ace", b"", BAD),
        (b"connection", b"x", BAD),
        (b"user-agent", b"a\nb", BAD),
        (b":path", b"/\0", BAD),
    ],
)
def test_headers_are_classified(name: bytes, value: bytes, kind: int) -> None:
    """A header is classified as pseudo, kept, plain or forbidden in a request."""
    assert classify(name, value).kind == kind


def test_a_table_change_invalidates_cached_blocks() -> None:
    """A block of indexes is served from the cache only while the indexes mean the same."""
    reader, encoder = RequestHeadDecoder(10_000), hpack.Encoder()
    base = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/one")]
    reader.read(encoder.encode(base))
    block = encoder.encode(base)
    assert reader.read(block).path == "/one"
    assert reader.read(block) is reader.read(block)
    reader.read(encoder.encode([*base[:2], (b":path", b"/two")]))
    assert reader.read(block).path == "/two"


def test_grpc_timeout_units_are_parsed() -> None:
    """Each unit of grpc-timeout is parsed; an invalid value is rejected."""
    base = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/one")]
    for text, seconds in ((b"2H", 7200), (b"3M", 180), (b"4S", 4), (b"5m", 0.005), (b"6u", 6e-6)):
        head = RequestHeadDecoder(10_000).read(
            hpack.Encoder().encode([*base, (b"grpc-timeout", text)])
        )
        assert head.timeout_s == pytest.approx(seconds)
    for wrong in (b"", b"5", b"m", b"123456789S", b"-1S"):
        with pytest.raises(StreamBroken):
            RequestHeadDecoder(10_000).read(
                hpack.Encoder().encode([*base, (b"grpc-timeout", wrong)])
            )
