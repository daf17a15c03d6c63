"""Find and stop a command together with the processes that it has started.

The watchdog runs this file as a program, so it imports only the standard library.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Final, NamedTuple

POLL_SECONDS: Final = 0.05


class Entry(NamedTuple):
    """A row of the system's process table."""

    parent: int
    group: int
    is_zombie: bool


def read_proc() -> dict[int, Entry]:
    """Read the process table from Linux's /proc, since container images often lack ``ps``."""
    table = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, ValueError):  # The process has just ended.
            state, parent, group = (folder / "stat").read_bytes().rpartition(b")")[2].split()[:3]
            table[int(folder.name)] = Entry(int(parent), int(group), state == b"Z")
    return table


def read_ps() -> dict[int, Entry]:
    """Read the process table from ``ps``; it is empty if that fails."""
    command = ["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat="]
    try:
        lines = subprocess.check_output(command, stdin=subprocess.DEVNULL).splitlines()
    except (OSError, subprocess.CalledProcessError):
        return {}
    return {
        int(pid): Entry(int(parent), int(group), state.startswith(b"Z"))
        for pid, parent, group, state in map(bytes.split, lines)
    }


class ProcessTree:
    """A command's process, the process group that it leads if any, and their descendants.

    A process that has been found once stays in the tree when its parent exits.
    """

    def __init__(self, pid: int) -> None:
        self._root = pid
        self._known = [pid]

    def running(self) -> dict[int, Entry]:
        """Return the processes that are running, with parents before their children."""
        table = read_proc() if sys.platform == "linux" else read_ps()
        with contextlib.suppress(OSError):  # The table may be unreadable or incomplete.
            table.setdefault(self._root, Entry(0, os.getpgid(self._root), is_zombie=False))
        found = {pid: table.pop(pid) for pid in self._known if pid in table}
        while more := [
            pid for pid, row in table.items() if row.parent in found or row.group == self._root
        ]:
            found |= {pid: table.pop(pid) for pid in more}
        self._known = list(found)
        return {pid: row for pid, row in found.items() if not row.is_zombie}

    def send(self, number: int) -> None:
        """Send each process a signal; parents come first, so that a script starts no next step."""
        outside_group = [pid for pid, row in self.running().items() if row.group != self._root]
        for target in (-self._root, *outside_group):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(target, number)

    async def stop(self, kill_after: float) -> None:
        """Send SIGTERM, and SIGKILL to what remains after ``kill_after``; 0 sends only SIGKILL."""
        if kill_after > 0:
            self.send(signal.SIGTERM)
        deadline = time.monotonic() + kill_after
        while time.monotonic() < deadline:
            if not self.running():
                return
            await asyncio.sleep(POLL_SECONDS)
        self.send(signal.SIGKILL)


if __name__ == "__main__":
    asyncio.run(ProcessTree(int(sys.argv[2])).stop(kill_after=float(sys.argv[1])))
