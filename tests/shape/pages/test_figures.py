"""The figures of the README and the performance page are measured ones."""

from __future__ import annotations

from tests.bench.peers.history import History
from tests.bench.peers.report import pages
from tests.bench.peers.results import read_goals


def test_the_pages_show_the_recorded_runs() -> None:
    """`python -m tests.bench.peers.report` would change nothing."""
    for path, text in pages(History.load(), read_goals()).items():
        assert path.read_text(encoding="utf-8") == text, path
