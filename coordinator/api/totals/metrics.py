"""The metrics of stored records, read from the tallies.

All members apply the same log and so report the same values: use one member's, or the maximum.
Label values are domains and statuses, never user data. Only `render_largest` reports names, to
callers who may read the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.totals.grants import GrantTally, decode_head
from coordinator.api.totals.tally import NamedTally, RunTally
from coordinator.metrics import Metrics
from coordinator.state.keyspace.records import SYSTEM

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from coordinator.api.totals.tally import Tally
    from coordinator.metrics import Labels, Sample
    from coordinator.node.node import Node


def register(metrics: Metrics, node: Node, tallies: Sequence[Tally]) -> None:
    """Register the metrics that the domains share, and each domain's own."""
    metrics.section = "Stored objects"
    for tally in tallies:
        tally.register(metrics, node)
    metrics.counter(
        "coordinator_leases_expired_total",
        "Expired leases and sessions.",
        lambda: node.machine.leases_expired,
    )
    runs = [tally for tally in tallies if isinstance(tally, RunTally)]
    metrics.counter(
        "coordinator_runs_total",
        "Completed job and schedule runs.",
        lambda: [
            ((("domain", tally.domain), ("outcome", outcome)), number)
            for tally in runs
            for outcome, number in tally.outcomes.items()
        ],
        ("domain", "outcome"),
    )
    _register_grants(metrics, node, [tally for tally in tallies if isinstance(tally, GrantTally)])


def _register_grants(metrics: Metrics, node: Node, grants: Sequence[GrantTally]) -> None:
    queues = [tally for tally in grants if "waiter" in tally.kinds]

    def by_domain(
        tallies: Sequence[GrantTally], read: Callable[[GrantTally], float]
    ) -> Callable[[], list[Sample]]:
        return lambda: [(_domain(tally), read(tally)) for tally in tallies]

    def age(key: bytes | None) -> float:
        """Return the age in seconds of a holder or waiter record."""
        record = None if key is None else node.keyspace.get(SYSTEM, key)
        if record is None:
            return 0.0
        now_ms = node.machine.clock_at(node.replica.wall_ms)
        return max(0, now_ms - decode_head(record.value).since_ms) / 1000

    metrics.gauge(
        "coordinator_holders",
        "Lock and permit holders, election leaders, running jobs and group participants.",
        by_domain(grants, lambda tally: tally.count("holder")),
        ("domain",),
    )
    metrics.gauge(
        "coordinator_holder_oldest_seconds",
        "Age of the oldest grant.",
        by_domain(grants, lambda tally: age(tally.first("holder"))),
        ("domain",),
    )
    metrics.gauge(
        "coordinator_holder_newest_seconds",
        "Age of the newest grant.",
        by_domain(grants, lambda tally: age(tally.last("holder"))),
        ("domain",),
    )
    metrics.gauge(
        "coordinator_waiters",
        "Queued requests, including election candidates.",
        by_domain(queues, lambda tally: tally.count("waiter")),
        ("domain",),
    )
    metrics.gauge(
        "coordinator_waiter_oldest_seconds",
        "Age of the oldest queued request.",
        by_domain(queues, lambda tally: age(tally.first("waiter"))),
        ("domain",),
    )
    metrics.histograms(
        "coordinator_wait_seconds",
        "Time spent waiting for a grant.",
        lambda: [(_domain(tally), tally.waits) for tally in queues],
        ("domain",),
    )
    metrics.counter(
        "coordinator_waits_given_up_total",
        "Queued requests that ended without being granted.",
        by_domain(queues, lambda tally: tally.given_up),
        ("domain",),
    )


def _domain(tally: Tally) -> Labels:
    return (("domain", tally.domain),)


def render_largest(
    tallies: Sequence[Tally], space: Sequence[tuple[str, str, int]], count: int
) -> str:
    """Render the ``count`` largest objects of each domain, by name, in Prometheus's text format.

    ``space`` has the kind, namespace and size of the parts of the live records, the largest first.
    """
    labels = ("domain", "what", "namespace", "name")
    samples = [
        (tuple(zip(labels, (tally.domain, tally.unit, namespace, name), strict=True)), number)
        for tally in tallies
        if isinstance(tally, NamedTally)
        for namespace, name, number in tally.largest(count)
    ]
    samples += [
        (tuple(zip(labels, ("storage", "bytes", namespace, kind), strict=True)), size)
        for kind, namespace, size in space[:count]
    ]
    metrics = Metrics()
    description = "Size of each domain's largest objects, by name."
    metrics.gauge("coordinator_largest", description, lambda: samples, labels)
    return metrics.render()
