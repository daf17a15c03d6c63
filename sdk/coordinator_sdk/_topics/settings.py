"""Validate the settings of a consumer group, and convert them for the protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._base.arguments import (
    check_non_negative_int,
    check_ttl,
    since_ms,
    to_milliseconds,
    to_str_dict,
)
from ..errors import InvalidRequest
from ..protocol.consumers import ConsumerGroupSet
from ..protocol.topics import EARLIEST, LATEST, TIME
from ..sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import datetime, timedelta

ACK_WITHIN_MS = (1000, 86_400_000)
TRIES = (1, 1000)
"""The ranges that the cluster accepts, inclusive."""


def start_position(start: str, since: datetime | timedelta | None) -> tuple[str, int]:
    """Convert ``start`` and ``since`` to the protocol's start mode and, for `TIME`, its time.

    Raises:
        InvalidRequest: One of them is invalid.
    """
    if start not in (EARLIEST, LATEST):
        raise InvalidRequest(f"start: must be {EARLIEST!r} or {LATEST!r}", field="start")
    if since is None:
        return start, 0
    if start != EARLIEST:
        raise InvalidRequest("since: not allowed with start", field="since")
    return TIME, since_ms(since)


def group_settings(
    namespace: str,
    pattern: str | None,
    group: object,
    *,
    ack_within: float | None,
    tries: int | None,
    start: str,
    ordered_by: str | None,
    since: datetime | timedelta | None,
    headers: Mapping[str, str] | None,
    hold: bool | None,
    ttl: float = DEFAULT_TTL,
) -> ConsumerGroupSet:
    """Validate the settings of a consumer group, and build the request that sets them.

    Raises:
        InvalidRequest: An argument is invalid; the error names it.
    """
    check_ttl(ttl)
    ack_within_ms = None if ack_within is None else to_milliseconds(ack_within, "ack_within")
    if not isinstance(group, str) or not group:
        raise InvalidRequest(f"group: expected a name, got {group!r}", field="group")
    if ack_within_ms is not None and not ACK_WITHIN_MS[0] <= ack_within_ms <= ACK_WITHIN_MS[1]:
        raise InvalidRequest("ack_within: from 1 second to a day", field="ack_within")
    if tries is not None:
        check_non_negative_int(tries, "tries")
        if not TRIES[0] <= tries <= TRIES[1]:
            raise InvalidRequest(f"tries: from {TRIES[0]} to {TRIES[1]}", field="tries")
    if pattern == "":
        raise InvalidRequest("pattern: expected the name or pattern of topics", field="pattern")
    settings = ConsumerGroupSet(
        namespace, group, pattern or "", start, ack_within_ms, tries, ordered_by
    )
    settings.start, settings.since_ms = start_position(start, since)
    settings.headers = None if headers is None else to_str_dict(headers, "headers")
    settings.hold = None if hold is None else bool(hold)
    return settings
