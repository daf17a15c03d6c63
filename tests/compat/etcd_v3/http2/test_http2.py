"""HTTP/2: protocol errors, limits and flood protection."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator.compat.etcd_v3.http2.connection import (
    CONTINUATIONS_MAX,
    FRAME_BUDGET,
    RESET_BUDGET,
)
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.net.grpc.frames import H2Error
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.state.keyspace.support import lags
from tests.support.member import Running, few, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PUT, RANGE, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch"
ENDS = frames.END_HEADERS | frames.END_STREAM


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def strict(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with small limits."""
    limits = few(streams_per_connection=3, header_bytes=2000, output_bytes=1 << 20)
    async with running(tmp_path_factory.mktemp("strict"), limits=limits) as made:
        yield made


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def hasty(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with little patience."""
    limits = few(header_s=0.3, ping_s=0.2, silence_s=0.6)
    async with running(tmp_path_factory.mktemp("hasty"), limits=limits) as made:
        yield made


async def ended(grpc: Grpc) -> H2Error | None:
    """Wait until the server has closed; give the code of its GOAWAY."""
    await grpc.closed.wait()
    return H2Error(grpc.goaway.code) if grpc.goaway is not None else None


async def works(grpc: Grpc) -> None:
    """The connection still serves calls."""
    assert (await grpc.call(PUT, key=b"works")).header.revision


# ---------------------------------------------------------------- beginning


async def test_one_port_serves_http2_and_http1(member: Running) -> None:
    """A connection's first bytes distinguish HTTP/2 from HTTP/1.1, however they are split."""
    assert (await member.request("GET", "/health")).status == 200
    async with connected(member.port, greets=False) as grpc:
        for byte in frames.PREFACE:
            grpc.writer.write(bytes((byte,)))
            await grpc.writer.drain()
        grpc.writer.write(frames.settings_frame({}))
        await works(grpc)
    async with member.raw() as raw:
        raw.send(b"P")
        raw.send(b"OST /v3/kv/range HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 2\r\n\r\n{}")
        assert (await raw.answer()).status == 400


async def test_connections_are_counted_until_they_end(member: Running) -> None:
    """A connection that switched to HTTP/2 counts once, until it closes."""
    connection_slots = member.serving.connection_slots
    before = connection_slots.connections
    async with connected(member.port) as grpc:
        await works(grpc)
        assert connection_slots.connections == before + 1
    await until(lambda: connection_slots.connections == before)


@pytest.mark.parametrize(
    "data",
    [
        frames.PREFACE[:18] + b"XX\r\n\r\n",
        frames.PREFACE + b"GET / HTTP/1.1\r\n\r\n",
        frames.PREFACE + frames.frame(frames.PING, 0, 0, b"12345678"),
        frames.PREFACE + frames.frame(frames.HEADERS, ENDS, 1, b"\x82"),
    ],
)
async def test_an_invalid_preface_closes_the_connection(member: Running, data: bytes) -> None:
    """A connection that does not begin as HTTP/2 requires is closed."""
    async with connected(member.port, greets=False) as grpc:
        grpc.writer.write(data)
        if data.startswith(frames.PREFACE):
            assert await ended(grpc) in (H2Error.PROTOCOL_ERROR, H2Error.FRAME_SIZE_ERROR)
        else:
            await grpc.closed.wait()


@pytest.mark.medium
async def test_silence_after_the_preface_closes_the_connection(hasty: Running) -> None:
    """A client that sends nothing after the preface is disconnected."""
    async with connected(hasty.port, greets=False) as grpc:
        grpc.writer.write(frames.PREFACE)
        assert await ended(grpc) is None


# ---------------------------------------------------------------- strictness


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> Callable[[Grpc], None]:
    return lambda grpc: grpc.send(kind, flags, stream, payload)


_BREACHES: list[tuple[str, Callable[[Grpc], None], H2Error]] = [
    ("settings of a stream", _frame(frames.SETTINGS, 0, 1), H2Error.PROTOCOL_ERROR),
    ("settings cut off", _frame(frames.SETTINGS, 0, 0, b"12345"), H2Error.FRAME_SIZE_ERROR),
    ("ack with payload", _frame(frames.SETTINGS, 1, 0, b"123456"), H2Error.FRAME_SIZE_ERROR),
    (
        "push is 2",
        _frame(frames.SETTINGS, 0, 0, struct.pack(">HL", 2, 2)),
        H2Error.PROTOCOL_ERROR,
    ),
    (
        "window too large",
        _frame(frames.SETTINGS, 0, 0, struct.pack(">HL", 4, 1 << 31)),
        H2Error.FLOW_CONTROL_ERROR,
    ),
    (
        "frames too small",
        _frame(frames.SETTINGS, 0, 0, struct.pack(">HL", 5, 100)),
        H2Error.PROTOCOL_ERROR,
    ),
    ("ping of a stream", _frame(frames.PING, 0, 1, b"12345678"), H2Error.PROTOCOL_ERROR),
    ("short ping", _frame(frames.PING, 0, 0, b"1234"), H2Error.FRAME_SIZE_ERROR),
    ("even stream", _frame(frames.HEADERS, ENDS, 2, b"\x82"), H2Error.PROTOCOL_ERROR),
    ("stream 0", _frame(frames.HEADERS, ENDS, 0, b"\x82"), H2Error.PROTOCOL_ERROR),
    ("data of stream 0", _frame(frames.DATA, 0, 0, b"x"), H2Error.PROTOCOL_ERROR),
    ("data of no stream", _frame(frames.DATA, 0, 99, b"x"), H2Error.PROTOCOL_ERROR),
    ("reset of no stream", _frame(frames.RST_STREAM, 0, 99, b"0000"), H2Error.PROTOCOL_ERROR),
    ("short reset", _frame(frames.RST_STREAM, 0, 1, b"00"), H2Error.FRAME_SIZE_ERROR),
    ("push", _frame(frames.PUSH_PROMISE, 0, 1, b"0000"), H2Error.PROTOCOL_ERROR),
    ("continuation", _frame(frames.CONTINUATION, 0, 1, b""), H2Error.PROTOCOL_ERROR),
    ("window of no stream", _frame(frames.WINDOW_UPDATE, 0, 99, b"0001"), H2Error.PROTOCOL_ERROR),
    (
        "window by nothing",
        _frame(frames.WINDOW_UPDATE, 0, 0, bytes(4)),
        H2Error.PROTOCOL_ERROR,
    ),
    (
        "window overflows",
        _frame(frames.WINDOW_UPDATE, 0, 0, b"\x7f\xff\xff\xff"),
        H2Error.FLOW_CONTROL_ERROR,
    ),
    ("short priority", _frame(frames.PRIORITY, 0, 1, b"12"), H2Error.FRAME_SIZE_ERROR),
    ("priority of nothing", _frame(frames.PRIORITY, 0, 0, b"12345"), H2Error.PROTOCOL_ERROR),
    (
        "a stream depends on itself",
        _frame(frames.HEADERS, ENDS | frames.HAS_PRIORITY, 1, b"\0\0\0\1\0\x82"),
        H2Error.PROTOCOL_ERROR,
    ),
    (
        "padding longer than the frame",
        _frame(frames.HEADERS, ENDS | frames.PADDED, 1, b"\x09\x82"),
        H2Error.PROTOCOL_ERROR,
    ),
    ("headers that are none", _frame(frames.HEADERS, ENDS, 1, b"\xff"), H2Error.COMPRESSION_ERROR),
    ("a frame too large", _frame(frames.PING, 0, 0, bytes(16_385)), H2Error.FRAME_SIZE_ERROR),
    ("half a goaway", _frame(frames.GOAWAY, 0, 0, b"1234"), H2Error.PROTOCOL_ERROR),
]


@pytest.mark.parametrize(
    ("breach", "code"),
    [one[1:] for one in _BREACHES],
    ids=[one[0].replace(" ", "-") for one in _BREACHES],
)
async def test_protocol_violations_end_the_connection(
    grpc: Grpc, breach: Callable[[Grpc], None], code: H2Error
) -> None:
    """An invalid frame ends the connection with the error code that HTTP/2 specifies."""
    breach(grpc)
    assert await ended(grpc) is code


async def test_a_header_block_is_not_interrupted(grpc: Grpc) -> None:
    """No other frame is allowed between HEADERS and the end of its block."""
    grpc.send(frames.HEADERS, 0, 1, grpc.headers(PUT)[:3])
    grpc.send(frames.PING, 0, 0, b"12345678")
    assert await ended(grpc) is H2Error.PROTOCOL_ERROR


@pytest.mark.parametrize(
    "headers",
    [
        [(":method", "POST"), (":scheme", "http")],
        [(":method", "POST"), (":scheme", "http"), (":path", "")],
        [(":method", "POST"), (":path", PUT)],
        [(":path", PUT), (":scheme", "http"), (":method", "POST"), (":path", PUT)],
        [(":method", "POST"), (":scheme", "http"), ("te", "trailers"), (":path", PUT)],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), (":status", "200")],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), ("Upper", "case")],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), ("connection", "close")],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), ("te", "gzip")],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), ("a", "b\r\nc: d")],
        [(":method", "POST"), (":scheme", "http"), (":path", PUT), ("grpc-timeout", "soon")],
    ],
)
async def test_malformed_requests_are_reset(grpc: Grpc, headers: list[tuple[str, str]]) -> None:
    """A malformed request is reset; the connection stays open."""
    grpc.next_stream = 3
    grpc.send(frames.HEADERS, ENDS, 1, grpc.encoder.encode(headers))
    frame = await grpc.frame(1)
    assert frame is not None
    assert (frame.kind, frame.code) == (frames.RST_STREAM, H2Error.PROTOCOL_ERROR)
    await works(grpc)


