"""Measure who uses the machine's CPU."""

from __future__ import annotations

import time

import psutil

from tests.bench.measure import Idleness
from tests.bench.meter import children_seconds, cpu_seconds_of
from tests.bench.subscribers.systems import System
from tests.drill.fleet.commands import ClientProcesses


class Usage:
    """The CPU use of the servers and the subscribers, since this object was created."""

    def __init__(self, system: System, clients: ClientProcesses) -> None:
        self._system = system
        self._clients = clients
        self._idleness = Idleness()
        self._before = self._clocks()

    def so_far(self) -> dict[str, float]:
        """Return the figures. The idle share is of all cores; other percentages are of one."""
        pairs = zip(self._clocks(), self._before, strict=True)
        elapsed, servers, clients, idle = (now - was for now, was in pairs)
        return {
            "elapsed_s": elapsed,
            "server_s": servers,
            "client_s": clients,
            "server_percent": 100 * servers / elapsed,
            "client_percent": 100 * clients / elapsed,
            "others_percent": self._idleness.others_percent(servers + clients),
            "idle_percent": 100 * idle / elapsed / psutil.cpu_count(),
        }

    def _clocks(self) -> tuple[float, float, float, float]:
        # The child processes that end are restarted servers, and `coordctl` during a pause.
        servers = sum(map(cpu_seconds_of, self._system.pids())) + children_seconds()
        clients = sum(cpu_seconds_of(process.pid) for process in self._clients.processes)
        machine = psutil.cpu_times()
        return time.monotonic(), servers, clients, machine.idle + getattr(machine, "iowait", 0.0)
