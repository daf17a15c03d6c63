"""The status of one health check over time."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

from coordinator.compat.consul_agent.definitions import DEREGISTER_SECONDS_MIN, TTL
from coordinator.compat.consul_agent.probes import probe
from coordinator_sdk.protocol.services import CRITICAL, WARNING

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.compat.consul_agent.definitions import CheckDefinition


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
        streak, was_failure = 0, False
        while True:
            result, output = await probe(self.definition)
            is_failure = result == CRITICAL
            streak = streak + 1 if is_failure == was_failure else 1
            was_failure = is_failure
            if status := self._status_after(result, streak):
                self._set(status, output)
            await asyncio.sleep(self.definition.period)

    def _status_after(self, result: str, streak: int) -> str | None:
        """Return the worst status whose threshold a probe's result reaches, or None.

        ``streak`` counts the consecutive failures, or successes, that end with this result.
        A warning result is a success.
        """
        definition = self.definition
        if result != CRITICAL:
            thresholds = {result: definition.successes_before_passing}
        else:
            thresholds = {CRITICAL: definition.failures_before_critical}
            if self.status != CRITICAL:  # A failure must not improve the status.
                thresholds[WARNING] = definition.failures_before_warning
        return next((status for status, needed in thresholds.items() if streak >= needed), None)

    def _set(self, status: str, output: str) -> None:
        output = output[: self.definition.output_max]
        is_new_status = status != self.status
        since = min(self.critical_since, self._loop.time())
        self.critical_since = since if status == CRITICAL else math.inf
        if is_new_status or output != self.output:
            self.status, self.output = status, output
            self._on_change(is_new_status)
