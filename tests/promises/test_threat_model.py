"""Each row of the threat model in SECURITY.md has tests, which run for every change."""

from __future__ import annotations

import ast
import re

import pytest

from tests.promises.shortcuts import Test, shortcuts
from tests.shape.source import ROOT

pytestmark = pytest.mark.medium
MARK = re.compile(r"pytest\.mark\.threat\('(.+)'\)")
NOT_RUN = re.compile(r"pytest\.mark\.(nightly|skip|xfail)\b")

Marked = list[tuple[str, Test, str]]


def documented() -> list[str]:
    """Return the name of each threat, which is its first cell in the form of an anchor."""
    text = (ROOT / "SECURITY.md").read_text(encoding="utf-8")
    table = text.split("## Threat model\n")[1].split("\n## ")[0]
    _heading, _rule, *titles = re.findall(r"^\| (.+?) \|", table, re.MULTILINE)
    return [title.lower().replace("'", "").replace(" ", "-") for title in titles]


@pytest.fixture(scope="module")
def marked() -> Marked:
    """The threat, the test and the source of all its marks, for each test of a threat."""
    found: Marked = []
    for file in sorted((ROOT / "tests").rglob("test_*.py")):
        source = file.read_text(encoding="utf-8")
        if "mark.threat" not in source:
            continue
        body = ast.parse(source).body
        assignments = (ast.unparse(node) for node in body if isinstance(node, ast.Assign))
        shared = [text for text in assignments if text.startswith("pytestmark")]
        for node in body:
            if isinstance(node, Test) and node.name.startswith("test_"):
                marks = "\n".join([*shared, *map(ast.unparse, node.decorator_list)])
                found += [(name, node, marks) for name in MARK.findall(marks)]
    return found


def test_every_threat_has_its_tests(marked: Marked) -> None:
    """Each threat has a unique name and tests marked with it, and no test has another name."""
    assert sorted(documented()) == sorted({name for name, _, _ in marked})


def test_no_threat_test_takes_a_shortcut(marked: Marked) -> None:
    """No test of a threat returns early, calls another test or is left out of CI."""
    assert [line for _, test, _ in marked for line in shortcuts(test)] == []
    assert [test.name for _, test, marks in marked if NOT_RUN.search(marks)] == []
