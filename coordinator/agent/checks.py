"""The status of one health check over time."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

from coordinator.agent.definitions import DEREGISTER_SECONDS_MIN, TTL
from coordinator.agent.probes import probe
from coordinator_sdk.protocol.services import CRITICAL, PASSING, WARNING

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.agent.definitions import CheckDefinition


class Check:
    """A running check: it probes at intervals, or turns critical when its TTL passes.

    Args:
        definition: What it checks.
        status: The status to begin with.
        output: The output to begin with.
        on_change: Called after a change of status or output, with whether the status has changed.

    Attributes:
        critical_since: When it began to fail, on the event loop's clock; otherwise infinity.
            As in Consul, a critical initial status is not a failure.
    """

    def __init__(
        self,
        definition: CheckDefinition,
        status: str,
        output: str,
        on_change: Callable[[bool], None],
    ) -> None:
        self.definition = definition
        self.status = status
        self.output = output
        self._loop = asyncio.get_running_loop()
        self.critical_since = math.inf
        self._on_change = on_change
        self._successes = self._failures = 0
        self._activity: asyncio.TimerHandle | asyncio.Task[None]
        if definition.kind == TTL:
            self._activity = self._start_ttl()
        else:
            self._activity = self._loop.create_task(self._probe_forever(), name="agent-check")

    @property
    def is_overdue(self) -> bool:
        """Whether it has been critical for so long that its service is to be deregistered."""
        limit = self.definition.deregister_after
        if not limit:
            return False
        return self._loop.time() - self.critical_since >= max(limit, DEREGISTER_SECONDS_MIN)

    def beat(self, status: str, output: str) -> None:
        """Set the status of a TTL check, and begin its TTL again."""
        self._activity.cancel()
        self._activity = self._start_ttl()
        self._set(status, output)

    def restart_timers(self) -> None:
        """Begin its TTL and the time until deregistration again, and keep its status."""
        self.critical_since = math.inf
        if self.definition.kind == TTL:
            self._activity.cancel()
            self._activity = self._start_ttl()

    def stop(self) -> None:
        """Stop probing or waiting."""
        self._activity.cancel()

    def _start_ttl(self) -> asyncio.TimerHandle:
        return self._loop.call_later(self.definition.period, self._set, CRITICAL, "TTL expired")

    async def _probe_forever(self) -> None:
        while True:
            self._count(*await probe(self.definition))
            await asyncio.sleep(self.definition.period)

    def _count(self, status: str, output: str) -> None:
        """Apply the result of a probe, once there have been enough like it in a row."""
        definition = self.definition
        if status in (PASSING, WARNING):
            self._successes, self._failures = self._successes + 1, 0
            if self._successes >= definition.successes_before_passing:
                self._set(status, output)
            return
        self._successes, self._failures = 0, self._failures + 1
        if self._failures >= definition.failures_before_critical:
            self._set(CRITICAL, output)
        elif self._failures >= definition.failures_before_warning and self.status != CRITICAL:
            self._set(WARNING, output)

    def _set(self, status: str, output: str) -> None:
        output = output[: self.definition.output_max]
        is_new_status = status != self.status
        since = min(self.critical_since, self._loop.time())
        self.critical_since = since if status == CRITICAL else math.inf
        if is_new_status or output != self.output:
            self.status, self.output = status, output
            self._on_change(is_new_status)
