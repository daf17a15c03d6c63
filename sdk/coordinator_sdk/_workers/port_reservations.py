"""Detects another process that serves the same shards on the same port, as in ``gunicorn -w 4``.

Such processes are on one host, so each binds the same name among Linux's abstract sockets. The name
is free as soon as its process has ended, whereas the cluster lists a crashed one for a whole TTL.
Nothing listens on these sockets.
"""

from __future__ import annotations

import _socket  # Unlike `socket`, this is never patched by gevent.
import errno
import hashlib
import sys

from .._connection.process import PROCESS

_open: set[_socket.socket] = set()


def reserve(name: str) -> _socket.socket | None:
    """Reserve a name until `release`; return None where that is not possible.

    Raises:
        FileExistsError: The name is reserved already.
    """
    if sys.platform != "linux":
        return None
    reservation = None
    try:
        reservation = _socket.socket(_socket.AF_UNIX)
        reservation.bind(f"\0coordinator-{hashlib.sha256(name.encode()).hexdigest()}")
    except OSError as error:
        release(reservation)
        if error.errno == errno.EADDRINUSE:
            raise FileExistsError(name) from None
        return None
    _open.add(reservation)
    return reservation


def release(reservation: _socket.socket | None) -> None:
    """End a reservation."""
    if reservation is not None:
        _open.discard(reservation)
        reservation.close()


def _after_fork() -> None:
    """Keep a child that outlives its parent from refusing the parent's restart."""
    while _open:
        _open.pop().close()


PROCESS.after_fork(_after_fork)
