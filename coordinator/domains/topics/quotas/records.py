"""The records in which the leader leaves its decisions about a quota. Pure.

=========================================================  =========================================
``(ns, topics, lagging, prefix, group, pattern, scope)``   a *mark*: the group lags on the pattern
``(scope, topics, surveyed, "")``                          for each limit of the quota, the usage up
                                                           to which the marks count as current
=========================================================  =========================================

A scope that has marks also has the second record, so that a new leader finds them.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import holding
from coordinator.state.keyspace.records import OVERHEAD_BYTES

if TYPE_CHECKING:
    from coordinator.state.domain import Records
    from coordinator.state.quotas.kinds import Gauge

CLOSED: Final = b"closed"
"""The value of a mark that also refuses what consumers publish with their acknowledgments."""
FLOOR_SHARE: Final = 16
"""The topics that yield to a quota together keep at least the quota divided by this."""
SMALL_SHARE: Final = 64
"""A topic is small if its history is at most the quota divided by this."""
IN_FLIGHT_SHARE: Final = 32
"""Groups that keep up may have the quota divided by this in flight."""
INDEX_BYTES: Final = 2 * (OVERHEAD_BYTES + 80)
"""About the overhead of a topic that waits in a group's index: its cursor and its place."""

_decode_levels = msgspec.msgpack.Decoder(list[int]).decode


@lru_cache(maxsize=256)
def levels_key(scope: str) -> bytes:
    """Return the key of the surveyed levels of a scope."""
    return model.key_of("surveyed", scope, "")


def read_levels(view: Records, scope: str) -> list[int]:
    """Return the surveyed levels of a scope, in the order of its gauges; empty if it has none."""
    stored = view.get(levels_key(scope))
    return [] if stored is None else _decode_levels(stored.value)


def surveyed_levels(view: Records, scope: str, gauges: list[Gauge]) -> list[int]:
    """Return, for each gauge of a scope, the usage beyond which the leader is late."""
    stored = read_levels(view, scope) or [0] * len(gauges)
    return [max(level, default_level(gauge)) for gauge, level in zip(gauges, stored, strict=False)]


def default_level(gauge: Gauge) -> int:
    """Return the usage up to which a limit needs no survey."""
    return gauge.limit * 7 // 8


def is_tight(gauge: Gauge, added: int = 0) -> bool:
    """Return whether so much of a limit is used that messages must share it."""
    return is_tight_at(gauge.used + added, gauge.limit)


def is_tight_at(used: int, limit: int) -> bool:
    """Like `is_tight`, for a usage and its limit."""
    return 4 * used >= 3 * limit


def yields(view: Records, namespace: str, topic: str, record: model.TopicRecord) -> bool:
    """Return whether a quota may delete the handled messages of a topic."""
    is_allowed = record.has_default_retention or holding.is_work_queue(view, namespace, topic)
    return is_allowed and not record.is_deleted
