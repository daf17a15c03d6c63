"""CPU time of the servers and of the client, for each operation of a workload."""

from __future__ import annotations

import resource
import sys
import threading
import time
from typing import Any

import psutil


def cpu_seconds_of(pid: int) -> float:
    """Return the CPU time that a process has used so far."""
    if sys.platform == "linux":
        # The clock of another process, which Python has no name for: psutil's moves by 10 ms.
        return time.clock_gettime(~pid << 3 | 2)
    times: Any = psutil.Process(pid).cpu_times()
    return float(times.user + times.system)


def children_seconds() -> float:
    """Return the CPU time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Meter:
    """Covers the time from the first `start` to the last `stop`, which leaves out the setup.

    Attributes:
        servers: The process id of each server, by its client port.
    """

    def __init__(self) -> None:
        self.servers: dict[int, int] = {}
        self._lock = threading.Lock()
        self._first: tuple[float, float] | None = None
        self._last = (0.0, 0.0)
        self._operations = 0

    def start(self) -> None:
        """Mark the start of a loop; several loops may run at the same time."""
        with self._lock:
            self._first = self._first or self._read()

    def stop(self, operations: int) -> None:
        """Mark the end of a loop, and add the operations that it completed."""
        with self._lock:
            self._last = self._read()
            self._operations += operations

    def add(self, operations: int) -> None:
        """Add operations that were counted after the end."""
        self._operations += operations

    def figures(self) -> dict[str, float]:
        """Return the microseconds of CPU time for each operation."""
        assert self._first is not None, "the workload did not start the meter"
        server, client = (
            1e6 * (last - first) / self._operations
            for first, last in zip(self._first, self._last, strict=True)
        )
        return {"server_cpu_us": server, "client_cpu_us": client}

    def _read(self) -> tuple[float, float]:
        servers = sum(map(cpu_seconds_of, self.servers.values()))
        return servers, time.process_time() + children_seconds()


METER = Meter()
"""A client process of `make bench-peers` runs one workload, so it has one meter."""
