"""Finds the process that has opened a loopback connection, on Linux.

Members redial often during a fault, and scanning /proc/net/tcp each time would delay the links.
This module looks up the one socket instead, as described in sock_diag(7).
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Mapping
from contextlib import suppress

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
ALL = 0xFFFFFFFF
LOOPBACK = socket.inet_aton("127.0.0.1")
HEADER = struct.Struct("=IHH8x")
"""The length, type and flags of an ``nlmsghdr``."""
INODE = struct.Struct("=68xI")
"""The last field of an ``inet_diag_msg``."""


def _inode_of(source_port: int, target_port: int) -> int | None:
    request = struct.pack("=BB2xI", socket.AF_INET, socket.IPPROTO_TCP, ALL)
    request += struct.pack("!HH16s16s4xII", source_port, target_port, LOOPBACK, LOOPBACK, ALL, ALL)
    header = HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        answer = kernel.recv(4096)
    _, kind, _ = HEADER.unpack_from(answer)
    return INODE.unpack_from(answer, HEADER.size)[0] if kind == SOCK_DIAG_BY_FAMILY else None


def owner_of(source_port: int, target_port: int, pids: Mapping[str, int]) -> str | None:
    """Return the name of the process that has a connection; None if it is already closed."""
    wanted = f"socket:[{_inode_of(source_port, target_port)}]"
    for name, pid in pids.items():
        with os.scandir(f"/proc/{pid}/fd") as descriptors:
            for descriptor in descriptors:
                with suppress(OSError):
                    if os.readlink(descriptor) == wanted:
                        return name
    return None
