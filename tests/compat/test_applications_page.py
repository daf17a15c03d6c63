"""The table of applications is written row by row."""

from __future__ import annotations

from pathlib import Path

from tests.compat.applications.all import APPLICATIONS
from tests.compat.applications.checks import Checks
from tests.compat.applications.page import BEGIN, END, PAGE, Row, write


def row(title: str, passed: int, *failed: str) -> Row:
    """Make a row of an application that passes everything on etcd."""
    names = [str(number) for number in range(passed)]
    on_etcd = Checks(passed=names + list(failed), skipped=["one"])
    here = Checks(passed=names, failed=dict.fromkeys(failed, "why"))
    return Row(title, "1.2", "works", "3.4.23", on_etcd, here)


def test_an_application_that_was_not_run_keeps_its_row(tmp_path: Path) -> None:
    """A later run replaces the rows of what it ran, and leaves the others and the text alone."""
    page = tmp_path / "page.md"
    page.write_text(f"before\n{BEGIN}\n{END}\nafter\n", encoding="utf-8")
    write(page, [row("One", 3), row("Two", 2)])
    write(page, [row("One", 2, "x")])
    assert page.read_text(encoding="utf-8").splitlines() == [
        "before",
        BEGIN,
        "",
        "| Program | Version | Scenario | Passed on etcd | Passed on Coordinator |",
        "| --- | --- | --- | --- | --- |",
        "| One | 1.2 | works | 3 of 3, 1 skipped (3.4.23) | 2 of 3 |",
        "| Two | 1.2 | works | 2 of 2, 1 skipped (3.4.23) | 2 of 2 |",
        "",
        END,
        "after",
    ]


def test_the_page_has_a_row_for_each_application(repository: Path) -> None:
    """Every application that `make compat` runs is listed in the manual with its outcome."""
    table = (repository / PAGE).read_text(encoding="utf-8").split(BEGIN)[1].split(END)[0]
    titles = [line.split(" | ")[0].removeprefix("| ") for line in table.splitlines()[4:-1]]
    assert sorted(titles) == sorted(application.title for application in APPLICATIONS.values())
