"""The bottleneck table: each workload with a goal has a row, and the page has a place for the
table."""

from __future__ import annotations

from tests.bench.limits import BEGIN, END, NAMES, Spent, table
from tests.bench.peers.plan import COMPARED
from tests.bench.report import PAGE, ROWS
from tests.bench.workloads import WORKLOADS


def test_a_row_reports_each_share_of_busy_time() -> None:
    """The shares are fractions of the elapsed time, and may add up to more than all of it."""
    spent = Spent(0.75, 0.13, 0.2, 0.31, 0.6)
    alone, together = table({"put_c1": (spent, 0.4), "put_c64": (spent, 2.5)})[-2:]
    assert alone == "| put, one caller | 75% | 13% | 20% | 31% | 60% | 0.40; 0.10 ms |"
    assert together == "| put, 64 callers | 75% | 13% | 20% | 31% | 60% | – |"
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(BEGIN) == page.count(END) == 1


def test_every_row_is_a_compared_workload() -> None:
    """Every row is one of our workloads, under the name it has in the comparison with other
    systems."""
    assert set(NAMES) <= set(ROWS) & set(COMPARED)
    assert {name.removesuffix("_on_three") for name in NAMES} <= set(WORKLOADS)
