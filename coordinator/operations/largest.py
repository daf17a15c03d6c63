"""Prometheus metrics of each domain's largest objects and of usage, for readers of the cluster.

They are not part of ``/metrics``, which is public and so must not contain names that users stored.
"""

from __future__ import annotations

from typing import Annotated

from fastapi import Query, Request, Response

from coordinator.api.checks import check_between
from coordinator.api.http.credentials import caller_of
from coordinator.api.http.models import Int64
from coordinator.api.http.routes import ALWAYS, documented, new_router
from coordinator.api.login.authorization import authorize
from coordinator.api.monitoring.space import space_parts
from coordinator.api.totals.metrics import render_largest
from coordinator.api.totals.usage import render_by_name
from coordinator.metrics import CONTENT_TYPE
from coordinator_sdk.protocol.cluster import ClusterStatus

COUNT_MAX = 100
"""Objects per domain; bounded, because each name becomes a Prometheus time series."""

router = new_router("Cluster")


@router.get(
    "/cluster/largest",
    summary="Report the largest objects as Prometheus metrics",
    operation_id="cluster_largest",
    responses=documented({"text/plain": {"schema": {"type": "string"}}}, 200, ALWAYS),
)
async def largest(
    request: Request,
    count: Annotated[Int64, Query(strict=False, description="Number of objects per domain.")] = 10,
) -> Response:
    """Report the longest queues, largest topics, backlogs and namespaces, and degraded services."""
    check_between("count", count, 1, COUNT_MAX)
    # The report needs the same permission as reading the cluster's status.
    node, caller = request.app.state.node, await caller_of(request)
    authorize(node, caller, ClusterStatus())
    totals = request.app.state.totals
    await totals.catch_up()
    authorize(node, caller, ClusterStatus())  # Permissions may have changed meanwhile.
    text = render_largest(totals.tallies, space_parts(node.machine), count)
    text += render_by_name(node, count) + request.app.state.monitor.render_filling_groups()
    return Response(text, 200, {"cache-control": "no-store"}, CONTENT_TYPE)
