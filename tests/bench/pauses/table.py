"""Keeps the latest results of each group of loads, and writes them into the pages."""

from __future__ import annotations

from pathlib import Path

import msgspec
from msgspec import Struct

from tests.bench.pauses.bystander import Pause
from tests.bench.report import ROOT, replaced

PAGE = ROOT / "tests" / "bench" / "RESULTS.md"
MANUAL = ROOT / "docs" / "reference" / "settings.md"
"""The page that states only the longest pause of renewals."""
RESULTS = Path(__file__).with_name("results.json")
BEGIN = "<!-- pauses: written by `python -m tests.bench.pauses` -->"
END = "<!-- end of pauses -->"
GOAL_MS = 250
"""The table lists only the loads with a longer pause. Shorter ones are far below any TTL."""


class Outcome(Struct):
    """The pauses of one group by the titles of its loads, and when and where they were taken."""

    taken: str
    pauses: dict[str, Pause]


def stored() -> dict[str, Outcome]:
    """Return the results of all loads, by group."""
    return msgspec.json.decode(RESULTS.read_bytes(), type=dict[str, Outcome])


def row(title: str, pause: Pause) -> str:
    """Format one load."""
    return f"| {title} | {_cell(pause.write_ms)} | {_cell(pause.renewal_ms)} |"


def _is_long(pause: Pause) -> bool:
    return max(pause.write_ms, pause.renewal_ms) > GOAL_MS


def _cell(pause_ms: float) -> str:
    text = f"{pause_ms:,.0f} ms"
    return f"**{text}**" if pause_ms > GOAL_MS else text


def section(outcomes: dict[str, Outcome]) -> str:
    """Return the generated part of the page."""
    taken = "; ".join(dict.fromkeys(outcome.taken for outcome in outcomes.values()))
    loads = [load for outcome in outcomes.values() for load in outcome.pauses.items()]
    rows = [row(title, pause) for title, pause in loads if _is_long(pause)]
    facts = (
        f"Measured on {taken}. The table shows the loads that caused a pause above {GOAL_MS} ms, "
        f"with those pauses in bold. The other {len(loads) - len(rows)} loads stayed below that."
    )
    header = ["| Load | Pause of writes | Pause of renewals |", "| --- | --- | --- |"]
    return "\n".join([BEGIN, "", facts, "", *header, *rows, "", END])


def longest_renewal(outcomes: dict[str, Outcome]) -> str:
    """Return the generated part of the manual."""
    loads = [load for outcome in outcomes.values() for load in outcome.pauses.items()]
    title, pause = max(loads, key=lambda load: load[1].renewal_ms)
    text = f'The longest pause of renewals was {pause.renewal_ms:,.0f} ms, in the load "{title}".'
    return "\n".join([BEGIN, "", text, "", END])


def store(outcomes: dict[str, Outcome]) -> None:
    """Replace the stored results, the table, and the manual's figure."""
    RESULTS.write_bytes(msgspec.json.format(msgspec.json.encode(outcomes)) + b"\n")
    PAGE.write_text(replaced(PAGE.read_text(), section(outcomes)))
    MANUAL.write_text(replaced(MANUAL.read_text(), longest_renewal(outcomes)))
