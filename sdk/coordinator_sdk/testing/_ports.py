"""Find free ports for test servers."""

from __future__ import annotations

import os
import random
import socket
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

EPHEMERAL_RANGE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
FIRST_EPHEMERAL: Final = 49_152
"""The first ephemeral port where the system doesn't say: RFC 6335, section 6."""
LOWEST: Final = 10_000
ATTEMPTS: Final = 1_000

_handed_out: set[int] = set()


def free_port(offsets: Sequence[int] = (0,)) -> int:
    """Return a loopback TCP port that is currently unused.

    It is below the ephemeral range, so that no outgoing connection takes it before a server listens
    on it. A process never gets the same port twice.

    Args:
        offsets: Ports this far above it must be free as well.

    Raises:
        OSError: No free port was found.
    """
    end = max(_first_ephemeral(), 2 * LOWEST) - max(offsets)
    rng = random.SystemRandom()
    for _ in range(ATTEMPTS):
        port = rng.randrange(LOWEST, end)
        wanted = {port + offset for offset in offsets}
        if not wanted & _handed_out and not any(
            is_taken(each, by_connections=True) for each in wanted
        ):
            _handed_out.update(wanted)
            return port
    raise OSError(f"no free port between {LOWEST} and {end}")


def _first_ephemeral() -> int:
    try:
        return int(EPHEMERAL_RANGE.read_text(encoding="ascii").split()[0])
    except (OSError, ValueError, IndexError):
        return FIRST_EPHEMERAL


def is_taken(port: int, *, by_connections: bool = False) -> bool:
    """Whether a program listens on a loopback port.

    With ``by_connections``, connections left over from a program that has just exited count too,
    although a server could listen there again.
    """
    with socket.socket() as probe:
        if os.name == "posix" and not by_connections:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            probe.listen()
        except OSError:
            return True
    return False