async def test_data_after_the_end_is_refused(grpc: Grpc) -> None:
    """Nothing may follow the end of a request."""
    stream = grpc.open(WATCH)
    grpc.send(frames.DATA, frames.END_STREAM, stream)
    grpc.send(frames.DATA, 0, stream, b"x")
    with pytest.raises(Refused, match=f"reset: {H2Error.STREAM_CLOSED:d}"):
        [payload async for payload in grpc.payloads(stream)]
    await works(grpc)


async def test_a_wrong_content_length_resets_the_stream(grpc: Grpc) -> None:
    """A content-length that does not match the body resets the stream."""
    for length in ("3", "99"):
        stream = grpc.open(PUT, ("content-length", length))
        grpc.write(stream, METHODS[PUT].request(key=b"k"), last=True)
        with pytest.raises(Refused, match=f"reset: {H2Error.PROTOCOL_ERROR:d}"):
            [payload async for payload in grpc.payloads(stream)]
    message = METHODS[PUT].request(key=b"k")
    stream = grpc.open(PUT, ("content-length", str(5 + message.ByteSize())))
    grpc.write(stream, message, last=True)
    assert (await grpc.answer(stream, PUT)).header.revision


async def test_padding_priority_and_trailers_are_understood(grpc: Grpc) -> None:
    """Rarely used but valid HTTP/2 features are accepted."""
    block = grpc.headers(PUT)
    padded = b"\x05" + b"\0\0\0\0\x10" + block + bytes(5)
    flags = frames.END_HEADERS | frames.PADDED | frames.HAS_PRIORITY
    grpc.send(frames.HEADERS, flags, 1, padded)
    message = METHODS[PUT].request(key=b"padded").SerializeToString()
    body = b"\0" + len(message).to_bytes(4, "big") + message
    for at in range(len(body)):
        grpc.send(frames.DATA, frames.PADDED, 1, b"\x02" + body[at : at + 1] + bytes(2))
    grpc.send(frames.PRIORITY, 0, 1, b"\0\0\0\0\x01")
    grpc.send(0x42, 0, 1, b"unknown")
    grpc.send(frames.HEADERS, ENDS, 1, grpc.encoder.encode([("some", "trailer")]))
    assert (await grpc.answer(1, PUT)).header.revision
    grpc.next_stream = 3
    stream = grpc.open(PUT)
    grpc.send(frames.HEADERS, frames.END_HEADERS, stream, grpc.encoder.encode([("a", "b")]))
    with pytest.raises(Refused, match=f"reset: {H2Error.PROTOCOL_ERROR:d}"):
        [payload async for payload in grpc.payloads(stream)]


