"""Describes the commits, machines and rounds of recorded runs, stating each shared fact once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from statistics import median

from tests.bench.key_exchange import name_of
from tests.bench.peers.plan import LIMIT, TITLES
from tests.bench.peers.results import Run
from tests.bench.peers.summary import listed

BUSY_PERCENT = 25
"""If other programs typically took more of one core, the page says that the machine was busy."""
BUSY_WARNING = "**The machine was busy, so some of these figures are unreliable.**"


def _span(values: Iterable[float], form: str = "g") -> str:
    ordered = sorted(values)
    return listed([format(ordered[0], form), format(ordered[-1], form)], " to ")


def _source(runs: list[Run]) -> str:
    commits = list(dict.fromkeys(f"`{run.commit}`" for run in runs))
    dates = listed(run.taken_at[:10] for run in runs)
    return f"are from commit{'s' * (len(commits) > 1)} {listed(commits)}, tested on {dates}"


def _machine(runs: list[Run]) -> str:
    return f"were measured with {runs[0].platform}"


def _others_percent(run: Run) -> float:
    percents = [
        one["other_cpu_percent"]
        for row in run.rows.values()
        for contestant, rounds in row.items()
        if contestant != LIMIT
        for one in rounds
    ]
    return median(percents or [0])


def _key_exchanges(runs: list[Run]) -> list[str]:
    used = [
        f"{name_of(one['tls_group'])} for {TITLES[contestant]}"
        for run in runs
        for row in run.rows.values()
        for contestant, rounds in row.items()
        for one in rounds
        if "tls_group" in one
    ]
    return [f"The key exchange of the TLS clients was {listed(used)}."] if used else []


def conditions(tables: Mapping[str, list[Run]]) -> str:
    """Describe the runs of some tables in a paragraph, which names a table only if it differs."""
    tables = {name: runs for name, runs in tables.items() if runs}
    if not tables:
        return "These workloads have not been measured."
    sentences = []
    for subject, describe in (("The figures", _source), ("All of them", _machine)):
        facts: dict[str, list[str]] = {}
        for name, runs in tables.items():
            facts.setdefault(describe(runs), []).append(name)
        for fact, names in facts.items():
            which = subject if len(facts) == 1 else f"The figures for {listed(names)}"
            sentences.append(f"{which} {fact}.")
    runs = [run for its_runs in tables.values() for run in its_runs]
    rounds = _span(run.rounds for run in runs)
    seconds = min(run.seconds for run in runs)
    sync_ms = _span((ms for run in runs for ms in run.sync_ms), ".2f")
    others = max(map(_others_percent, runs))
    sentences.append(
        f"Each run had {rounds} round{'s' * (rounds != '1')}, "
        f"and measured each rate for at least {seconds:g} s. "
        f"A small write with `fdatasync` took {sync_ms} ms, "
        f"and other programs typically used at most {others:.0f}% of one core."
    )
    sentences += _key_exchanges(runs)
    if others > BUSY_PERCENT:
        sentences.append(BUSY_WARNING)
    sentences += [f"The run of `{run.commit}` differed. {run.note}" for run in runs if run.note]
    return " ".join(dict.fromkeys(sentences))
