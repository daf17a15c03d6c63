"""The frame reader finds the frames that ``websockets`` writes, however they arrive."""

import pytest
from websockets.frames import Frame, Opcode

from coordinator.server.websocket.frames import INVALID, FrameReader

PAYLOAD_MAX = 70_000


def masked(opcode: Opcode, size: int) -> bytes:
    return Frame(opcode, b"x" * size).serialize(mask=True)


@pytest.mark.parametrize("read_bytes", [7, 4096, 1_000_000])
def test_frames_of_each_length_are_found_in_reads_of_any_size(read_bytes: int) -> None:
    sizes = [0, 1, 125, 126, 65_535, 65_536, PAYLOAD_MAX]
    data = b"".join(masked(Opcode.BINARY, size) for size in sizes)
    reader, payloads = FrameReader(), []
    for start in range(0, len(data), read_bytes):
        reader.feed(data[start : start + read_bytes])
        while reader.peek(PAYLOAD_MAX) is not None:
            payloads.append(reader.take_payload())
        reader.keep_rest()
    assert payloads == [b"x" * size for size in sizes]
    assert not reader.buffer


def test_a_frame_that_is_not_taken_waits_for_the_next_feed() -> None:
    reader, ping = FrameReader(), masked(Opcode.PING, 3)
    reader.feed(ping)
    assert reader.peek(PAYLOAD_MAX) == ping[0]
    assert not reader.keep_rest()
    reader.feed(b"")
    assert reader.peek(PAYLOAD_MAX) == ping[0]
    assert reader.take_frame() == ping
    assert reader.keep_rest()


@pytest.mark.parametrize(
    ("data", "header_bytes"),
    [
        (Frame(Opcode.BINARY, b"").serialize(mask=False), 2),
        (Frame(Opcode.BINARY, b"x" * 20).serialize(mask=False), 6),
        (masked(Opcode.BINARY, PAYLOAD_MAX + 1)[:20], 14),
        (b"\x89" + masked(Opcode.BINARY, 126)[1:], 8),
    ],
    ids=["short and unmasked", "unmasked", "too long", "long control frame"],
)
def test_an_invalid_frame_is_recognized_by_its_header(data: bytes, header_bytes: int) -> None:
    reader = FrameReader()
    reader.feed(data)
    assert reader.peek(PAYLOAD_MAX) == INVALID
    assert reader.take_invalid() == data[:header_bytes]
    assert reader.peek(PAYLOAD_MAX) is None
