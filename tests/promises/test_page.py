"""docs/guarantees.md, the tests of its guarantees, and the code agree."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator.api.connection import EXPIRY_GRACE_SECONDS
from coordinator.config import Config
from coordinator.domains.topics.message_ids import IDS_MAX
from coordinator.engines.shared.links import SILENT_MS
from coordinator.node.faults.comparison import BUSY_MS
from coordinator.recipes.latches.commands import OPENING_KEPT_MS
from coordinator.state.machine import clock, requests
from coordinator.state.machine.machine import HOOKS_PER_ENTRY
from coordinator.state.machine.restore import begin_restored
from coordinator.storage.upkeep import UNUSED_BYTES, UNUSED_PART
from coordinator_sdk._blocking.background import SWEEP_SECONDS
from coordinator_sdk._blocking.portal import EXIT_SECONDS
from coordinator_sdk._connection.calls import LEAVE_SECONDS
from coordinator_sdk._connection.renewal import MARGIN_SECONDS_MIN, margin
from coordinator_sdk._parts.reopening import _PAUSES
from coordinator_sdk.cache import _RETAIN_SECONDS
from coordinator_sdk.limits._batches import SPENDING_SECONDS
from coordinator_sdk.protocol.jobs import OUTCOME_BYTES_MAX
from coordinator_sdk.protocol.topics import Retention
from coordinator_sdk.sessions import DEFAULT_TTL
from tests.drill.availability.results import GOAL_ROUND_TRIP_MS
from tests.promises.figures import CLOCKS_DIFFER, EXPIRY_LATE_SECONDS, SHORTEST_TTL
from tests.promises.shortcuts import Test, shortcuts
from tests.simulation.doubt import LATE_SECONDS
from tests.support.formats import new_machine

HERE = Path(__file__).parent
SECTION = re.compile(r"^### (.+)\n((?:(?!#).*\n)+)", re.MULTILINE)
ROW = re.compile(r"^\| \[(.+)\]\((.+)#(.+)\) \| `(test_\w+\.py)` \|$", re.MULTILINE)
"""A guarantee that another page states: its title, that page, the anchor, and a file of tests."""
MARK = re.compile(r"pytest\.mark\.guarantee\('(.+)'\)")
LINK = re.compile(r"\]\(.*?\)")
FIGURE = re.compile(r"\d(?:[\d,.]*\d)?(?: (?:ms|s|min|h|KiB|MiB|GiB|%)(?!\w))?")

ONE_MEMBER = {"corruption-detection": "It is about one member's own files, and an offline restore."}
"""The guarantees that need no test on three members, each with the reason."""
CLUSTER_FIXTURES = {"size", "member", "processes"}
CLUSTER_CALLS = {"together", "chaos.running", "ClusterProcess", "upgrade_under_load"}


def mib(size: int) -> str:
    return f"{size >> 20} MiB"


def life_after(seconds: int) -> int:
    """Return the first revision of a cluster that was restored at some time."""
    machine = new_machine()
    machine.clock_ms = 1_800_000_000_000 + 1000 * seconds
    begin_restored(machine, machine.clock_ms, b"")
    return machine.restore_revision


def figures() -> dict[str, list[str]]:
    """Return the program's figures, by the name of the guarantee."""
    config, topic = Config(), Retention()
    assert config.auto_compaction_mode == "periodic"
    assert UNUSED_PART == 8
    sizes = requests.LARGE_RESULT_BYTES_MAX, requests.CLIENT_BYTES_MAX, requests.TABLE_BYTES_MAX
    return {
        "client-tracking": [
            *map(mib, sizes),
            f"{requests.RECORDS_MAX:,}",
            f"{requests.CLIENTS_MAX - requests.CLIENTS_MAX // 4:,}",
            f"{requests.CLIENTS_MAX // requests.SPARED_SHARE:,}",
        ],
        "no-late-writes": [f"{LATE_SECONDS:g} s"],
        "atomic-transactions": [f"{HOOKS_PER_ENTRY:,}"],
        "historical-reads": [
            config.auto_compaction_retention.replace("h", " h"),
            mib(config.history_bytes),
        ],
        "loss-notification": [
            f"{margin(100):.0f} %",
            f"{MARGIN_SECONDS_MIN} s",
            f"{_PAUSES.cap:g} s",
        ],
        "short-outages": [
            f"{DEFAULT_TTL:g} s",
            f"{DEFAULT_TTL / 3:.1f} s",
            f"{SHORTEST_TTL:g} s",
            f"{GOAL_ROUND_TRIP_MS} ms",
        ],
        "bounded-release": [f"{LEAVE_SECONDS:g} s"],
        "release-on-exit": [f"{SWEEP_SECONDS} s", f"{EXIT_SECONDS:g} s"],
        "eventual-expiry": [f"{EXPIRY_LATE_SECONDS:g} s"],
        "message-retention": [
            f"{topic.max_age_ms // 3_600_000} h",
            f"{topic.max_messages:,}",
            mib(topic.max_bytes),
        ],
        "clock-correction": [f"{clock.STEP_MS // 1000} s"],
        "no-reuse-after-restore": [f"{life_after(1) - life_after(0):,}"],
        "divergence-detection": [f"{2 * BUSY_MS // 1000} s"],
        "disk-space-reclamation": [mib(UNUSED_BYTES)],
        "apply-time-authorization": [f"{EXPIRY_GRACE_SECONDS:g} s"],
        "jobs-finish-once": [f"{OUTCOME_BYTES_MAX >> 10} KiB"],
        "latches": [f"{OPENING_KEPT_MS // 1000} s"],
        "consistent-local-copies": [f"{_RETAIN_SECONDS:g} s"],
        "shared-rate-limits": [f"{SPENDING_SECONDS:g} s"],
        "message-deduplication": [f"{IDS_MAX:,}"],
        "at-most-once-requests": [f"{SILENT_MS // 1000} s"],
    }


