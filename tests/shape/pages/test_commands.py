"""Every coordctl command and flag that pages and alerts name exists."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from coordinator.cli import coordctl

if TYPE_CHECKING:
    from collections.abc import Iterator

COMMAND = re.compile(r"\bcoordctl((?: [a-z][a-z-]*){1,2})(?=[\s`\"')|;,:]|$)", re.MULTILINE)
"""What follows the program up to a flag, an argument in capitals or the end."""
LINE = re.compile(
    r"\bcoordctl (?:at \S+ )?((?: *--[a-z-]+[= ]\S+)*)((?: ?[a-z][a-z-]*)*)([^`|;&#\n]*)"
)
"""A line of the shell: flags of the program, words, and what follows them."""
FLAG = re.compile(r"(?<!\S)--[a-z][a-z-]*")


@pytest.fixture
def code(repository: Path) -> list[tuple[str, str]]:
    """The code of all pages and alerts, with the name of the file where it stands."""
    pages = [*(repository / "docs").rglob("*.md"), repository / "dashboards/grafana/alerts.yaml"]
    return [
        (page.name, code)
        for page in pages
        for code in re.findall(r"`[^`]+`|```.*?```", page.read_text(encoding="utf-8"), re.DOTALL)
    ]


def test_named_commands_exist(
    code: list[tuple[str, str]], capsys: pytest.CaptureFixture[str]
) -> None:
    """No command from a page or an alert fails with `unknown command`."""
    named = {words: page for page, text in code for words in COMMAND.findall(text)}
    assert len(named) > 50
    wrong = {f"coordctl{words}": page for words, page in named.items() if _status(words.split())}
    assert wrong == {}


def test_named_flags_exist(code: list[tuple[str, str]], capsys: pytest.CaptureFixture[str]) -> None:
    """No command line from a page fails with `unrecognized arguments`."""

    @cache
    def flags_of(*words: str) -> frozenset[str]:
        capsys.readouterr()
        _status(words)
        return frozenset(re.findall(r"--[a-z][a-z-]*", capsys.readouterr().out))

    def unknown(text: str) -> Iterator[tuple[str, str]]:
        for before, words, behind in LINE.findall(re.sub(r" *\\\n *", " ", text)):
            named = FLAG.findall(f"{before} {behind}".partition(" -- ")[0])
            known = flags_of() | flags_of(*words.split()[:1]) | flags_of(*words.split()[:2])
            yield from ((words, flag) for flag in named if flag not in known)

    assert [(page, *line) for page, text in code for line in unknown(text)] == []


def _status(words: tuple[str, ...] | list[str]) -> int:
    """Ask for the help of a command; gives the exit status, which is 0 if there is such a one."""
    try:
        return coordctl.main([*words, "--help"])
    except SystemExit as end:  # after the help
        return int(end.code or 0)
