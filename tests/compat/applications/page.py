"""The table of applications in docs/extras/etcd-programs.md."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec

from tests.compat.applications.checks import Checks

PAGE = "docs/extras/etcd-programs.md"
BEGIN = "<!-- applications: written by `make compat PAGE=1` -->"
END = "<!-- end of applications -->"


class Row(msgspec.Struct):
    """One application: what passed on etcd, and what passed here."""

    title: str
    release: str
    about: str
    etcd_release: str
    on_etcd: Checks
    here: Checks

    def cells(self) -> tuple[str, ...]:
        """Give the cells of its line."""
        return (
            self.title,
            self.release,
            self.about,
            f"{_share(self.on_etcd)} ({self.etcd_release})",
            _share(self.here),
        )


def _share(checks: Checks) -> str:
    whole = f"{len(checks.passed)} of {len(checks.passed) + len(checks.failed)}"
    return f"{whole}, {len(checks.skipped)} skipped" if checks.skipped else whole


HEAD = ("Program", "Version", "Scenario", "Passed on etcd", "Passed on Coordinator")


def table(rows: Iterable[Row]) -> list[str]:
    """Give the lines of a table in Markdown."""
    return [
        _line(HEAD),
        _line(("---",) * len(HEAD)),
        *(_line(row.cells()) for row in rows),
    ]


def _line(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def write(page: Path, rows: Iterable[Row]) -> None:
    """Put rows in the place of those of the same programs; what was not run now stays."""
    before, rest = page.read_text(encoding="utf-8").split(BEGIN)
    former, after = rest.split(END)
    lines = {
        line.split(" | ")[0].removeprefix("| "): line
        for line in former.splitlines()[4:]
        if line.startswith("| ")
    }
    lines |= {row.title: _line(row.cells()) for row in rows}
    written = "\n".join((BEGIN, "", *table(()), *lines.values(), "", END))
    page.write_text(f"{before}{written}{after}", encoding="utf-8")
