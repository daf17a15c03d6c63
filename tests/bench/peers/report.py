"""``python -m tests.bench.peers.report``: write the pages from the recorded runs.

These are docs/performance.md, the README's headline figures, and the detailed tables beside this
file. The text between the marks is generated; the rest contains no measured figure.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from statistics import median

from tests.bench.peers.history import History
from tests.bench.peers.plan import COMPARED, LIMIT, PUBLISHED, TABLES, TITLES
from tests.bench.peers.results import Goals, Run, missed, read_goals
from tests.bench.peers.servers import OURS
from tests.bench.report import ROOT, number, replaced
from tests.bench.verdicts import RULE, Verdict

PAGE = ROOT / "docs" / "performance.md"
README = ROOT / "README.md"
DETAILS = Path(__file__).resolve().with_name("README.md")
ABSENT = "not measured"
HEADLINE = [*TABLES["zones"], *TABLES["failover"]]
"""The rows of the README: all published rows with three members."""
SUBJECTS = {
    "uncontended locks": ("lock_",),
    "lock hand-overs": ("handover_",),
    "registrations": ("register_",),
    "discovery": ("discover_",),
    "publishing": ("publish_",),
    "recovery from a process crash": ("failover_killed",),
    "recovery from a frozen member": ("failover_follower", "failover_frozen", "failover_new"),
}
"""What the README's first sentence calls those rows, by the start of their names."""
SPEEDS = {Verdict.WIN: "faster", Verdict.TIE: "level", Verdict.LOSS: "slower"}
OLD_RELEASES = {("consul", "1.7.3")}
BUSY_PERCENT = 25
"""If other programs typically took more of one core, the page says that the machine was busy."""


def marks(name: str) -> tuple[str, str]:
    """Return the comments that enclose a generated part."""
    return f"<!-- {name}: written by `make bench-peers` -->", f"<!-- end of {name} -->"


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    """Format a table."""
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def figure(history: History, name: str, contestant: str) -> str:
    """Format the median of all rounds with its unit, and their range."""
    values = history.values(name, contestant)
    if not values:
        return ABSENT
    spread = f" ({number(min(values))}–{number(max(values))})" if len(values) > 1 else ""
    return f"{number(median(values))} {COMPARED[name].unit}{spread}"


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


def comparison(history: History, names: list[str], *, with_speeds: bool = True) -> str:
    """Compare rows with their first peer, which the heading names if all rows share it."""
    peers = {name: COMPARED[name].against[0] for name in names}
    titles = {versioned(history, *row) for row in peers.items() if history.of(*row)}
    shared = titles.pop() if len(titles) == 1 else ""
    rows = []
    for name, peer in peers.items():
        ours, theirs = figure(history, name, OURS), figure(history, name, peer)
        if not shared:
            theirs = f"{versioned(history, name, peer)}: {theirs}"
        speed = [speeds(history, name, peer)] * with_speeds
        rows.append([COMPARED[name].title, ours, theirs, *speed, history.verdict(name, peer)])
    head = ["Workload", "Coordinator", shared or "Peer", *["Speed in each run"] * with_speeds]
    return table([*head, "Result"], rows)


def _listed(items: list[str], separator: str, last: str) -> str:
    return last.join(filter(None, [separator.join(items[:-1]), items[-1]]))


def summary(history: History) -> str:
    """State all verdicts of the README in one sentence."""
    verdicts = {name: history.verdict(name, "etcd") for name in HEADLINE}
    if Verdict.UNCONFIRMED in verdicts.values():
        return "A second run has not yet confirmed all of these comparisons with etcd."
    subjects: dict[str, list[str]] = {}
    for subject, prefixes in SUBJECTS.items():
        found = {verdicts[name] for name in HEADLINE if name.startswith(prefixes)}
        speed = _listed([word for one, word in SPEEDS.items() if one in found], ", ", " or ")
        subjects.setdefault(speed, []).append(subject)
    clauses = [
        f"{speed} at {_listed(subjects[speed], ', ', ' and ')}" for speed in sorted(subjects)
    ]
    return f"Compared with etcd, Coordinator is {_listed(clauses, '; ', '; and ')}."


def headline(history: History) -> str:
    """The README's summary, table and conditions."""
    runs = _runs_of(history, HEADLINE).values()
    sync_ms = max((ms for run in runs for ms in run.sync_ms), default=0)
    return (
        f"{summary(history)}\n\n{comparison(history, HEADLINE, with_speeds=False)}\n\n"
        f"Each figure is a median, with the range of all rounds. {RULE} "
        f"A typical disk sync took at most {sync_ms:.2f} ms; writes take longer on slower disks."
    )


def _runs_of(history: History, names: Iterable[str]) -> dict[int, Run]:
    wanted = set(names)
    return {at: run for at, run in history.runs.items() if wanted & run.rows.keys()}


def _background(run: Run) -> str:
    percents = [
        one["other_cpu_percent"]
        for row in run.rows.values()
        for contestant, rounds in row.items()
        if contestant != LIMIT
        for one in rounds
    ]
    others = median(percents or [0])
    busy = " **The machine was busy, so these figures are unreliable.**" * (others > BUSY_PERCENT)
    return f"Other programs typically used {others:.0f}% of one core.{busy}"


def conditions(history: History, names: Iterable[str]) -> str:
    """The commit, length, hardware and disk of each run that has one of the rows."""
    lines = []
    for at, run in _runs_of(history, names).items():
        machine = run.machine
        lines.append(
            f"- **Run {at}** ({run.taken_at}) tested commit `{run.commit}` in {run.rounds} "
            f"round{'s' * (run.rounds > 1)}, with each rate measured for at least "
            f"{run.seconds:g} s. The machine had {machine['cores']} cores of {machine['cpu']}, "
            f"{machine['memory_gb']} GB, {machine['system']}, {machine['filesystem']} and "
            f"{machine['python']}. A small write with `fdatasync` took {min(run.sync_ms):.2f} to "
            f"{max(run.sync_ms):.2f} ms. {_background(run)} {run.note}".rstrip()
        )
    return "\n".join(lines)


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
    source = [versioned(history, name, contestant), ", ".join(map(str, runs)) or "–"]
    return [*source, figure(history, name, contestant), costs, ratios, result]


def details(history: History, goals: Goals) -> str:
    """Every contestant of every row, with its version, runs and CPU times."""
    rows = []
    for name, row in COMPARED.items():
        for one in (OURS, *row.against):
            title = f"{row.title} (`{name}`)" if one == OURS else ""
            rows.append([title, *_detail(history, name, one), goal_text(history, goals, name, one)])
    head = ["Workload", "System", "Runs", "Median (range)", "CPU (µs), server / client"]
    return table([*head, "Ratio in each run", "Result", "Goal"], rows)


def pages(history: History, goals: Goals) -> dict[Path, str]:
    """Return the text of each page with its generated parts replaced."""
    parts = {
        PAGE: {
            "rule": RULE,
            **{part: comparison(history, names) for part, names in TABLES.items()},
            "conditions": conditions(history, PUBLISHED),
        },
        README: {"headline figures": headline(history)},
        DETAILS: {
            "results": f"{RULE}\n\n{conditions(history, COMPARED)}\n\n{details(history, goals)}"
        },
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
