"""Costs at several sizes: steps that grow too fast are reported, and the page has the
measurements."""

from __future__ import annotations

from tests.bench.report import PAGE
from tests.bench.toolbox import BEGIN, END, Cost, Measured, Step, bends, table


def measured(cpu_ms: list[float]) -> Measured:
    cost = Cost(cpu_ms, [1.0, 2.0, 3.0], [4.0, 5.0, 6.0])
    return Measured((10, 20, 1000), {"wait": cost})


def test_cost_that_grows_with_size_is_reported() -> None:
    """A step is reported if, and only if, its cost per item is much higher at the largest size."""
    assert bends([measured([0.2, 0.3, 0.25])]) == []
    (bend,) = bends([measured([0.2, 0.3, 0.4])])
    assert bend.startswith("wait: each of 1,000 costs 2.0 times what each of 10 costs")


def test_a_put_counts_for_the_step_in_which_it_ended() -> None:
    """The slowest put of a step is the slowest that ended in it."""
    step = Step(0.2, 1.0, 2.0)
    step.note_puts([(0.9, 0.9), (1.1, 0.5), (1.2, 0.1), (2.1, 0.9)])
    assert step.slowest_put_ms == 500.0


def test_one_disturbed_round_changes_nothing() -> None:
    """Repeated measurements at one size count with their medians."""
    cost = Cost()
    cost.add([Step(0.2, 1.0, 2.0, 4.0), Step(0.9, 1.0, 9.0, 400.0), Step(0.3, 1.0, 2.5, 5.0)])
    assert cost == Cost([0.3], [1.5], [5.0])


def test_the_page_has_each_size() -> None:
    """Every step has a row with its figures at each size, and the page has a place for them."""
    (row,) = table([measured([0.2, 0.3, 0.4])])[2:]
    assert row.startswith(
        "| wait | 10 · 20 · 1,000 | 0.20 · 0.30 · 0.40 ms | 1.00 · 2.00 · 3.00 s "
    )
    assert row.endswith("| 4.00 · 5.00 · 6.00 ms |")
    page = PAGE.read_text()
    assert page.count(BEGIN) == page.count(END) == 1