async def test_continuation_frames_are_accepted(grpc: Grpc) -> None:
    """A header block may continue in CONTINUATION frames."""
    block = grpc.headers(PUT)
    grpc.send(frames.HEADERS, 0, 1, block[:5])
    grpc.send(frames.CONTINUATION, 0, 1, block[5:9])
    grpc.send(frames.CONTINUATION, frames.END_HEADERS, 1, block[9:])
    grpc.write(1, METHODS[PUT].request(key=b"pieces"), last=True)
    assert (await grpc.answer(1, PUT)).header.revision


# ---------------------------------------------------------------- gRPC


@pytest.mark.parametrize(
    ("replaced", "status"),
    [
        ({"__method": "GET"}, "405"),
        ({"content_type": "application/json"}, "415"),
        ({"content_type": "application/grpcish"}, "415"),
        ({"origin": "http://evil.example"}, "403"),
    ],
)
async def test_a_non_grpc_request_gets_an_http_status(
    grpc: Grpc, replaced: dict[str, str], status: str
) -> None:
    """Other methods, other content types and web pages are rejected before any call is made."""
    stream = grpc.open(PUT, flags=frames.END_STREAM, **replaced)
    frame = await grpc.frame(stream)
    assert frame is not None
    assert grpc.heads[stream][0][":status"] == status
    await works(grpc)


