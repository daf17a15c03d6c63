"""Find and stop the processes of a command.

A command consists of the child process and those of its descendants that are in the child's
session. A process that starts a session of its own is a daemon, and leaves the command for good.
The exception is a session in which ``su``, ``runuser`` or ``sudo`` runs a step and waits for it.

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
USER_SWITCHERS: Final = (b"su", b"runuser", b"sudo")
RELAY_SECONDS: Final = 0.2
"""The time that one of these programs gets to pass a signal on to its child."""


class Entry(NamedTuple):
    """A row of the system's process table."""

    parent: int
    group: int
    is_zombie: bool
    ignored: int = 0
    """The signals that it ignores, with signal 1 in the lowest bit."""

    def ignores(self, number: int) -> bool:
        """Tell whether the process is known to ignore a signal."""
        return bool(self.ignored >> (number - 1) & 1)


def _is_in_session(pid: int, session: int | None) -> bool:
    try:
        return os.getsid(pid) == (pid if session is None else session)
    except OSError:  # The process has just ended.
        return False


def _program(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/comm").read_bytes().strip()
    except OSError:  # The process has just ended, or this is not Linux.
        return b""


def _step_sessions(pid: int) -> list[int]:
    """Return the sessions that a process has started in order to run a step as another user."""
    program = _program(pid)
    if program not in USER_SWITCHERS:
        return []
    leaders = [leader for leader, row in read_proc(None).items() if row.parent == pid]
    # A second sudo process leads sudo's session, so any other leader is a daemon.
    return [leader for leader in leaders if program != b"sudo" or _program(leader) == program]


def read_proc(session: int | None) -> dict[int, Entry]:
    """Read a session's processes, or all session leaders, from /proc; containers lack ``ps``."""
    table = {}
    with contextlib.suppress(OSError):
        for name in os.listdir("/proc"):
            if name.isdigit() and _is_in_session(int(name), session):
                with contextlib.suppress(OSError, IndexError):  # The process has just ended.
                    fields = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
                    state, parent, group, ignored = *fields[:3], fields[30]
                    table[int(name)] = Entry(int(parent), int(group), state == b"Z", int(ignored))
    return table


def _ps(*columns: str) -> list[list[bytes]]:
    command = ["ps", "-A", *(f"-o{column}=" for column in ("pid", *columns))]
    try:
        text = subprocess.check_output(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return []
    return [row for row in map(bytes.split, text.splitlines()) if len(row) == 1 + len(columns)]


def read_ps(session: int) -> dict[int, Entry]:
    """Read a session's processes from ``ps``; there are none if that fails."""
    columns = ("ppid", "pgid", "stat")
    # POSIX does not require the last column.
    rows = _ps(*columns, "sigignore") or [[*row, b"0"] for row in _ps(*columns)]
    return {
        int(pid): Entry(int(parent), int(group), state.startswith(b"Z"), int(ignored, 16))
        for pid, parent, group, state, ignored in rows
        if _is_in_session(int(pid), session)
    }


def signal_each(number: int, processes: dict[int, Entry]) -> None:
    """Signal processes in order, except those to which ``su`` or its like relays the signal.

    A second signal would interrupt their cleanup.
    """
    is_relayed = number in (signal.SIGINT, signal.SIGTERM)
    relayed = {
        pid
        for pid, row in processes.items()
        if is_relayed and _program(row.parent) in USER_SWITCHERS
    }
    has_waited = False
    for pid in processes:
        if pid not in relayed:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, number)
        elif not has_waited:
            has_waited = True
            time.sleep(RELAY_SECONDS)  # A script must get the signal before its own step ends.


class ProcessTree:
    """The processes of a command.

    One whose parent has exited is recognized if it was found before, or if it is in a process
    group that the child leads.
    """

    def __init__(self, pid: int, session: int) -> None:
        self._root = pid
        self._session = session
        self._known = [pid]
        self._stopping_sessions: set[int] = set()

    def running(self, *, is_stopping: bool = False) -> dict[int, Entry]:
        """Return the processes that are running, with parents before their children.

        What ``su`` leaves behind is a daemon, unless a signal has ended ``su``. So with
        ``is_stopping``, the sessions of the current steps stay in the command until they are empty.
        """
        if self._root in self._known:  # Afterward, its ID may belong to another process.
            with contextlib.suppress(OSError):
                self._session = os.getsid(self._root)
        table = (read_proc if sys.platform == "linux" else read_ps)(self._session)
        with contextlib.suppress(OSError):  # The table may be unreadable or incomplete.
            table.setdefault(self._root, Entry(0, os.getpgid(self._root), is_zombie=False))
        found = {pid: table.pop(pid) for pid in self._known if pid in table}
        while more := [
            pid for pid, row in table.items() if row.parent in found or row.group == self._root
        ]:
            found |= {pid: table.pop(pid) for pid in more}
        self._known = list(found)
        sessions = [session for pid in found for session in _step_sessions(pid)]
        sessions += self._stopping_sessions.difference(sessions)
        while sessions:
            session = sessions.pop(0)
            steps = read_proc(session)
            if not steps:
                self._stopping_sessions.discard(session)
            elif is_stopping:
                self._stopping_sessions.add(session)
            sessions += [inner for pid in steps for inner in _step_sessions(pid)]
            found |= steps
        return {pid: row for pid, row in found.items() if not row.is_zombie}

    def send(self, number: int) -> None:
        """Send each process a signal; parents come first, so that a script starts no next step."""
        running = self.running(is_stopping=True)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._root, number)
        signal_each(number, {pid: row for pid, row in running.items() if row.group != self._root})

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
    tree = ProcessTree(pid=int(sys.argv[3]), session=int(sys.argv[2]))
    asyncio.run(tree.stop(kill_after=float(sys.argv[1])))
