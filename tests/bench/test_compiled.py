"""The benchmark of compiled against plain modules: its table, and the table's place on the page."""

from __future__ import annotations

from tests.bench.compiled import BEGIN, END, INTERPRETED, modules, table
from tests.bench.report import PAGE, ROOT


def test_the_table_reports_the_time_saved() -> None:
    """Each row reports the share of its time that is saved, or lost."""
    lines = table({"a": 10.0, "b": 20.0}, {"a": 8.0, "b": 21.0})
    assert lines[2:] == ["| a | 10.0 µs | 8.0 µs | 20% |", "| b | 20.0 µs | 21.0 µs | -5% |"]
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(BEGIN) == page.count(END) == 1


def test_compiled_modules_define_no_struct() -> None:
    """mypyc would ignore the class keyword arguments of a struct."""
    paths = modules()
    assert len(paths) > 40
    assert [path for path in paths if "(Struct" in (ROOT / path).read_text(encoding="utf-8")] == []
    assert all((ROOT / "coordinator" / name).exists() for name in INTERPRETED)
