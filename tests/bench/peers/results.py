"""The figures of one run, their ratios, and how they compare with the goals."""

from __future__ import annotations

import tomllib
from pathlib import Path
from statistics import median
from typing import Any

from msgspec import Struct

from tests.bench.measure import Figures
from tests.bench.peers.plan import COMPARED
from tests.bench.peers.servers import OURS

Goal = dict[str, float]
Goals = dict[str, dict[str, Goal]]
"""By row and contestant. A goal for `OURS` limits the figure itself, any other the ratio."""


def read_goals() -> Goals:
    """Read goals.toml."""
    return tomllib.loads(Path(__file__).with_name("goals.toml").read_text())


def missed(value: float, goal: Goal) -> bool:
    """Tell whether a value misses its goal: `min` for rates, `max` for times."""
    return value < goal.get("min", value) or value > goal.get("max", value)


class Run(Struct):
    """Everything that one run has measured.

    Attributes:
        taken_at: The date and time.
        commit: The commit that was tested.
        machine: See `machine_facts`.
        versions: Of each system that was available.
        rounds: How often each contestant was measured.
        seconds: How long each rate was measured.
        sync_ms: The disk's median sync time before each workload.
        rows: The figures of each round, by row and contestant.
        note: How the run differs from the described method.
    """

    taken_at: str
    commit: str
    machine: dict[str, Any]
    versions: dict[str, str]
    rounds: int
    seconds: float
    sync_ms: list[float] = []
    rows: dict[str, dict[str, list[Figures]]] = {}
    note: str = ""

    @property
    def platform(self) -> str:
        """The machine's description. Runs with different descriptions never share a table."""
        text = "{cores} cores of {cpu}, {memory_gb} GB, {system}, {filesystem} and {python}"
        return text.format(**self.machine)

    def has(self, name: str, contestant: str) -> bool:
        """Tell whether both ours and a contestant were measured in a row."""
        return {OURS, contestant} <= self.rows.get(name, {}).keys()

    def median(self, name: str, contestant: str, figure: str = "") -> float:
        """Return the median over the rounds; by default, of the row's own figure."""
        return median(one[figure or COMPARED[name].figure] for one in self.rows[name][contestant])

    def ratio(self, name: str, contestant: str) -> float:
        """Return our median divided by a contestant's."""
        return self.median(name, OURS) / self.median(name, contestant)

    def speedup(self, name: str, contestant: str) -> float:
        """Return how many times as fast ours is, whether the row has rates or times."""
        ratio = self.ratio(name, contestant)
        return 1 / ratio if COMPARED[name].is_time else ratio

    def judged(self, name: str, contestant: str) -> float:
        """Return the value to which a goal applies."""
        return self.median(name, OURS) if contestant == OURS else self.ratio(name, contestant)

    def unmet(self, goals: Goals) -> list[str]:
        """Describe each goal that was missed or not measured."""
        lines = []
        for name, by_contestant in goals.items():
            for contestant, goal in by_contestant.items():
                if not self.has(name, contestant):
                    lines.append(f"NOT MEASURED: {name}, {contestant}")
                elif missed(value := self.judged(name, contestant), goal):
                    lines.append(f"GOAL MISSED: {name}, {contestant}: {value:.2f}, goal {goal}")
        return lines
