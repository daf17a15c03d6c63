"""Asks the kernel how much of a connection's output has reached the other side, and how fast.

The kernel buffers megabytes, and accepts more only after a large part of them has left. A slow
reader can therefore make progress for many seconds without the transport noticing.
"""

import asyncio
import contextlib
import socket
import struct
import sys
from typing import Final, NamedTuple

_TCP_INFO: Final = struct.Struct("=44xI72xQ")
"""`tcpi_last_data_sent` and `tcpi_bytes_acked` of `struct tcp_info` in linux/tcp.h."""
_RTT: Final = struct.Struct("=68xI")
"""`tcpi_rtt`: the smoothed round trip time, in microseconds."""


class Delivery(NamedTuple):
    """The time since the kernel last sent data, and the bytes that were acknowledged so far."""

    idle_ms: int = 0
    total_bytes: int = 0


def delivery_of(transport: asyncio.BaseTransport | None) -> Delivery:
    """Return a connection's progress; zeros if the system does not report it."""
    return Delivery(*_tcp_info(transport, _TCP_INFO))


def round_trip_s(transport: asyncio.BaseTransport) -> float | None:
    """Return the smoothed round trip time of a TCP connection in seconds; None if unknown."""
    (microseconds,) = _tcp_info(transport, _RTT) or (0,)
    return microseconds / 1e6 or None


def _tcp_info(transport: asyncio.BaseTransport | None, layout: struct.Struct) -> tuple[int, ...]:
    """Return some fields of `struct tcp_info`; none if the system does not report them."""
    if sys.platform == "linux" and transport and (link := transport.get_extra_info("socket")):
        with contextlib.suppress(OSError, ValueError, struct.error):
            return layout.unpack(link.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, layout.size))
    return ()


def lag_of(transport: asyncio.WriteTransport) -> int:
    """Return a number that falls while the other side reads a backlog."""
    return transport.get_write_buffer_size() - delivery_of(transport).total_bytes
