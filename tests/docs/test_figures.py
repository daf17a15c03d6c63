"""The figures of the README are measured ones."""

from __future__ import annotations

from tests.bench.report import PAGE, README, headline_part


def test_the_readme_shows_figures_of_the_performance_page() -> None:
    """Every headline figure appears in the table that a measurement has written."""
    part = headline_part(PAGE.read_text(encoding="utf-8"))
    assert part in README.read_text(encoding="utf-8")
