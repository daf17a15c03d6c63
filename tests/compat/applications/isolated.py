"""Runs Python code with a loopback network, processes and a user of its own.

Programs made for etcd insist on its port and take others that are fixed, and PostgreSQL refuses to
run as root. Inside, all ports are free, whoever calls is a plain user, and every process ends with
who started all of it. As a script, this module runs the program that its arguments name.
"""

from __future__ import annotations

import fcntl
import os
import pwd
import shutil
import socket
import struct
import subprocess
import sys
from functools import cache

USERS = ("postgres", "daemon")
"""Who one is inside: the first of them that this machine has."""
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1


def prefix() -> list[str]:
    """Give what stands before a command that runs apart."""
    users = {record.pw_name: record for record in pwd.getpwall()}
    user = next(users[name] for name in USERS if name in users)
    return [
        *("setpriv", "--pdeathsig", "KILL"),
        *("unshare", "--user", f"--map-user={user.pw_uid}", f"--map-group={user.pw_gid}"),
        *("--keep-caps", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--"),
    ]


@cache
def is_possible() -> bool:
    """Tell whether this machine lets us: Linux with namespaces for users."""
    if not (shutil.which("unshare") and shutil.which("setpriv")):
        return False
    return subprocess.run([*prefix(), "true"], capture_output=True, check=False).returncode == 0


def isolated(module: str, *arguments: str) -> list[str]:
    """Give the command that runs a module apart; it has to call `enter` first."""
    return [*prefix(), sys.executable, "-m", module, *arguments]


def enter() -> None:
    """Turn the loopback network on, and let another process go on from here.

    This one, the first of its namespace, takes leave of all that end, as their parents may be gone.
    """
    with socket.socket() as any_socket:
        request = struct.pack("16sH14x", b"lo", 0)
        (_, flags) = struct.unpack("16sH14x", fcntl.ioctl(any_socket, SIOCGIFFLAGS, request))
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", flags | IFF_UP))
    child = os.fork()
    if child == 0:
        return
    while True:
        ended, status = os.wait()
        if ended == child:
            sys.exit(os.waitstatus_to_exitcode(status) and 1)


if __name__ == "__main__":
    enter()
    os.execv(sys.argv[1], sys.argv[1:])