async def test_a_call_after_the_clients_goaway_is_answered(grpc: Grpc) -> None:
    """A call that comes after the client's own GOAWAY is answered; then the connection ends."""
    grpc.send(frames.GOAWAY, 0, 0, bytes(8))
    await works(grpc)
    await grpc.closed.wait()


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b"", "the unary call has no request message"),
        (b"\0\0\0", "the last message is incomplete"),
        (b"\0\0\0\0\5abc", "the last message is incomplete"),
        (b"\0\0\0\0\0\0\0\0\0\0", "key is not provided"),
        (b"\0\0\0\0\3\x0a\x7fx", "error unmarshalling request"),
    ],
)
async def test_a_body_must_be_exactly_one_message(grpc: Grpc, body: bytes, text: str) -> None:
    """A body that is not exactly one message gets INTERNAL, as with gRPC's own servers."""
    stream = grpc.open(PUT)
    grpc.send(frames.DATA, frames.END_STREAM, stream, body)
    with pytest.raises(Refused, match=text) as error:
        [payload async for payload in grpc.payloads(stream)]
    assert error.value.code == (3 if "key" in text else 13)


async def test_a_deadline_ends_a_call(grpc: Grpc) -> None:
    """A call that misses its client's deadline ends with DEADLINE_EXCEEDED."""
    stream = grpc.stream(WATCH, ("grpc-timeout", "50m"))
    stream.send(create_request={"key": b"late"})
    assert (await stream.receive()).created
    with pytest.raises(Refused, match="4: context deadline exceeded"):
        await stream.receive()
    answer = await grpc.ask(PUT, METHODS[PUT].request(key=b"k"), ("grpc-timeout", "5S"))
    assert answer.header.revision


