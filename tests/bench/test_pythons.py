"""The comparison of Pythons: the page has a place for it, and it names the quickest."""

from __future__ import annotations

from tests.bench.pythons import BEGIN, END, table
from tests.bench.report import PAGE


def test_the_quickest_python_is_named() -> None:
    """Every row has the same weight, however long its operation takes."""
    lines = table({"one": {"a": 10.0, "b": 900.0}, "two": {"a": 5.0, "b": 1000.0}})
    assert lines[0] == "| CPU time in µs | one | two |"
    assert lines[2] == "| a | 10.0 | 5.0 |"
    assert lines[-1] == "two is the fastest."
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(BEGIN) == page.count(END) == 1
