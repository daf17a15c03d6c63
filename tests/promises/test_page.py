"""docs/guarantees.md, the tests of its promises, and the code agree."""

from __future__ import annotations

import re
from pathlib import Path

from coordinator.api.auth.reauthorization import EXPIRY_GRACE_SECONDS
from coordinator.config import Config
from coordinator.domains import DOMAINS
from coordinator.domains.latches.commands import OPENING_KEPT_MS
from coordinator.domains.topics.message_ids import IDS_MAX
from coordinator.node.faults.comparison import BUSY_MS
from coordinator.node.housekeeping import STEADY_MS
from coordinator.replica import clock, requests
from coordinator.replica.machine import HOOKS_PER_ENTRY, Machine
from coordinator.replica.restore import begin_life
from coordinator.storage.upkeep import UNUSED_BYTES, UNUSED_PART
from coordinator.wire.raft import ConfState
from coordinator_sdk._blocking.background import SWEEP_SECONDS
from coordinator_sdk._blocking.portal import EXIT_SECONDS
from coordinator_sdk._connection.calls import LEAVE_SECONDS
from coordinator_sdk._connection.renewal import MARGIN_SECONDS_MIN, margin
from coordinator_sdk._grants.limit_batches import SPENDING_SECONDS
from coordinator_sdk.protocol.jobs import OUTCOME_BYTES_MAX
from coordinator_sdk.protocol.topics import Retention
from tests.promises.test_leases import EXPIRY_LATE_SECONDS
from tests.promises.test_locks import CLOCKS_DIFFER, SHORTEST_TTL
from tests.simulation.doubt import LATE_SECONDS

HERE = Path(__file__).parent
ROW = re.compile(r"^\| (\d+) \| (\*\*.+) \|$", re.MULTILINE)
TEST = re.compile(r"^(?:async )?def test_(\d\d)_", re.MULTILINE)
LINK = re.compile(r"\]\(.*?\)")
FIGURE = re.compile(r"\d(?:[\d,.]*\d)?(?: (?:ms|s|min|h|KiB|MiB|GiB|%)(?!\w))?")


def mib(size: int) -> str:
    return f"{size >> 20} MiB"


def life_after(seconds: int) -> int:
    """Return the first revision of a cluster that was restored at some time."""
    machine = Machine(DOMAINS)
    machine.begin(1, 1, ConfState(voters=(1,)))
    machine.clock_ms = 1_800_000_000_000 + 1000 * seconds
    begin_life(machine, machine.clock_ms, b"")
    return machine.life


def figures() -> dict[int, list[str]]:
    """Return the program's figures, by the number of the promise."""
    config, topic = Config(), Retention()
    assert config.auto_compaction_mode == "periodic"
    assert UNUSED_PART == 8
    sizes = requests.LARGE_RESULT_BYTES_MAX, requests.CLIENT_BYTES_MAX, requests.TABLE_BYTES_MAX
    return {
        2: [mib(size) for size in sizes],
        3: [f"{requests.CLIENTS_MAX - requests.CLIENTS_MAX // 4:,}"],
        5: [f"{LATE_SECONDS:g} s"],
        6: [f"{HOOKS_PER_ENTRY:,}"],
        10: [config.auto_compaction_retention.replace("h", " h"), mib(config.history_bytes)],
        13: [f"{margin(100):.0f} %", f"{MARGIN_SECONDS_MIN} s"],
        14: [f"{SHORTEST_TTL:g} s"],
        15: [f"{LEAVE_SECONDS:g} s"],
        16: [f"{SWEEP_SECONDS} s", f"{EXIT_SECONDS:g} s"],
        18: [f"{EXPIRY_LATE_SECONDS:g} s"],
        22: [
            f"{topic.max_age_ms // 3_600_000} h",
            f"{topic.max_messages:,}",
            mib(topic.max_bytes),
        ],
        25: [f"{clock.STEP_MS // 1000} s", f"{STEADY_MS // 60_000} min"],
        28: [f"{life_after(1) - life_after(0):,}"],
        33: [f"{2 * BUSY_MS // 1000} s"],
        35: [mib(UNUSED_BYTES)],
        38: [f"{EXPIRY_GRACE_SECONDS:g} s"],
        42: [f"{OUTCOME_BYTES_MAX >> 10} KiB"],
        47: [f"{OPENING_KEPT_MS // 1000} s"],
        50: [f"{SPENDING_SECONDS:g} s"],
        53: [f"{IDS_MAX:,}"],
    }


def test_the_documented_figures_match_the_code(repository: Path):
    """Every figure in the promises equals the one in the code, and none is missing."""
    page = (repository / "docs" / "guarantees.md").read_text(encoding="utf-8")
    shown = {int(number): FIGURE.findall(LINK.sub("]", text)) for number, text in ROW.findall(page)}
    assert {number: found for number, found in shown.items() if found} == figures()
    assert f"equally fast, to {CLOCKS_DIFFER:.0%}".replace("%", " %") in page


def test_every_promise_has_its_tests(repository: Path):
    """Each number stands for one promise and has tests named after it, and no test has another
    number."""
    page = (repository / "docs" / "guarantees.md").read_text(encoding="utf-8")
    promised = [int(number) for number, _ in ROW.findall(page)]
    files = sorted(HERE.glob("test_*.py"))
    tested = {int(number) for file in files for number in TEST.findall(file.read_text())}
    assert sorted(promised) == list(range(1, len(promised) + 1))
    assert tested == set(promised)
