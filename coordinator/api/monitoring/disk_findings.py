"""Report a slow or hung disk, also while the member still serves."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.thresholds import SLOW_LOG_WRITE_MS, SLOW_STATE_WRITE_MS
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.node.node import Node

REPORTED_MS: Final = 30_000
"""How long a slow write is reported, so that the finding lasts from one write to the next."""

_log = logging.getLogger("coordinator.disk")


def disk_advice(node: Node) -> str:
    """Return what to do about a member's slow or hung disk."""
    return (
        f"Check the disk that holds {node.config.data_dir}, and the kernel log of that machine. "
        "If several members are affected, check the storage that they share."
    )


class DiskFindings:
    """Watches a member's pending writes, and logs when its disk becomes slow and recovers."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._slow_at_ms = 0
        self._longest: tuple[int, str] | None = None
        """The duration and the target of the longest write since the disk became slow."""

    def tick(self) -> None:
        """Check the pending writes."""
        now_ms, overdue = self._node.replica.now_ms, self._overdue_write()
        if overdue is not None:
            if self._longest is None:
                _log.warning("the disk is slow: waited %d ms for a write to the %s", *overdue)
            self._longest = max(self._longest or overdue, overdue)
            self._slow_at_ms = now_ms
        elif self._longest is not None and now_ms - self._slow_at_ms > REPORTED_MS:
            _log.info("the disk has had no slow write for %d s", REPORTED_MS // 1000)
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
            yield ClusterFinding(
                "slow_disk",
                WARNING,
                f"The disk of member {node.name!r} is slow. A write to the {target} has taken at "
                f"least {pending_ms / 1000:.1f} s",
                disk_advice(node),
                member=node.member_id,
            )
