"""List the slowest requests that this member has answered in the last hour."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.checks import limit_check
from coordinator.api.registry import Live, Operation
from coordinator.api.route import Route
from coordinator.api.slow_requests import KEPT_MAX
from coordinator_sdk.protocol.cluster import SlowList, SlowListResult

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.connection import Connection
    from coordinator.api.operation_times import OperationTimes


def operations(times: Callable[[], OperationTimes]) -> dict[type[Any], Operation]:
    """Return the operation that lists slow requests.

    Args:
        times: Returns the request timers; the first call of the operation starts them.
    """

    def answer(connection: Connection, id: int, op: SlowList) -> None:
        measured = times()
        measured.begin()
        result = SlowListResult(measured.slow.slowest(op.limit), measured.slow.since_ms)
        connection.answer(id, connection.node.revision, result)

    route = Route(
        "GET /cluster/slow",
        "List this member's slowest requests of the last hour, with their callers",
        descriptions={"limit": f"At most {KEPT_MAX}."},
    )
    return {SlowList: Live(answer, limit_check(KEPT_MAX), route=route)}
