"""Asks a Python process on glibc how many bytes it has allocated, and not freed again.

Resident memory also counts what the allocators keep for reuse, and so rises in steps even without
a leak. The measured process imports a copy of this file at its start, and calls `install`.
"""

from __future__ import annotations

import ctypes
import os
import re
import signal
import sys
from pathlib import Path

REPORT = "allocated-bytes"
"""The name of the report, in the folder that systemd passes in ``STATE_DIRECTORY``."""


class _Mallinfo2(ctypes.Structure):
    """The result of mallinfo2(3)."""

    _fields_ = [
        (name, ctypes.c_size_t)
        for name in (
            *("arena", "ordblks", "smblks", "hblks", "hblkhd"),
            *("usmblks", "fsmblks", "uordblks", "fordblks", "keepcost"),
        )
    ]


def _small_objects(scratch: Path) -> int:
    """Return the bytes in Python's own allocator, which reports them only on standard error."""
    stderr = os.dup(2)
    with scratch.open("wb") as file:
        os.dup2(file.fileno(), 2)
        sys._debugmallocstats()
        os.dup2(stderr, 2)
    os.close(stderr)
    [figure] = re.findall(r"bytes in allocated blocks += +([\d,]+)", scratch.read_text())
    return int(figure.replace(",", ""))


def _report(*_: object) -> None:
    mallinfo2 = ctypes.CDLL(None).mallinfo2
    mallinfo2.restype = _Mallinfo2
    malloc = mallinfo2()
    scratch = Path(os.environ["STATE_DIRECTORY"], f"{REPORT}.part")
    scratch.write_text(str(_small_objects(scratch) + malloc.uordblks + malloc.hblkhd))
    scratch.replace(scratch.with_name(REPORT))


def install() -> None:
    """Write a report on every SIGUSR2."""
    signal.signal(signal.SIGUSR2, _report)


def allocated_bytes(pid: int, state_directory: Path) -> int:
    """Have a process write its report, and return the figure."""
    from tests.support.waiting import block_until  # The measured process has no tests.

    report = state_directory / REPORT
    os.kill(pid, signal.SIGUSR2)
    block_until("the report of allocated bytes", report.exists)
    figure = int(report.read_text())
    report.unlink()
    return figure
