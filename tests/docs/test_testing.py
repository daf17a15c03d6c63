"""The testing page matches the drills and benchmarks that exist."""

from __future__ import annotations

import re
from pathlib import Path


def test_every_drill_is_documented(repository: Path) -> None:
    """The page describes each timed scenario, and none that does not exist."""
    source = (repository / "tests/drill/__main__.py").read_text(encoding="utf-8")
    listed = source.partition("DRILLS: ")[2].partition("\n}")[0]
    page = (repository / "tests/README.md").read_text(encoding="utf-8")
    section = page.partition("\n## Drills")[2].partition("\n##")[0]
    drills = re.findall(r'^    "([a-z-]+)": ', listed, re.MULTILINE)
    assert "powercut" in drills
    assert re.findall(r"^\| `([a-z-]+)` \|", section, re.MULTILINE) == drills


def test_every_documented_benchmark_exists(repository: Path) -> None:
    """Each `NAME=` of `make bench` that a page mentions is a program."""
    text = "\n".join(page.read_text(encoding="utf-8") for page in repository.glob("docs/**/*.md"))
    names = set(re.findall(r"bench NAME=([a-z]+)", text))
    assert "toolbox" in names
    folder = repository / "tests/bench"
    assert [n for n in names if not any((folder / f).exists() for f in (f"{n}.py", n))] == []
