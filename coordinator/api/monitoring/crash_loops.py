"""Recognize the services and elections whose processes keep failing soon after they start.

Each new process may have a new name, so the exits are counted for the service or the election.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator_sdk.protocol.monitoring import FindingProcess

if TYPE_CHECKING:
    from coordinator.api.monitoring.object_scan import Name

EXITS_MIN: Final = 3
SPACING_MS: Final = 1000
"""Exits that are closer together count as one."""
STABLE_MS: Final = 90_000
"""An instance or a service that has not failed for this long is stable."""


class Exit(NamedTuple):
    """One way in which an instance's process ends.

    Attributes:
        text: Describes it, after the name of the instance.
        early_ms: An exit is early if the process has run for less than this.
        delay_ms: How long after the end of the process the exit is usually noticed.
    """

    text: str
    early_ms: int
    delay_ms: int = 0


EXPIRED: Final = Exit("expired", 60_000, delay_ms=10_000)
REPLACED: Final = Exit("was registered again by a new process", 60_000)
DEREGISTERED: Final = Exit("deregistered", 20_000)
"""An unhandled exception ends an instance in this way, but so does a deployment."""


@dataclass(slots=True)
class Loop:
    """A series of early exits, each of a process that started after the previous exit."""

    first_ms: int
    last_ms: int
    instance: str
    exit: Exit
    count: int
    process: FindingProcess | None = None


class CrashLoops:
    """Follows the early exits of each service or election, until none comes for ``stable_ms``."""

    def __init__(self, stable_ms: int = STABLE_MS) -> None:
        self._stable_ms = stable_ms
        self._loops: dict[Name, Loop] = {}

    def __contains__(self, name: Name) -> bool:
        return name in self._loops

    def record(
        self,
        name: Name,
        instance: str,
        exit: Exit,
        started_ms: int,
        now_ms: int,
        process: FindingProcess | None,
    ) -> None:
        """Record that an instance or a leader has ended."""
        loop = self._current(name, now_ms)
        if loop is not None and (loop.instance, loop.exit) == (instance, REPLACED):
            started_ms = max(started_ms, loop.last_ms)  # A replacement keeps the first time.
        is_early = now_ms - started_ms < exit.early_ms
        if loop is None:
            if is_early or exit is REPLACED:
                self._loops[name] = Loop(now_ms, now_ms, instance, exit, int(is_early))
        elif (
            is_early
            and started_ms >= loop.last_ms - loop.exit.delay_ms
            and now_ms - loop.last_ms >= SPACING_MS
        ):
            first_ms = loop.first_ms if loop.count else now_ms
            self._loops[name] = Loop(first_ms, now_ms, instance, exit, loop.count + 1, process)

    def of(self, name: Name, now_ms: int) -> Loop | None:
        """Return the crash loop that a service or an election is in, if any."""
        loop = self._current(name, now_ms)
        return loop if loop is not None and loop.count >= EXITS_MIN else None

    def _current(self, name: Name, now_ms: int) -> Loop | None:
        loop = self._loops.get(name)
        if loop is not None and now_ms - loop.last_ms >= self._stable_ms:
            del self._loops[name]
            return None
        return loop
