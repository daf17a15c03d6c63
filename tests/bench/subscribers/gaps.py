"""Record when a subscriber was without its subscription, and split a delivery into stages."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from coordinator_sdk._connection.protocol_state import ProtocolState


@dataclass
class Gap:
    """One change of a subscriber's connection. A step that has not happened has an infinite time.

    Attributes:
        kind: Whether the client left by itself, and if not, whether it had a standby.
    """

    kind: str
    disconnected: float
    reconnected: float = math.inf
    resubscribed: float = math.inf


class Gaps(list[Gap]):
    """The gaps of one subscriber, which do not overlap."""

    def begin(self, kind: str) -> None:
        """Note that an established connection has ended."""
        self.end()
        self.append(Gap(kind, time.monotonic()))

    def reconnect(self) -> None:
        """Note that a server has accepted the client."""
        if self:
            self[-1].reconnected = min(self[-1].reconnected, time.monotonic())

    def end(self) -> None:
        """Note that the subscription is open again."""
        self.reconnect()
        if self:
            self[-1].resubscribed = min(self[-1].resubscribed, time.monotonic())


class TimedProtocolState(ProtocolState):
    """The protocol state of an SDK client with one subscription, which records its gaps."""

    link: Any
    gaps: Gaps

    def disconnect(self, error: Exception) -> None:
        if self.greeted and self.link._is_moving:
            self.gaps.begin("rebalancing")
        elif self.greeted:
            self.gaps.begin("with standby" if self.link.standby.endpoint else "without standby")
        super().disconnect(error)

    def greet(self, *arguments: Any) -> None:
        super().greet(*arguments)
        self.gaps.reconnect()

    def _stream_answered(self, *arguments: Any) -> None:
        self.gaps.end()
        super()._stream_answered(*arguments)


def stages(sent: float, acknowledged: float, arrived: float, gaps: list[Gap]) -> dict[str, Any]:
    """Split a delivery's time into parts that add up to it, and name the gaps that delayed it."""
    published = min(acknowledged, arrived)

    def overlap(start: float, end: float) -> float:
        return max(0.0, min(end, arrived) - max(start, published))

    reconnect_s = sum(overlap(gap.disconnected, gap.reconnected) for gap in gaps)
    resubscribe_s = sum(overlap(gap.reconnected, gap.resubscribed) for gap in gaps)
    return {
        "total_s": round(arrived - sent, 3),
        "publish_s": round(published - sent, 3),
        "reconnect_s": round(reconnect_s, 3),
        "resubscribe_s": round(resubscribe_s, 3),
        "rest_s": round(arrived - published - reconnect_s - resubscribe_s, 3),
        "gaps": ", ".join(gap.kind for gap in gaps if overlap(gap.disconnected, gap.resubscribed)),
    }


def by_kind(gaps: Iterable[Gap]) -> dict[str, dict[str, float]]:
    """Summarize the gaps that have ended, including those in which no message was due."""
    kinds: dict[str, list[Gap]] = {}
    for gap in gaps:
        if gap.resubscribed < math.inf:
            kinds.setdefault(gap.kind, []).append(gap)
    return {kind: _summary(alike) for kind, alike in kinds.items()}


def _summary(gaps: list[Gap]) -> dict[str, float]:
    reconnect_s = sum(gap.reconnected - gap.disconnected for gap in gaps)
    resubscribe_s = sum(gap.resubscribed - gap.reconnected for gap in gaps)
    return {
        "count": len(gaps),
        "mean_reconnect_s": round(reconnect_s / len(gaps), 3),
        "mean_resubscribe_s": round(resubscribe_s / len(gaps), 3),
        "longest_s": round(max(gap.resubscribed - gap.disconnected for gap in gaps), 3),
    }
