"""A program that fails unless it runs under all of the imitated conditions."""

import multiprocessing
import os
import resource
import socket
import subprocess
import sys
import tempfile
from pathlib import Path


def has_address(address: str) -> bool:
    """Return whether a server can listen on the address."""
    try:
        socket.create_server((address, 0)).close()
    except OSError:
        return False
    return True


def ephemeral_port() -> int:
    """Return a port that the system has chosen."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


if __name__ == "__main__":
    temporary = Path(tempfile.gettempdir())
    conditions = {
        "not root": os.geteuid() != 0,
        "case is ignored": Path("TESTS/readme.MD").samefile("tests/README.md"),
        "case is preserved": "README.md" in os.listdir(),
        "no /proc": not os.listdir("/proc"),
        "ps works": b"python" in subprocess.check_output(["ps", "-A"]),
        "no calls of Linux": not hasattr(os, "fdatasync"),
        "the branches for macOS": sys.platform == "darwin",
        "one loopback address": has_address("127.0.0.1") and not has_address("127.0.0.2"),
        "high ephemeral ports": all(ephemeral_port() >= 49_152 for _ in range(30)),
        "a linked temporary folder": temporary.resolve() != temporary,
        "a long temporary path": len(str(temporary.resolve())) >= 60,
        "256 open files": resource.getrlimit(resource.RLIMIT_NOFILE)[0] == 256,
        "spawn": multiprocessing.get_start_method() == "spawn",
    }
    assert all(conditions.values()), conditions
