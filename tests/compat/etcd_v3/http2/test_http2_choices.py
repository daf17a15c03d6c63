"""Client options: a smaller header table, padding, compression, an origin."""

from __future__ import annotations

import asyncio
import gzip
from pathlib import Path
from typing import Any

import pytest

from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from tests.compat.etcd_v3.client import BIG, Grpc, Refused, connected
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")

PUT, RANGE, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch"


async def _unary(grpc: Grpc) -> None:
    assert (await grpc.call(PUT, key=b"k")).header.revision


async def _stream(grpc: Grpc) -> None:
    stream = grpc.stream(WATCH)
    stream.send(create_request={"key": b"k"})
    assert (await stream.receive()).created


async def _refused_call(grpc: Grpc) -> None:
    with pytest.raises(Refused, match="3: etcdserver: key is not provided"):
        await grpc.call(PUT)


async def _no_grpc(grpc: Grpc) -> None:
    stream = grpc.open(PUT, flags=frames.END_STREAM, __method="GET")
    with pytest.raises(Refused, match="405"):
        [payload async for payload in grpc.payloads(stream)]


@pytest.mark.parametrize("size", [0, 2048])
@pytest.mark.parametrize("first", [_unary, _stream, _refused_call, _no_grpc])
async def test_a_smaller_header_table_is_honoured(member: Running, size: int, first) -> None:
    """A client that sets a smaller header table gets a size update at once, whatever its first call
    is, and also if it changes the setting later."""
    async with connected(member.port, greets=False) as grpc:
        grpc.decoder.max_allowed_table_size = size
        windows = {frames.INITIAL_WINDOW_SIZE: BIG}
        grpc.start({frames.HEADER_TABLE_SIZE: size, **windows})
        await first(grpc)
        await _unary(grpc)
        grpc.send(frames.SETTINGS, 0, 0, frames.settings_frame({frames.HEADER_TABLE_SIZE: 0})[9:])
        grpc.decoder.max_allowed_table_size = 0
        await first(grpc)
        await _stream(grpc)


@pytest.mark.medium
async def test_padding_is_credited_back_to_the_window(grpc: Grpc) -> None:
    """A client that pads its frames can keep sending: the stream's window is fully restored."""
    stream = grpc.open(WATCH)
    message = METHODS[WATCH].request(progress_request={}).SerializeToString()
    piece = b"\xff" + b"\0" + len(message).to_bytes(4, "big") + message + bytes(255)
    window, sent = frames.STREAM_WINDOW, 0
    async with asyncio.timeout(20):
        while sent < 2 * frames.STREAM_WINDOW:
            while window < len(piece):
                frame = await grpc.frame(stream)
                assert frame is not None
                if frame.kind == frames.WINDOW_UPDATE:
                    window += int.from_bytes(frame.payload, "big")
            grpc.send(frames.DATA, frames.PADDED, stream, piece)
            window -= len(piece)
            sent += len(piece)


def _packed(message: Any) -> bytes:
    body = gzip.compress(message.SerializeToString())
    return b"\1" + len(body).to_bytes(4, "big") + body


async def test_messages_may_be_compressed(grpc: Grpc) -> None:
    """gzip is accepted in unary calls and streams; each message has its own compression flag."""
    announced = ("grpc-encoding", "gzip")
    value = b"v" * 100_000
    stream = grpc.open(PUT, announced)
    put = METHODS[PUT].request(key=b"packed", value=value)
    grpc.send(frames.DATA, frames.END_STREAM, stream, _packed(put))
    revision = (await grpc.answer(stream, PUT)).header.revision
    found = await grpc.call(RANGE, announced, key=b"packed")
    assert found.kvs[0].value == value
    watch = grpc.stream(WATCH, announced)
    create = {"key": b"packed", "start_revision": revision}
    grpc.send(frames.DATA, 0, watch.id, _packed(METHODS[WATCH].request(create_request=create)))
    assert (await watch.receive()).created
    assert (await watch.receive()).events[0].kv.value == value


@pytest.mark.parametrize(
    ("encoding", "body", "text"),
    [
        ("gzip", b"nonsense", "13: grpc: failed to decompress the received message"),
        (
            "gzip",
            gzip.compress(b"half", mtime=0)[:-9],
            "13: grpc: failed to decompress .*: unexpected EOF",
        ),
        ("gzip", gzip.compress(bytes(1 << 24)), "8: grpc: received message after decompression"),
        (
            "identity",
            gzip.compress(b"", mtime=0),
            "13: grpc: compressed flag set with identity or empty",
        ),
        ("zstd", b"", '12: grpc: Decompressor is not installed for grpc-encoding "zstd"'),
    ],
)
async def test_undecompressable_messages_are_rejected(
    grpc: Grpc, encoding: str, body: bytes, text: str
) -> None:
    """Damaged, oversized and unannounced compression is rejected with the reason; the response to
    an unknown encoding lists the supported ones."""
    stream = grpc.open(PUT, ("grpc-encoding", encoding))
    message = b"\1" + len(body).to_bytes(4, "big") + body
    grpc.send(frames.DATA, frames.END_STREAM, stream, message)
    with pytest.raises(Refused, match=text):
        [payload async for payload in grpc.payloads(stream)]
    accepted = grpc.heads[stream][-1].get("grpc-accept-encoding")
    assert accepted == ("identity,gzip" if encoding == "zstd" else None)
    await _unary(grpc)


@pytest.mark.medium
async def test_only_allowed_origins_may_call_through_a_proxy(tmp_path: Path) -> None:
    """Pages whose origin is allowed may make calls through a proxy; others are refused."""
    async with (
        running(tmp_path, allowed_origins=("https://app.example",)) as member,
        connected(member.port) as grpc,
    ):
        assert (await grpc.call(PUT, ("origin", "https://APP.example"), key=b"k")).header.revision
        with pytest.raises(Refused, match="403"):
            await grpc.call(PUT, ("origin", "https://evil.example"), key=b"k")
