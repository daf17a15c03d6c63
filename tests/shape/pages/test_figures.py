"""The figures of the README are measured ones."""

from __future__ import annotations

from tests.bench.peers.report import HEADLINE, PAGE, README, marks


def test_the_readme_shows_figures_of_the_performance_page() -> None:
    """Each pair of figures in the README is also a row of that page."""
    begin, end = marks("headline figures")
    part = README.read_text(encoding="utf-8").partition(begin)[2].partition(end)[0]
    _, _, *rows = [line for line in part.splitlines() if line.startswith("|")]
    assert len(rows) == len(HEADLINE)
    for row in rows:
        figures = row.split("|", 2)[2]
        assert figures in PAGE.read_text(encoding="utf-8")
