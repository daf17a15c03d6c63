"""The figures of the README are measured ones."""

from __future__ import annotations

from tests.bench.peers.report import PAGE, README, marks


def test_the_readme_shows_figures_of_the_performance_page() -> None:
    """Both pages have the same headline table."""
    begin, end = marks("headline figures")
    table = PAGE.read_text(encoding="utf-8").partition(begin)[2].partition(end)[0]
    assert "| put, one caller |" in table
    assert begin + table in README.read_text(encoding="utf-8")
