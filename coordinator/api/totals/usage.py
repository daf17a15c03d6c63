"""The metrics of usage and quotas: sums for everybody, and names for readers of the cluster."""

from __future__ import annotations

from collections import Counter
from heapq import nlargest
from operator import attrgetter
from typing import TYPE_CHECKING

from coordinator.metrics import Metrics, by_label
from coordinator.wire.quota_limits import limits_of

if TYPE_CHECKING:
    from coordinator.metrics import Sample
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.quotas import Usage


def register(metrics: Metrics, node: Node) -> None:
    """Register the metrics that contain no names."""

    def by_kind(field: str) -> list[Sample]:
        sums: Counter[str] = Counter()
        for usage in _namespaces(node):
            for kind in usage.kinds:
                sums[kind.kind] += getattr(kind, field)
        return by_label("kind", dict(sorted(sums.items())))

    def fullest() -> list[Sample]:
        scopes = {"namespace": _namespaces(node), "prefix": _prefixes(node)}
        ratios = {scope: max(map(used_ratio, each), default=0.0) for scope, each in scopes.items()}
        return by_label("scope", ratios)

    metrics.gauge(
        "coordinator_usage_bytes",
        "Total bytes counted toward quotas.",
        lambda: by_kind("bytes"),
        ("kind",),
    )
    metrics.gauge(
        "coordinator_usage_objects",
        "Total objects counted toward quotas.",
        lambda: by_kind("objects"),
        ("kind",),
    )
    metrics.gauge(
        "coordinator_quota_fullest_ratio",
        "Highest ratio of usage to quota for any namespace or key prefix; writes fail at 1.",
        fullest,
        ("scope",),
    )


def render_by_name(node: Node, count: int) -> str:
    """Render the ``count`` largest and the ``count`` fullest namespaces and key prefixes."""
    metrics = Metrics()
    for scope, usages in (("namespace", _namespaces(node)), ("prefix", _prefixes(node))):
        shown = {
            getattr(usage, scope): usage
            for measure in (attrgetter("bytes"), used_ratio)
            for usage in nlargest(count, usages, key=measure)
        }
        for unit in ("bytes", "objects"):
            used = [
                (((scope, name), ("kind", kind.kind)), getattr(kind, unit))
                for name, usage in shown.items()
                for kind in usage.kinds
            ]
            limits = {name: getattr(usage, f"max_{unit}") for name, usage in shown.items()}
            limited = by_label(scope, {name: limit for name, limit in limits.items() if limit})
            about = f"Stored {unit} of a {scope}, by kind."
            metrics.gauge(f"coordinator_{scope}_{unit}", about, used.copy, (scope, "kind"))
            about = f"Limit on the {unit} of a {scope}."
            metrics.gauge(f"coordinator_{scope}_max_{unit}", about, limited.copy, (scope,))
    return metrics.render()


def used_ratio(usage: Usage) -> float:
    """Return the used share of the limit that is closest to being reached; 0 without a limit."""
    return max((used / limit for used, limit, _ in limits_of(usage)), default=0.0)


def _namespaces(node: Node) -> list[Usage]:
    return [account.view() for account in node.machine.usage.namespaces.values()]


def _prefixes(node: Node) -> list[Usage]:
    return [account.view() for account in node.machine.usage.prefixes.values()]
