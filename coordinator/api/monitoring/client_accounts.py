"""Count the requests of each client, and detect a client that floods the member.

A high request rate alone is not reported: the member must also be busy.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

CLIENTS_MAX: Final = 10_000
"""Clients counted individually in one interval; further ones are counted together as `OTHERS`."""
OTHERS: Final = ""
BUSY_SHARE: Final = 0.5
"""The member counts as busy from this share of a core."""
FLOOD_SHARE: Final = 0.5
FLOOD_PER_SECOND: Final = 200
FLOOD_INTERVALS: Final = 2
"""A client is reported after it has flooded in this many consecutive intervals."""
_SCHEDULING: Final = Path("/proc/thread-self/schedstat")


class ClientAccounts:
    """Counts the requests of each client since the last call of `find`."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._interval_start_s = time.monotonic()
        self._runnable_s = _runnable_seconds()
        self._flooding: dict[str, tuple[int, int]] = {}  # Since when, and for how many intervals.

    def count(self, client: str, requests: int = 1) -> None:
        """Count requests of a client, identified by its address."""
        counts = self._counts
        if client not in counts and len(counts) >= CLIENTS_MAX:
            client = OTHERS
        counts[client] = counts.get(client, 0) + requests

    def find(
        self, now_ms: int, name: Callable[[str], str], member: int
    ) -> Iterator[ClusterFinding]:
        """Report a client that keeps the member busy, and start a new interval.

        Args:
            now_ms: Unix time.
            name: Returns the display name of the client at an address.
            member: The id of this member.
        """
        counts, self._counts = self._counts, {}
        now_s, runnable_s = time.monotonic(), _runnable_seconds()
        seconds = max(now_s - self._interval_start_s, 0.001)
        busy = (runnable_s - self._runnable_s) / seconds
        self._interval_start_s, self._runnable_s = now_s, runnable_s
        before, self._flooding = self._flooding, {}
        total = sum(counts.values())
        for client, requests in counts.items():
            rate = requests / seconds
            if client == OTHERS or rate < FLOOD_PER_SECOND or requests < FLOOD_SHARE * total:
                continue
            if busy < BUSY_SHARE:
                continue
            since_ms, intervals = before.get(client, (now_ms - round(seconds * 1000), 0))
            self._flooding[client] = since_ms, intervals + 1
            if intervals + 1 >= FLOOD_INTERVALS:
                client_name = name(client)
                yield ClusterFinding(
                    "client_flood",
                    WARNING,
                    f"{client_name} is flooding this member with {rate:,.0f} requests per second, "
                    f"{requests / total:.0%} of all requests",
                    "This slows down other clients. Check that program for a loop that retries or "
                    "polls without a delay.",
                    since_ms,
                    member,
                    name=client,
                )


def _runnable_seconds() -> float:
    """Return the seconds for which this thread has been running or waiting for a CPU."""
    try:
        ran_ns, waited_ns, _ = _SCHEDULING.read_text().split()
    except (OSError, ValueError):
        return time.thread_time()
    return (int(ran_ns) + int(waited_ns)) / 1e9
