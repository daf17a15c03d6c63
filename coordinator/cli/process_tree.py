"""Find and stop the processes of a command.

A command consists of the child process and those of its descendants that are in the child's
session. A process that starts a session of its own is a daemon, and leaves the command for good.
The exception is a session in which ``su``, ``runuser`` or ``sudo`` runs a step and waits for it.

The watchdog runs this file as a program, so it imports only the standard library.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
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
    program: bytes = b""
    """The name of its program, which is known only on Linux."""

    def ignores(self, number: int) -> bool:
        """Tell whether the process is known to ignore a signal."""
        return bool(self.ignored >> (number - 1) & 1)


def _is_in_session(pid: int, session: int | None) -> bool:
    try:
        return os.getsid(pid) == (pid if session is None else session)
    except OSError:  # The process has just ended.
        return False


def is_forbidden(pid: int) -> bool:
    """Tell whether a process is running, but may not be signalled."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def _step_sessions(pid: int, program: bytes) -> list[int]:
    """Return the sessions that a process has started in order to run a step as another user."""
    if program not in USER_SWITCHERS:
        return []
    # A second sudo process leads sudo's session, so any other leader is a daemon.
    return [
        leader
        for leader, row in read_proc(None).items()
        if row.parent == pid and (program != b"sudo" or row.program == program)
    ]


def read_proc(session: int | None) -> dict[int, Entry]:
    """Read a session's processes, or all session leaders, from /proc; containers lack ``ps``."""
    table = {}
    with contextlib.suppress(OSError):
        for name in os.listdir("/proc"):
            if name.isdigit() and _is_in_session(int(name), session):
                with contextlib.suppress(OSError, IndexError):  # The process has just ended.
                    head, _, tail = Path("/proc", name, "stat").read_bytes().rpartition(b")")
                    program, fields = head.partition(b"(")[2], tail.split()
                    state, parent, group, ignored = *fields[:3], fields[30]
                    table[int(name)] = Entry(
                        int(parent), int(group), state == b"Z", int(ignored), program
                    )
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


def signal_each(number: int, processes: dict[int, Entry], signalled: set[int]) -> None:
    """Signal each process once, because a second signal would interrupt its cleanup.

    ``su`` and its like relay a signal. What sudo relays, and to whom, depends on its release and
    its settings, so it is skipped where its child can be signalled instead.

    Args:
        number: The signal.
        processes: The processes, with parents before their children.
        signalled: Those among them that have already been sent the signal.
    """
    switchers = USER_SWITCHERS if number in (signal.SIGINT, signal.SIGTERM) else ()
    can_bypass = {row.parent for pid, row in processes.items() if not is_forbidden(pid)}
    sudos = {pid for pid, row in processes.items() if row.program == b"sudo"}
    relaying: set[int] = set()
    relayed_groups: set[int] = set()
    has_waited = False
    for pid, row in processes.items():
        # On its own terminal, a second sudo process signals its child's whole group.
        if row.parent in relaying and {row.parent, processes[row.parent].parent} <= sudos:
            relayed_groups.add(pid)
        if pid in signalled:
            pass
        elif row.parent in relaying or row.group in relayed_groups:
            if not has_waited:
                has_waited = True
                time.sleep(RELAY_SECONDS)  # A script must get the signal before its own step ends.
        elif switchers and pid in sudos and pid in can_bypass:
            continue
        else:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, number)
        if row.program in switchers:
            relaying.add(pid)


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
        self._kill_at = math.inf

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
        sessions = [
            session for pid, row in found.items() for session in _step_sessions(pid, row.program)
        ]
        sessions += self._stopping_sessions.difference(sessions)
        while sessions:
            session = sessions.pop(0)
            steps = read_proc(session)
            if not steps:
                self._stopping_sessions.discard(session)
            elif is_stopping:
                self._stopping_sessions.add(session)
            sessions += [
                inner for pid, row in steps.items() for inner in _step_sessions(pid, row.program)
            ]
            while steps:  # Process IDs wrap around, so they do not put parents first.
                oldest = [pid for pid, row in steps.items() if row.parent not in steps]
                found |= {pid: steps.pop(pid) for pid in oldest}
        return {pid: row for pid, row in found.items() if not row.is_zombie}

    def send(self, number: int) -> None:
        """Send each process a signal; parents come first, so that a script starts no next step."""
        running = self.running(is_stopping=True)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._root, number)
        in_group = {pid for pid, row in running.items() if row.group == self._root}
        signal_each(number, running, signalled=in_group)

    async def stop(self, kill_after: float) -> None:
        """Send SIGTERM, and SIGKILL after ``kill_after``, and wait until all processes have ended.

        With 0, it sends only SIGKILL. A further call can only bring the SIGKILL forward.
        """
        is_first = self._kill_at == math.inf
        self._kill_at = min(self._kill_at, time.monotonic() + kill_after)
        if is_first and kill_after > 0:
            self.send(signal.SIGTERM)
        while True:
            if time.monotonic() >= self._kill_at:
                self.send(signal.SIGKILL)
            if not self.running():
                return
            await asyncio.sleep(POLL_SECONDS)


if __name__ == "__main__":
    tree = ProcessTree(pid=int(sys.argv[3]), session=int(sys.argv[2]))
    asyncio.run(tree.stop(kill_after=float(sys.argv[1])))
