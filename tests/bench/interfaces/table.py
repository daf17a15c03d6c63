"""Collects the costs, and prints them with the worst ratios first."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final

from tests.bench.interfaces.interface import Cost

SMALL: Final = "small"
LARGE: Final = "large"
BASELINE: Final = "async"
UNRANKED: Final = "coordctl"
"""It connects for each operation, so its ratios would hide all the others."""


class Table:
    """The samples of each piece of work and size of input, by interface."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, str], dict[str, list[Cost]]] = defaultdict(dict)

    def add(self, work: str, size: str, interface: str, cost: Cost) -> None:
        """Add a sample."""
        self._rows[work, size].setdefault(interface, []).append(cost)

    def has(self, work: str, size: str, interface: str) -> bool:
        """Return whether there is a sample."""
        return interface in self._rows.get((work, size), ())

    def text(self, interfaces: Sequence[str]) -> str:
        """Return the medians as a Markdown table."""
        rows = []
        for (work, size), samples in self._rows.items():
            costs = {name: _median(each) for name, each in samples.items()}
            (member, by_member), (client, by_client) = _worst(costs, 0), _worst(costs, 1)
            cells = [
                f"{costs[name].member:,.0f} / {costs[name].client:,.0f}" if name in costs else ""
                for name in interfaces
            ]
            ratios = f"{member:.1f} {by_member}", f"{client:.1f} {by_client}"
            rows.append((-member, [work, size, *ratios, *cells]))
        head = ["Work", "Input", "Worst for the member", "Worst for the client", *interfaces]
        lines = [head, ["---"] * len(head), *(cells for _, cells in sorted(rows))]
        return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def _median(samples: list[Cost]) -> Cost:
    return Cost(*map(median, zip(*samples, strict=True)))


def _worst(costs: Mapping[str, Cost], side: int) -> tuple[float, str]:
    """Return the highest ratio to the baseline of one field of the costs, and its interface."""
    baseline = max(costs[BASELINE][side], 1)
    return max((cost[side] / baseline, name) for name, cost in costs.items() if name != UNRANKED)
