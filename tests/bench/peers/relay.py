"""A loopback relay that delays every byte, as the link between two zones does."""

from __future__ import annotations

import contextlib
import select
import socket
import struct
import sys
import threading
import time
from collections import deque
from collections.abc import Sequence

HOST = "127.0.0.1"
CHUNK_BYTES = 65_536
STALL_SECONDS = 5.0
SO_TIMESTAMPNS = 35
"""Linux's option that reports when data arrived; Python has no name for it."""
TIMESPEC = struct.Struct("ll")


def unbuffered(connection: socket.socket) -> socket.socket:
    """Make a connection send at once, and fail if it stalls."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.settimeout(STALL_SECONDS)
    return connection


def receive_with_age(connection: socket.socket) -> tuple[bytes, float]:
    """Return received data, and the seconds since its last byte arrived; 0 if that is unknown."""
    data, timestamps, _, _ = connection.recvmsg(CHUNK_BYTES, socket.CMSG_SPACE(TIMESPEC.size))
    if not timestamps:
        return data, 0.0
    seconds, nanoseconds = TIMESPEC.unpack(timestamps[0][2])
    return data, max(0.0, time.time() - seconds - nanoseconds / 1e9)


class Relay:
    """Forwards each of its `ports` to a target port, with half a round trip in each direction.

    It waits in `select`, because event loops round their timers to milliseconds.
    The delay counts from the arrival of the data, because a real link does not wait for a CPU.
    One thread serves all connections and sends block, so it suits only light traffic.
    """

    def __init__(self, targets: Sequence[int], round_trip_ms: float) -> None:
        self._delay = round_trip_ms / 2000
        self._targets = {socket.create_server((HOST, 0)): target for target in targets}
        self.ports: list[int] = [listener.getsockname()[1] for listener in self._targets]
        self._other_end: dict[socket.socket, socket.socket] = {}
        self._in_flight: deque[tuple[float, socket.socket, bytes]] = deque()
        self._stop, self._stopped = socket.socketpair()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop forwarding, and close all sockets."""
        self._stop.close()
        self._thread.join()
        closing = [receiver for _, receiver, _ in self._in_flight]
        for one in (self._stopped, *self._targets, *self._other_end, *closing):
            one.close()

    def _run(self) -> None:
        while True:
            wait = self._deliver()
            watched = [self._stopped, *self._targets, *self._other_end]
            for ready in select.select(watched, [], [], wait)[0]:
                if ready is self._stopped:
                    return
                if ready in self._targets:
                    self._accept(ready)
                elif ready in self._other_end:
                    self._receive(ready)

    def _accept(self, listener: socket.socket) -> None:
        near = unbuffered(listener.accept()[0])
        try:
            far = unbuffered(socket.create_connection((HOST, self._targets[listener])))
        except OSError:
            near.close()
        else:
            self._other_end |= {near: far, far: near}
            if sys.platform == "linux":
                for end in (near, far):
                    end.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)

    def _receive(self, sender: socket.socket) -> None:
        receiver = self._other_end[sender]
        data = b""
        age = 0.0
        with contextlib.suppress(OSError):
            data, age = receive_with_age(sender)
        due = time.perf_counter() - age + self._delay
        self._in_flight.append((due, receiver, data))
        if not data:
            del self._other_end[sender], self._other_end[receiver]
            sender.close()

    def _deliver(self) -> float | None:
        """Send what is due, and return the seconds until the next delivery."""
        while self._in_flight:
            due, receiver, data = self._in_flight[0]
            if (wait := due - time.perf_counter()) > 0:
                return wait
            self._in_flight.popleft()
            with contextlib.suppress(OSError):
                if data:
                    receiver.sendall(data)
                else:
                    receiver.close()
        return None
