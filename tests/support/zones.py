"""Three zones with real network delay, in a network namespace that has no route out.

A relay on the loopback would not do, because the kernel completes its TCP handshakes at once. Here
every packet to another zone passes through a TUN device, whose reader holds it for half a round
trip. This needs Linux, root and iproute2.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import shutil
import socket
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.support.platforms import can_mount

HOSTS = ("10.99.0.1", "10.99.0.2", "10.99.0.3")
"""The address of each zone. A server receives on all of them if it listens on `ANY_HOST`."""
ANY_HOST = "0.0.0.0"
NEEDS = "zones need root, unshare, iproute2 and /dev/net/tun"
_OWN_NETWORK = "10.99.0.100/24"
_TUN = "/dev/net/tun"
_CLONE_NEWNET, _TUNSETIFF, _IFF_TUN_NO_PI = 0x40000000, 0x400454CA, 0x1001
_SOURCE, _DESTINATION = slice(12, 16), slice(16, 20)


def is_possible() -> bool:
    """Return whether this process can create zones."""
    return all(map(shutil.which, ("ip", "unshare"))) and os.path.exists(_TUN) and can_mount()


@contextmanager
def zones(round_trip_ms: float) -> Iterator[None]:
    """Move this thread, and what it starts, to a new network in which all `HOSTS` are far."""
    with ExitStack() as stack:
        former = stack.enter_context(open("/proc/thread-self/ns/net", "rb"))
        _call_libc("unshare", _CLONE_NEWNET)
        stack.callback(_call_libc, "setns", former.fileno(), _CLONE_NEWNET)
        device = stack.enter_context(open(_TUN, "r+b", buffering=0))
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"zones", _IFF_TUN_NO_PI))
        _ip("link set lo up", f"address add {_OWN_NETWORK} dev zones", "link set zones up")
        stop, stopped = map(stack.enter_context, socket.socketpair())
        arguments = device.fileno(), round_trip_ms / 2000, stopped
        thread = threading.Thread(target=_delay, args=arguments, daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(stop.shutdown, socket.SHUT_WR)
        yield


@contextmanager
def in_zone(zone: int) -> Iterator[None]:
    """Within `zones`, let one of the `HOSTS` answer without a delay."""
    _ip(f"address add {HOSTS[zone]}/32 dev lo")
    try:
        yield
    finally:
        _ip(f"address delete {HOSTS[zone]}/32 dev lo")


def _call_libc(name: str, *arguments: int) -> None:
    """Python has `os.unshare` and `os.setns` only from 3.12 on."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name} failed")


def _ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join([*commands, ""]), text=True, check=True)


def _delay(device: int, seconds: float, stopped: socket.socket) -> None:
    """Return each packet later, as if the far host had sent it to this one."""
    held: deque[tuple[float, bytearray]] = deque()
    while True:
        while held and held[0][0] <= time.perf_counter():
            os.write(device, held.popleft()[1])
        wait = max(0.0, held[0][0] - time.perf_counter()) if held else None
        ready = select.select([device, stopped.fileno()], [], [], wait)[0]
        if stopped.fileno() in ready:
            return
        if ready and (packet := bytearray(os.read(device, 65_536)))[0] >> 4 == 4:  # IPv4
            # The checksums are sums, so the order of the two addresses does not change them.
            packet[_SOURCE], packet[_DESTINATION] = packet[_DESTINATION], packet[_SOURCE]
            held.append((time.perf_counter() + seconds, packet))
