"""The reference of the settings of a member, from their declarations."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path
from typing import Any, Final

from coordinator.config import setting_fields

PAGE: Final = Path("docs/reference/every-setting.md")
INTRODUCTION: Final = """\
# All settings

This page lists every flag of `coordinator serve` with its environment variable.
[Settings and limits](settings.md) explains precedence, value formats and limits.
"""


def write_settings(folder: Path) -> list[Path]:
    """Write the page; returns it, relative to the folder."""
    groups: dict[str, list[str]] = defaultdict(list)
    for flag, setting in setting_fields().items():
        default = _as_flag_value(setting.default)
        choices = ", ".join(f"`{choice}`" for choice in setting.metadata["choices"] if choice)
        meaning = setting.metadata["help"].replace("|", "\\|").replace("<", "&lt;")
        cells = (
            f"`--{flag}`<br>`COORDINATOR_{setting.name.upper()}`",
            f"`{default}`" if default else "",
            f"{meaning} One of {choices}." if choices else meaning,
        )
        groups[setting.metadata["group"]].append(f"| {' | '.join(cells)} |")
    parts = [INTRODUCTION]
    for group, rows in groups.items():
        parts.append(
            "\n".join(
                (
                    f"## {group}\n",
                    "| Flag and variable | Default | Description |",
                    "|---|---|---|",
                    *rows,
                    "",
                )
            )
        )
    (folder / PAGE).write_text("\n".join(parts), encoding="utf-8")
    return [PAGE]


def _as_flag_value(default: Any) -> str:
    if isinstance(default, tuple):
        return ",".join(default)
    return str(default).lower() if isinstance(default, bool) else str(default)