async def test_status_messages_are_percent_encoded(grpc: Grpc) -> None:
    """A status message with other than plain characters arrives escaped."""
    stream = grpc.open("/etcdserverpb.KV/100%\u00e9")
    with pytest.raises(Refused) as error:
        [payload async for payload in grpc.payloads(stream)]
    assert "%25" in error.value.message
    assert error.value.message.isascii()


# ---------------------------------------------------------------- limits and floods


@pytest.mark.medium
async def test_streams_have_a_limit(strict: Running) -> None:
    """One stream too many is refused, and may be tried again once another has ended."""
    async with connected(strict.port) as grpc:
        streams = [grpc.stream(WATCH) for _ in range(3)]
        stream = grpc.open(PUT)
        with pytest.raises(Refused, match=f"reset: {H2Error.REFUSED_STREAM:d}"):
            [payload async for payload in grpc.payloads(stream)]
        streams[0].reset()
        await works(grpc)


async def test_oversized_headers_end_the_connection(strict: Running) -> None:
    """Headers that are too large, compressed or decompressed, end the connection."""
    async with connected(strict.port) as grpc:
        grpc.open(PUT, ("large", "x" * 3000))
        assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM
    async with connected(strict.port) as grpc:
        grpc.open(PUT, *[("bomb", "x" * 60)] * 40)
        assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM


async def test_a_flood_of_continuations_is_stopped(grpc: Grpc) -> None:
    """A header block is bounded even if its CONTINUATION frames are empty."""
    grpc.send(frames.HEADERS, 0, 1, b"")
    for _ in range(CONTINUATIONS_MAX + 1):
        grpc.send(frames.CONTINUATION, 0, 1, b"")
    assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM


@pytest.mark.parametrize(
    "flood",
    [
        _frame(frames.PING, 0, 0, b"12345678"),
        _frame(frames.SETTINGS, 0, 0),
        _frame(frames.PRIORITY, 0, 1, b"\0\0\0\0\1"),
        _frame(frames.WINDOW_UPDATE, 0, 0, b"\0\0\0\1"),
        _frame(0x42, 0, 0),
    ],
    ids=["ping", "settings", "priority", "window", "unknown"],
)
async def test_a_flood_of_useless_frames_is_stopped(
    grpc: Grpc, flood: Callable[[Grpc], None]
) -> None:
    """A client that sends only frames that request nothing gets ENHANCE_YOUR_CALM."""
    await works(grpc)
    for _ in range(FRAME_BUDGET + 100):
        flood(grpc)
    assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM


async def test_empty_data_is_a_flood_too(grpc: Grpc) -> None:
    """DATA frames without data are counted."""
    stream = grpc.open(WATCH)
    for _ in range(FRAME_BUDGET + 100):
        grpc.send(frames.DATA, 0, stream)
    assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM


@pytest.mark.medium
async def test_rapid_resets_are_stopped(grpc: Grpc) -> None:
    """A client that keeps opening and immediately resetting calls gets ENHANCE_YOUR_CALM."""
    for _ in range(RESET_BUDGET + 1):
        grpc.stream(WATCH).reset()
    assert await ended(grpc) is H2Error.ENHANCE_YOUR_CALM


