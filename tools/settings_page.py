"""Write the tables of flags into the settings page, from the declarations of the settings.

Run as ``python -m tools.settings_page``; a test fails when the page is out of date.
"""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path
from typing import Any, Final

from coordinator.cli.server.settings import default_of
from coordinator.config import setting_fields
from coordinator.config.rules import RANGES
from coordinator.config.values import with_unit

PAGE: Final = Path(__file__).resolve().parent.parent / "docs/reference/settings.md"
BEGIN: Final = "<!-- flags: written by `python -m tools.settings_page` -->"
END: Final = "<!-- end of flags -->"
LIMITS: Final = "Limits"
"""The group whose flags the page lists by hand, among the limits that have no flag."""


def row(flag: str, setting: Any) -> str:
    """Return the table row of one setting."""
    description = setting.metadata["help"].replace("<", "&lt;").replace("*", "\\*")
    if choices := ", ".join(f"`{choice}`" for choice in setting.metadata["choices"] if choice):
        description += f" One of {choices}."
    if setting.name in RANGES:
        low, high = (with_unit(bound, setting.metadata["read"]) for bound in RANGES[setting.name])
        description += f" From `{low}` to `{high}`."
    default = default_of(setting)
    return f"| `--{flag}` | {f'`{default}`' if default else ''} | {description} |"


def with_tables(page: str) -> str:
    """Return the page with an up-to-date table for each group of settings."""
    groups: dict[str, list[str]] = defaultdict(list)
    for flag, setting in setting_fields().items():
        groups[setting.metadata["group"]].append(row(flag, setting))
    del groups[LIMITS]
    lines = [BEGIN]
    for group, rows in groups.items():
        lines += ["", f"## {group}", "", "| Flag | Default | Description |", "| --- | --- | --- |"]
        lines += rows
    return page.partition(BEGIN)[0] + "\n".join([*lines, "", END]) + page.partition(END)[2]


if __name__ == "__main__":
    PAGE.write_text(with_tables(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
