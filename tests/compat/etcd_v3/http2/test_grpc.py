"""gRPC calls without a network."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace
from typing import Any

from coordinator.compat.etcd_v3.calls import NO_METHOD
from coordinator.compat.etcd_v3.http2.connection import Http2Connection
from coordinator.compat.etcd_v3.http2.grpc_stream import GrpcStream


def test_a_large_answer_is_not_copied_for_each_frame() -> None:
    """The unsent rest of a message is a view, so sending takes linear time, not quadratic."""
    sent: list[bytes] = []
    connection: Any = SimpleNamespace(
        node=None,
        initial_window=65_535,
        limits=SimpleNamespace(request_bytes=1, output_bytes=1 << 30),
        send_window=1 << 30,
        frame_max=16_384,
        queued_bytes=0,
        ahead_bytes=0,
        has_room=True,
        write=sent.append,
        write_headers=lambda flags, stream, block: sent.append(block),
        credit_useful_frames=lambda count: None,
        block=lambda stream: None,
    )
    connection.write_queued = partial(Http2Connection.write_queued, connection)
    stream = GrpcStream(connection, 1, NO_METHOD)
    payload = bytes(range(256)) * 4096
    stream.send(payload)
    assert stream._pending is not None
    rest = stream._pending[0]
    assert isinstance(rest, memoryview)
    stream.send_window = 1 << 30
    while stream.pump():
        left = stream._pending[0]
        assert isinstance(left, memoryview)
        assert left.obj is rest.obj
    body = b"".join(frame[9:] for frame in sent[1:])
    assert body == b"\0" + len(payload).to_bytes(4, "big") + payload
    assert connection.queued_bytes == 0