@pytest.mark.medium
async def test_answered_calls_refill_the_frame_budget(grpc: Grpc) -> None:
    """A client that pings with every response, as Go's does, is not treated as a flood."""
    for _ in range(FRAME_BUDGET // 2 + 100):
        grpc.send(frames.PING, 0, 0, b"12345678")
        grpc.send(frames.WINDOW_UPDATE, 0, 0, b"\0\0\0\1")
        assert (await grpc.call(RANGE, key=b"k", serializable=True)).header.revision


@pytest.mark.medium
async def test_a_silent_connection_is_closed(hasty: Running) -> None:
    """A client that does not answer pings is disconnected."""
    async with connected(hasty.port) as grpc:
        await works(grpc)
        grpc.send = lambda *_: None  # type: ignore[method-assign]
        assert await ended(grpc) is None


@pytest.mark.medium
async def test_an_idle_client_that_answers_pings_stays_connected(hasty: Running) -> None:
    """A client that answers pings may stay idle indefinitely."""
    async with connected(hasty.port) as grpc:
        for _ in range(6):
            frame = await grpc.frame(0)
            while frame is not None and frame.kind != frames.PING:
                frame = await grpc.frame(0)
        await works(grpc)


# ---------------------------------------------------------------- flow control


async def test_answers_wait_for_the_clients_windows(member: Running) -> None:
    """Sending respects the stream and connection windows; blocked streams then take turns."""
    async with connected(member.port, greets=False) as grpc:
        grpc.start({frames.INITIAL_WINDOW_SIZE: 100})
        grpc.replenishes = False
        stream = grpc.open(PUT)
        grpc.write(stream, METHODS[PUT].request(key=b"windows", value=b"x" * 1000), last=True)
        assert (await grpc.answer(stream, PUT)).header.revision
        streams = [grpc.open(RANGE) for _ in range(2)]
        for stream in streams:
            grpc.write(stream, METHODS[RANGE].request(key=b"windows"), last=True)
        bodies = dict.fromkeys(streams, b"")
        for stream in streams:
            while len(bodies[stream]) < 100:
                frame = await grpc.frame(stream)
                assert frame is not None
                bodies[stream] += frame.payload if frame.kind == frames.DATA else b""
            assert len(bodies[stream]) == 100
        grpc.send(frames.SETTINGS, 0, 0, struct.pack(">HL", frames.INITIAL_WINDOW_SIZE, 150))
        for stream in streams:
            frame = await grpc.frame(stream)
            assert frame is not None
            assert len(frame.payload) == 50
            grpc.writer.write(frames.window_update(stream, 5000))
            frame = await grpc.frame(stream)
            assert frame is not None
            assert frame.kind == frames.DATA


@pytest.mark.medium
async def test_a_slow_watcher_catches_up(member: Running) -> None:
    """A watcher that does not read grows no buffer, and later gets every event in order."""
    async with connected(member.port, greets=False) as slow, connected(member.port) as quick:
        slow.start({frames.INITIAL_WINDOW_SIZE: 1000})
        slow.replenishes = False
        stream = slow.stream(WATCH)
        stream.send(create_request={"key": b"slow/", "range_end": b"slow0"})
        assert (await stream.receive()).created
        for number in range(60):
            await quick.call(PUT, key=b"slow/%02d" % number, value=b"x" * 20_000)
        [(_, lag)] = lags(member.node.hub)
        assert lag.behind > 20
        slow.writer.write(frames.window_update(0, 1 << 24))
        slow.writer.write(frames.window_update(stream.id, 1 << 24))
        answer: list[bytes] = []
        while len(answer) < 60:
            answer += [event.kv.key for event in (await stream.receive()).events]
        assert answer == [b"slow/%02d" % number for number in range(60)]


@pytest.mark.medium
async def test_a_client_that_stalls_one_watch_stays_connected(hasty: Running) -> None:
    """A program that is busy with one event for long keeps its connection."""
    async with connected(hasty.port, greets=False) as slow, connected(hasty.port) as quick:
        slow.start({frames.INITIAL_WINDOW_SIZE: 1000})
        slow.replenishes = False
        stream = slow.stream(WATCH)
        stream.send(create_request={"key": b"busy"})
        assert (await stream.receive()).created
        for _ in range(20):
            await quick.call(PUT, key=b"busy", value=b"x" * 20_000)
        limits, pings = hasty.serving.limits, 0
        while pings * limits.ping_s < 2 * limits.silence_s:
            frame = await slow.frame(0)
            assert frame is not None, "the connection is closed"
            pings += frame.kind == frames.PING


@pytest.mark.medium
async def test_a_client_that_never_reads_is_disconnected(hasty: Running) -> None:
    """A client that reads none of its pending responses is disconnected after a while."""
    async with connected(hasty.port) as grpc:
        await grpc.call(PUT, key=b"unread", value=b"x" * 1_000_000)
    async with connected(hasty.port, greets=False) as grpc:
        grpc.start({frames.INITIAL_WINDOW_SIZE: 0})
        for _ in range(3):
            stream = grpc.open(RANGE)
            grpc.write(stream, METHODS[RANGE].request(key=b"unread"), last=True)
        await grpc.closed.wait()


@pytest.mark.medium
@pytest.mark.parametrize("size", [10, 400_000])
async def test_a_watch_gets_its_events_while_reads_keep_the_connection_full(member, grpc, size):
    """Large events also make the watch lag, so that it must catch up beside the reads."""
    await grpc.call(PUT, key=b"large", value=b"x" * 400_000)
    async with connected(member.port, greets=False) as reader, asyncio.timeout(30):
        reader.start({frames.INITIAL_WINDOW_SIZE: 65_535})
        reader.writer.write(frames.window_update(0, 1 << 24))
        watch = reader.stream(WATCH)
        watch.send(create_request={"key": b"beside-reads"})
        assert (await watch.receive()).created
        for _ in range(15):
            reader.write(reader.open(RANGE), METHODS[RANGE].request(key=b"large"), last=True)
        await works(reader)
        values = [b"%d" % number * size for number in range(4)]
        for value in values:
            await grpc.call(PUT, key=b"beside-reads", value=value)
        received = []
        while len(received) < len(values):
            received += [event.kv.value for event in (await watch.receive()).events]
        assert received == values


@pytest.mark.medium
async def test_stalled_watches_of_one_connection_share_a_small_reserve(member, grpc):
    async with connected(member.port, greets=False) as stalled:
        stalled.start({frames.INITIAL_WINDOW_SIZE: 1 << 20})
        stalled.replenishes = False
        for _ in range(50):
            watch = stalled.stream(WATCH)
            watch.send(create_request={"key": b"reserve"})
            assert (await watch.receive()).created
        await grpc.call(PUT, key=b"reserve", value=b"x" * 100_000)
        await works(grpc)
        assert len(lags(member.node.hub)) >= 45


@pytest.mark.medium
async def test_a_client_that_keeps_reading_stays_connected_while_its_queue_grows(hasty):
    async with connected(hasty.port, greets=False) as reader:
        reader.start({frames.INITIAL_WINDOW_SIZE: 1 << 24})
        await reader.call(PUT, key=b"growing", value=b"x" * 400_000)
        limits, pings = hasty.serving.limits, 0
        while pings * limits.ping_s < 3 * limits.silence_s:
            frame = await reader.frame(0)
            assert frame is not None, "the connection is closed"
            if frame.kind == frames.PING:
                pings += 1
                # Unlike a read, a write is answered even while the connection is full.
                put = METHODS[PUT].request(key=b"growing", ignore_value=True, prev_kv=True)
                reader.write(reader.open(PUT), put, last=True)
                reader.writer.write(frames.window_update(0, 100_000))


@pytest.mark.medium
async def test_small_answers_do_not_hide_that_a_client_has_stalled(hasty):
    """Its reads are deferred for as long as it stays connected."""
    async with connected(hasty.port, greets=False) as stalled:
        stalled.start({frames.INITIAL_WINDOW_SIZE: 1000})
        stalled.writer.write(frames.window_update(0, 1 << 24))
        await stalled.call(PUT, key=b"unread", value=b"x" * 400_000)
        for _ in range(8):
            stalled.write(stalled.open(RANGE), METHODS[RANGE].request(key=b"unread"), last=True)
        pings = 0
        while frame := await stalled.frame(0):
            pings += frame.kind == frames.PING
            assert pings < 50
            stalled.write(stalled.open(PUT), METHODS[PUT].request(key=b"small"), last=True)


@pytest.mark.medium
async def test_a_reading_client_gets_responses_of_any_size(strict: Running) -> None:
    """A client with large windows is not disconnected for data it has had no time to read."""
    async with connected(strict.port) as grpc:
        for number in range(16):
            await grpc.call(PUT, key=b"wide/%02d" % number, value=b"x" * 1_000_000)
        found = await grpc.call(RANGE, key=b"wide/", range_end=b"wide0")
        assert [len(kv.value) for kv in found.kvs] == [1_000_000] * 16


async def test_long_client_streams_are_replenished(grpc: Grpc) -> None:
    """A stream may carry any number of messages: its window is filled up again and again."""
    stream = grpc.stream(WATCH)
    key = b"k" * 100_000
    for number in range(1, 31):
        stream.send(create_request={"key": key, "watch_id": number})
        assert (await stream.receive()).watch_id == number


# ---------------------------------------------------------------- the end


@pytest.mark.medium
async def test_stopping_ends_streams_and_answers_calls(tmp_path_factory) -> None:
    """A stopping server sends GOAWAY, ends the streams, and closes."""
    async with running(tmp_path_factory.mktemp("stopping")) as member:
        async with connected(member.port) as grpc:
            await works(grpc)
            stream = grpc.stream(WATCH)
            stream.send(create_request={"key": b"k"})
            assert (await stream.receive()).created
            member.server.stop()
            with pytest.raises(Refused, match="14: etcdserver: server stopped"):
                await stream.receive()
            assert await ended(grpc) is H2Error.NO_ERROR


@pytest.mark.medium
async def test_a_goaway_of_the_client_closes_when_all_is_answered(grpc: Grpc) -> None:
    """After a client's GOAWAY its calls are still answered; then the connection ends."""
    stream = grpc.open(PUT)
    grpc.send(frames.GOAWAY, 0, 0, bytes(8))
    grpc.write(stream, METHODS[PUT].request(key=b"last"), last=True)
    assert (await grpc.answer(stream, PUT)).header.revision
    await grpc.closed.wait()


@pytest.mark.medium
async def test_concurrent_connections_are_independent(member: Running) -> None:
    """Connections do not disturb each other."""

    async def one(number: int) -> int:
        async with connected(member.port) as grpc:
            answers = [grpc.call(PUT, key=b"c/%d/%d" % (number, n)) for n in range(20)]
            return len(await asyncio.gather(*answers))

    assert await asyncio.gather(*map(one, range(20))) == [20] * 20


@pytest.mark.medium
async def test_unfinished_grpc_messages_are_evicted(tmp_path: Path) -> None:
    """Unfinished gRPC messages count with all other partial requests; an evicted call's error names
    the limit, and a call that ends early releases its bytes."""
    async with running(tmp_path, limits=few(unfinished_bytes=300_000)) as member:
        partial_requests = member.serving.partial_requests
        part = b"\0" + (200_000).to_bytes(4, "big") + b"x" * 10_000
        async with connected(member.port) as first, connected(member.port) as second:
            for grpc in first, second:
                stream = grpc.open(PUT)
                grpc.send(frames.DATA, 0, stream, part)
                for _ in range(13):
                    grpc.send(frames.DATA, 0, stream, b"x" * 10_000)
                held = 140_005 * (1 + (grpc is second))
                await until(lambda held=held: partial_requests.held_bytes == held)  # type: ignore[misc]
            late = second.open(PUT)
            second.send(frames.DATA, 0, late, part)
            await until(lambda: partial_requests.held_bytes == 290_015)
            second.send(frames.RST_STREAM, 0, late, (8).to_bytes(4, "big"))
            await until(lambda: partial_requests.held_bytes == 280_010)
            second.send(frames.DATA, 0, stream, b"x" * 10_000)
            second.send(frames.DATA, 0, stream, b"x" * 10_000)
            assert await ended(first) is H2Error.ENHANCE_YOUR_CALM
            assert first.goaway is not None
            assert b"unfinished_bytes" in first.goaway.payload
            await works(second)
        await until(lambda: partial_requests.held_bytes == 0)
        assert partial_requests.dropped == 1
