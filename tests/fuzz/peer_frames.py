"""The frames between members and the structs in them. An input is a read size, and a stream.

The input is also decoded as the body of each kind of frame, since a fuzzer rarely hits a checksum.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from coordinator.net.peers import frames
from coordinator.net.peers.frames import Kind, ProtocolViolation, SnapshotHead, SnapshotReady
from coordinator.net.peers.hello import encode_hello
from coordinator.net.peers.interfaces import PeerHello
from coordinator.wire import peer
from coordinator.wire.raft import Entry, Message, MessageType, Snapshot
from tests.fuzz import Parse
from tests.fuzz.harness import pieces

BODY_BYTES_MAX = 4096

_BODIES = [
    encode_hello(PeerHello(1, 2, 3, 4, 5, release="1.0", urls=("http://127.0.0.1:1",))),
    msgspec.msgpack.encode(SnapshotHead(b"id", 1, b"head")),
    msgspec.msgpack.encode(SnapshotReady(1, 8)),
    peer.encode_frame(
        peer.PeerFrame(
            placed=[peer.Placed(1, 0, 0, ("code", "text", {"limit": [1, {"a": 2.5}]}))],
            forwards=[peer.Forward(2, b"command")],
            renews=[peer.Renew(3, [4])],
            messages=[
                Message(MessageType.MSG_APP, 1, 2, 3, entries=[Entry(3, 4, data=b"x")]),
                Message(MessageType.MSG_SNAP, snapshot=Snapshot()),
            ],
            chains=[peer.ChainAt(5, b"chain")],
            relayed=[peer.Relayed("topics", b"data")],
        )
    ),
]
_STREAM = frames.PREAMBLE + b"".join(frames.encode(Kind.MESSAGE, body) for body in _BODIES)
SEEDS = [b"\0" + _STREAM, b"\3" + _STREAM, *(b"\0" + body for body in _BODIES)]
_NESTED = b"\x91" * 5000 + b"\0"
FAULTS = {
    "a hello whose release is not UTF-8": b"\0" + _BODIES[0].replace(b"1.0", b"1.\xff"),
    "a struct with a deeply nested unknown field": b"\0\x93\1\1" + _NESTED,
    "a frame with a deeply nested unknown field": b"\0\x9f" + b"\x90" * 14 + _NESTED,
}


def _read(stream: bytes, size: int) -> tuple[list[tuple[int, bytes]], bool]:
    reader, received = frames.FrameReader(BODY_BYTES_MAX), []
    try:
        for piece in pieces(stream, size):
            for frame in reader.feed(piece):
                received.append(frame)
    except ProtocolViolation:
        return received, False
    return received, True


def _decodes(body: bytes) -> bool:
    decoded: list[object] = []
    for kind in (PeerHello, SnapshotHead, SnapshotReady):
        with contextlib.suppress(ProtocolViolation):
            decoded.append(frames.decode(body, kind, "struct"))
    with contextlib.suppress(ValueError):
        decoded.append(peer.decode_frame(body))
    return bool(decoded)


def parse(data: bytes) -> bool:
    """The frames do not depend on how the stream is split into reads."""
    size, stream = sum(data[:1]), data[1:]
    received, is_intact = _read(stream, size)
    assert (received, is_intact) == _read(stream, 0)
    framed = frames.PREAMBLE + frames.encode(size, stream[:BODY_BYTES_MAX])
    assert _read(framed, size) == ([(size, stream[:BODY_BYTES_MAX])], True)
    return _decodes(stream) or is_intact


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
