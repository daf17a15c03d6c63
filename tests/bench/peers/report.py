"""``python -m tests.bench.peers.report``: write the pages from the recorded runs.

These are docs/performance.md, the README's headline figures, and the detailed tables beside this
file. The text between the marks is generated; the rest contains no measured figure.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from statistics import median

from tests.bench.key_exchange import name_of
from tests.bench.peers.conditions import conditions
from tests.bench.peers.history import History
from tests.bench.peers.plan import COMPARED, LIMIT, PUBLISHED, TABLES, TITLES
from tests.bench.peers.results import Goals, missed, read_goals
from tests.bench.peers.servers import OURS
from tests.bench.peers.summary import HEADLINE, listed, summary
from tests.bench.report import ROOT, number, replaced
from tests.bench.verdicts import RULE, Verdict

PAGE = ROOT / "docs" / "performance.md"
README = ROOT / "README.md"
DETAILS = Path(__file__).resolve().with_name("README.md")
ABSENT = "not measured"
OLD_RELEASES = {("consul", "1.7.3")}


def marks(name: str) -> tuple[str, str]:
    """Return the comments that enclose a generated part."""
    return f"<!-- {name}: written by `make bench-peers` -->", f"<!-- end of {name} -->"


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    """Format a table."""
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def figure(history: History, name: str, contestant: str, *, brief: bool = False) -> str:
    """Format the median of all rounds, their range unless it is brief, and the failed calls."""
    row, values = COMPARED[name], history.values(name, contestant)
    if not values:
        return ABSENT
    text = f"{number(median(values))} {row.unit}"
    if len(values) > 1 and not brief:
        text += f" ({number(min(values))}–{number(max(values))})"
    if row.failed and (percents := history.values(name, contestant, row.failed)):
        text += f"; {median(percents):.1f}% failed or hung"
    return text


def versioned(history: History, name: str, contestant: str) -> str:
    """Name a contestant with the version that was measured in a row."""
    runs, system = list(history.of(name, contestant).values()), contestant.partition("/")[0]
    if not runs or contestant == LIMIT:
        return TITLES[contestant]
    version = runs[-1].versions[system]
    product, *way = TITLES[contestant].split()
    age = " (an old release)" * ((system, version) in OLD_RELEASES)
    return " ".join([product, version, *way]) + age


def speeds(history: History, name: str, peer: str) -> str:
    """Format how many times as fast ours was in each run."""
    runs = history.of(name, peer).values()
    return ", ".join(number(run.speedup(name, peer)) for run in runs) or "–"


def comparison(history: History, names: list[str], *, brief: bool = False) -> str:
    """Compare rows with their first peer, which the heading names if all rows share it."""
    peers = {name: COMPARED[name].against[0] for name in names}
    titles = {versioned(history, *row) for row in peers.items() if history.of(*row)}
    shared = titles.pop() if len(titles) == 1 else ""
    rows = []
    for name, peer in peers.items():
        ours, theirs = (figure(history, name, one, brief=brief) for one in (OURS, peer))
        if not shared:
            theirs = f"{versioned(history, name, peer)}: {theirs}"
        speed = [speeds(history, name, peer)] * (not brief)
        rows.append([COMPARED[name].title, ours, theirs, *speed, history.verdict(name, peer)])
    head = ["Workload", "Coordinator", shared or "Peer", *["Speed in each run"] * (not brief)]
    return table([*head, "Result"], rows)


def subscriber_verdicts(page: str) -> dict[str, Verdict]:
    """Return the verdicts that the subscribers' benchmark has written on the page, by label."""
    part = page[page.index("<!-- subscribers") : page.rindex("<!-- end of subscribers")]
    rows = re.findall(rf"^\| (.+?) \|.* ({'|'.join(Verdict)}) \|$", part, re.MULTILINE)
    return {label: Verdict(result) for label, result in rows}


def headline(history: History) -> str:
    """The README's summary and table."""
    verdicts = {name: history.verdict(name, COMPARED[name].against[0]) for name in PUBLISHED}
    against_nats = subscriber_verdicts(PAGE.read_text(encoding="utf-8"))
    sentences = summary(verdicts, against_nats)
    return f"{sentences}\n\n{comparison(history, HEADLINE, brief=True)}"


def goal_text(history: History, goals: Goals, name: str, contestant: str) -> str:
    """Format a goal, and mark it unless every run has met it."""
    goal = goals.get(name, {}).get(contestant)
    if not goal:
        return "–"
    wanted = ", ".join(f"{'≥' if end == 'min' else '≤'} {at:g}" for end, at in goal.items())
    wanted += " ms" if contestant == OURS else ""
    runs = history.of(name, contestant).values()
    is_met = runs and not any(missed(run.judged(name, contestant), goal) for run in runs)
    return wanted if is_met else f"{wanted}, **missed**"


def _detail(history: History, name: str, contestant: str) -> list[str]:
    runs = history.of(name, contestant)
    costs = ratios = result = "–"
    if runs and contestant != LIMIT:
        sides = ("server_cpu_us", "client_cpu_us")
        costs = " / ".join(number(history.median(name, contestant, side)) for side in sides)
    if runs and contestant != OURS:
        ratios = ", ".join(number(run.ratio(name, contestant)) for run in runs.values())
        result = "–" if contestant == LIMIT else history.verdict(name, contestant)
    commits = dict.fromkeys(f"`{run.commit}`" for run in runs.values())
    system = versioned(history, name, contestant)
    if groups := history.values(name, contestant, "tls_group"):
        system += f", TLS with {listed(map(name_of, groups))}"
    source = [system, ", ".join(commits) or "–"]
    return [*source, figure(history, name, contestant), costs, ratios, result]


def _detailed_table(history: History, goals: Goals, names: list[str]) -> str:
    rows = []
    for name in names:
        row = COMPARED[name]
        for one in (OURS, *row.against):
            title = f"{row.title} (`{name}`)" if one == OURS else ""
            rows.append([title, *_detail(history, name, one), goal_text(history, goals, name, one)])
    head = ["Workload", "System", "Commit", "Median (range)", "CPU (µs), server / client"]
    return table([*head, "Ratio in each run", "Result", "Goal"], rows)


def details(history: History, goals: Goals) -> str:
    """Every contestant of every row, with its version and CPU times, in one table per machine."""
    by_machine: dict[str, list[str]] = {}
    for name in COMPARED:
        runs = history.of_any([name])
        by_machine.setdefault(runs[0].platform if runs else ABSENT, []).append(name)
    parts = []
    for machine, names in by_machine.items():
        parts.append(conditions({machine: history.of_any(names)}))
        parts.append(_detailed_table(history, goals, names))
    return "\n\n".join(parts)


def pages(history: History, goals: Goals) -> dict[Path, str]:
    """Return the text of each page with its generated parts replaced."""
    parts = {
        PAGE: {
            "rule": RULE,
            **{part: comparison(history, names) for part, names in TABLES.items()},
            "conditions": conditions({part: history.of_any(TABLES[part]) for part in TABLES}),
        },
        README: {"headline figures": headline(history)},
        DETAILS: {"results": f"{RULE}\n\n{details(history, goals)}"},
    }
    texts = {path: path.read_text(encoding="utf-8") for path in parts}
    for path, named in parts.items():
        for name, content in named.items():
            begin, end = marks(name)
            texts[path] = replaced(texts[path], f"{begin}\n\n{content}\n\n{end}")
    return texts


def write_pages(history: History) -> None:
    """Rewrite the pages."""
    for path, text in pages(history, read_goals()).items():
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    write_pages(History.load())
