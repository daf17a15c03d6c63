"""The recorded results: the last two runs of each row, from which the pages are generated."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from statistics import median

import msgspec
from msgspec import Struct

from tests.bench.peers.plan import COMPARED, SHOWN_TOGETHER
from tests.bench.peers.results import Run
from tests.bench.peers.servers import OURS
from tests.bench.verdicts import RUNS, Verdict, verdict

RECORDED = Path(__file__).resolve().with_name("results.json")


def _conditions(run: Run, name: str) -> list[object]:
    """Return what two runs of a row must share to confirm each other."""
    systems = [one.partition("/")[0] for one in (OURS, *COMPARED[name].against)]
    return [run.rounds, run.seconds, run.platform, *map(run.versions.get, systems)]


def _formatted(value: object, indent: str = "") -> str:
    """Format JSON with each list on one line, so that a contestant's rounds stay together."""
    if not isinstance(value, dict):
        return json.dumps(value)
    lines = (f'{indent} "{key}": {_formatted(item, indent + " ")}' for key, item in value.items())
    return "{\n" + ",\n".join(lines) + f"\n{indent}}}"


class History(Struct):
    """The runs that still have rows, by their number, the oldest first."""

    runs: dict[int, Run] = {}

    @classmethod
    def load(cls, path: Path = RECORDED) -> History:
        """Read the recorded runs."""
        return msgspec.json.decode(path.read_bytes(), type=cls)

    def save(self, path: Path) -> None:
        """Replace the file in one step, so that an interruption cannot damage it."""
        written = path.with_suffix(".part")
        written.write_text(_formatted(msgspec.to_builtins(self)) + "\n", encoding="utf-8")
        written.replace(path)

    def including(self, run: Run) -> History:
        """Return a history with a new run, whose rows displace older and incomparable ones.

        It also displaces the rows of other machines from the tables to which it contributes.
        """
        neighbors = {name for names in SHOWN_TOGETHER if run.rows.keys() & names for name in names}

        def stays(number: int, name: str) -> bool:
            if name in neighbors and self.runs[number].platform != run.platform:
                return False
            if name not in run.rows:
                return name in COMPARED
            is_recent = number in list(self.of(name))[1 - RUNS :]
            return is_recent and _conditions(self.runs[number], name) == _conditions(run, name)

        runs = {}
        for number, earlier in self.runs.items():
            if rows := {name: row for name, row in earlier.rows.items() if stays(number, name)}:
                runs[number] = msgspec.structs.replace(earlier, rows=rows)
        return History(runs | {max(self.runs, default=0) + 1: run})

    def of(self, name: str, contestant: str = "") -> dict[int, Run]:
        """Return the runs of a row; with a contestant, only those that have its figures."""
        return {
            number: run
            for number, run in self.runs.items()
            if (run.has(name, contestant) if contestant else name in run.rows)
        }

    def of_any(self, names: Iterable[str]) -> list[Run]:
        """Return the runs that have any of these rows."""
        wanted = set(names)
        return [run for run in self.runs.values() if wanted & run.rows.keys()]

    def values(self, name: str, contestant: str, figure: str = "") -> list[float]:
        """Return a figure of every round that has it; by default, the row's own figure."""
        runs, figure = self.of(name, contestant).values(), figure or COMPARED[name].figure
        return [one[figure] for run in runs for one in run.rows[name][contestant] if figure in one]

    def median(self, name: str, contestant: str, figure: str = "") -> float:
        """Return the median of those values."""
        return median(self.values(name, contestant, figure))

    def verdict(self, name: str, peer: str) -> Verdict:
        """Judge a row by the medians of each run."""
        runs = self.of(name, peer).values()
        medians = [(run.median(name, OURS), run.median(name, peer)) for run in runs]
        return verdict(medians, lower_is_better=COMPARED[name].is_time)
