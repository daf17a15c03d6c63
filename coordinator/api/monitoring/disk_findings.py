"""Report a slow or hung disk, also while the member still serves, unless it only lacks CPU."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.thresholds import SLOW_LOG_WRITE_MS, SLOW_STATE_WRITE_MS
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.node.node import Node

REPORTED_MS: Final = 30_000
"""How long a slow write is reported, so that the finding lasts from one write to the next."""
CPU_WAIT_SHARE: Final = 0.75
"""A member that waits for a processor during this part of a slow write lacks CPU."""

_log = logging.getLogger("coordinator.disk")


def disk_advice(node: Node) -> str:
    """Return what to do about a member's slow or hung disk."""
    return (
        f"Check the disk that holds {node.config.data_dir}, and the kernel log of that machine. "
        "If several members are affected, check the storage that they share."
    )


def cpu_wait_ms() -> int:
    """Return how long the main thread has waited for a processor; only Linux reports that."""
    try:
        return int(Path("/proc/self/schedstat").read_text().split()[1]) // 1_000_000
    except OSError:
        return 0


class DiskFindings:
    """Watches a member's pending writes, and logs when its disk becomes slow and recovers."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._slow_at_ms = 0
        self._longest: tuple[int, str] | None = None
        """The duration and the target of the longest write since the disk became slow."""
        self._pending_since: tuple[int, int] | None = None
        """The time and `cpu_wait_ms` when writes began to outlast a tick."""
        self._lacks_cpu = False

    def tick(self) -> None:
        """Check the pending writes."""
        node = self._node
        now_ms, overdue = node.replica.now_ms, self._overdue_write()
        is_pending = node.log_write_pending_ms or node.state_write_pending_ms
        self._pending_since = (
            (self._pending_since or (now_ms, cpu_wait_ms())) if is_pending else None
        )
        if overdue is not None and self._pending_since is not None:
            if self._longest is None:
                since_ms, waited_ms = self._pending_since
                self._lacks_cpu = cpu_wait_ms() - waited_ms > CPU_WAIT_SHARE * (now_ms - since_ms)
                cause = "this member lacks CPU" if self._lacks_cpu else "the disk is slow"
                _log.warning("%s: waited %d ms for a write to the %s", cause, *overdue)
            self._longest = max(self._longest or overdue, overdue)
            self._slow_at_ms = now_ms
        elif self._longest is not None and now_ms - self._slow_at_ms > REPORTED_MS:
            _log.info("there has been no slow write for %d s", REPORTED_MS // 1000)
            self._longest = None

    def _overdue_write(self) -> tuple[int, str] | None:
        if (pending_ms := self._node.log_write_pending_ms) > SLOW_LOG_WRITE_MS:
            return pending_ms, "log"
        if (pending_ms := self._node.state_write_pending_ms) > SLOW_STATE_WRITE_MS:
            return pending_ms, "state database"
        return None

    @property
    def is_slow(self) -> bool:
        """Whether a write was slow recently."""
        return self._longest is not None

    def find(self) -> Iterator[ClusterFinding]:
        """Yield a finding if a write was slow recently."""
        if self._longest is not None:
            node, (pending_ms, target) = self._node, self._longest
            kind, advice = "slow_disk", disk_advice(node)
            cause = f"The disk of member {node.name!r} is slow"
            if self._lacks_cpu:
                kind, advice = "lacks_cpu", "Give it a whole core, and remove any lower CPU limit."
                cause = f"Member {node.name!r} lacks CPU"
            yield ClusterFinding(
                kind,
                WARNING,
                f"{cause}. A write to the {target} has taken at least {pending_ms / 1000:.1f} s",
                advice,
                member=node.member_id,
            )