def name_of(title: str) -> str:
    return title.lower().replace(" ", "-")


def sections(page: Path) -> list[tuple[str, str]]:
    """Return the anchor and the text of each third-level section of a page."""
    text = page.read_text(encoding="utf-8")
    return [(name_of(title), body) for title, body in SECTION.findall(text)]


def rows(repository: Path) -> list[tuple[str, str, str, str]]:
    return ROW.findall((repository / "docs" / "guarantees.md").read_text(encoding="utf-8"))


def documented(repository: Path) -> list[tuple[str, str]]:
    """Return the name and the text of each guarantee, on this page or where its row links to."""
    found = sections(repository / "docs" / "guarantees.md")
    for title, page, anchor, _ in rows(repository):
        found.append((name_of(title), dict(sections(repository / "docs" / page))[anchor]))
    return found


def test_the_documented_figures_match_the_code(repository: Path):
    """Every figure in the guarantees equals the one in the code, and none is missing."""
    shown = {name: FIGURE.findall(LINK.sub("]", text)) for name, text in documented(repository)}
    assert {name: found for name, found in shown.items() if found} == figures()
    page = (repository / "docs" / "guarantees.md").read_text(encoding="utf-8")
    assert f"{CLOCKS_DIFFER * 100:g} %" in FIGURE.findall(SECTION.sub("", page))


def test_every_guarantee_has_its_tests(repository: Path):
    """Each guarantee has a unique name and tests marked with it, and no test has another name."""
    names = [name for name, _ in documented(repository)]
    assert sorted(names) == sorted({name for name, _ in guarantee_tests()})


def test_each_row_names_a_test_of_its_guarantee(repository: Path):
    """The file in a row of the table has a test that is marked with the row's guarantee."""
    assert rows(repository)
    for title, _, _, file in rows(repository):
        assert f'@pytest.mark.guarantee("{name_of(title)}")' in (HERE / file).read_text(), title


def guarantee_tests() -> Iterator[tuple[str, Test]]:
    """Yield every test of a guarantee, with the guarantee's name."""
    for file in sorted(HERE.glob("test_*.py")):
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, Test):
                marks = (MARK.fullmatch(ast.unparse(each)) for each in node.decorator_list)
                yield from ((mark[1], node) for mark in marks if mark)


def runs_on_a_cluster(test: Test) -> bool:
    """Return whether a test uses a fixture or a call that starts at least three members."""
    names = {node.id for node in ast.walk(test) if isinstance(node, ast.Name)}
    if CLUSTER_FIXTURES & names & {argument.arg for argument in test.args.args}:
        return True
    return any(
        ast.unparse(node.func) in CLUSTER_CALLS
        or re.match(r"play\(scene\)|(serving|simulated)\(3\b", ast.unparse(node))
        for node in ast.walk(test)
        if isinstance(node, ast.Call)
    )


@pytest.mark.medium
def test_every_guarantee_is_tested_on_three_members():
    """Each guarantee has a test on a cluster, unless it is listed with a reason."""
    tests = list(guarantee_tests())
    on_cluster = {name for name, test in tests if runs_on_a_cluster(test)}
    assert {name for name, _ in tests} - on_cluster == set(ONE_MEMBER)


def test_no_guarantee_test_takes_a_shortcut():
    """No test of a guarantee returns early, skips itself or calls another test."""
    assert [line for _, test in guarantee_tests() for line in shortcuts(test)] == []


@pytest.mark.parametrize(
    ("code", "is_cluster", "is_shortcut"),
    [
        ("def test(member): member.execute()", True, False),
        ("def test(size): pass", False, False),
        ("def test(): play(scene)", True, False),
        ("def test(): play(scene, size=1)", False, False),
        ("def test(): serving(1, folder)", False, False),
        ("def test():\n if done: return", False, True),
        ("def test():\n def scene(): return", False, True),
        ("def test():\n def read(): return 1", False, False),
        ("def test(): other.test_it()", False, True),
    ],
)
def test_the_rules_recognize_their_cases(code: str, is_cluster: bool, is_shortcut: bool):
    """Tests on one member and shortcuts are told from the tests that the rules ask for."""
    [test] = ast.parse(code).body
    assert isinstance(test, Test)
    assert (runs_on_a_cluster(test), any(shortcuts(test))) == (is_cluster, is_shortcut)
