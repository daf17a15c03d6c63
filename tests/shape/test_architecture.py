"""The architecture pages refer only to files and functions that exist."""

import re

import pytest

from tests.shape.source import ROOT, classes, files, functions, parse

# `file.py`, `path/file.py`, `path/file.py:function` or `path/file.py:Class.method`
REFERENCE = re.compile(r"`((?:[\w-]+/)*[\w-]+\.py)(?::([\w.]+?)(?:\(\))?)?`")


def complaint(path: str, name: str | None) -> str | None:
    """Return what is wrong with a reference, or None."""
    found = [p for p in files() if p == path] or [p for p in files() if p.endswith(f"/{path}")]
    if not found:
        return f"{path}: no such file"
    if name is None:
        return None
    if len(found) > 1:
        return f"{path}: {len(found)} files of that name, give more of the path"
    tree = parse(found[0]).tree
    known = {qualified for qualified, _ in functions(tree)} | {node.name for node in classes(tree)}
    if any(q == name or q.endswith(f".{name}") for q in known):
        return None
    return f"{path}:{name}: no such function"


@pytest.mark.parametrize(
    "page", ["ARCHITECTURE.md", "sdk/ARCHITECTURE.md", "docs/contributing/admission.md"]
)
def test_architecture_references_exist(page: str) -> None:
    """Every file and function that the page names exists."""
    text = (ROOT / page).read_text(encoding="utf-8")
    found = {complaint(path, name or None) for path, name in REFERENCE.findall(text)}
    assert sorted(c for c in found if c) == []


def test_the_tree_shows_every_package() -> None:
    """The tree has a line for each package of the server, except a domain's and the recipes."""
    text = (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8")
    shown: set[str] = set()
    path: list[str] = []
    for indent, name in re.findall(r"^( *)(\S+)/(?: |$)", text, re.MULTILINE):
        path[len(indent) // 2 :] = [name]
        shown.add("/".join(path))
    packages = {p.removesuffix("/__init__.py") for p in files() if p.endswith("/__init__.py")}
    expected = {p for p in packages if re.match(r"coordinator/(?!domains/\w+/|recipes/)", p)}
    assert {p for p in shown if p.startswith("coordinator/")} == expected


def test_the_page_of_the_sdk_shows_every_package() -> None:
    text = (ROOT / "sdk/ARCHITECTURE.md").read_text(encoding="utf-8")
    packages = re.findall(r"^sdk/coordinator_sdk/(\w+/)__init__.py$", "\n".join(files()), re.M)
    assert set(re.findall(r"\b\w+/(?=\s)", text.split("```")[1])) == set(packages)


@pytest.mark.parametrize(
    ("reference", "good"),
    [
        ("`tests/shape/source.py`", True),
        ("`shape/source.py:parse`", True),
        ("`shape/purity.py:_SetNames.__init__`", True),
        ("`shape/source.py:Source`", True),
        ("`shape/source.py:vanished`", False),
        ("`shape/vanished.py`", False),
        ("`__init__.py:parse`", False),
    ],
)
def test_wrong_references_are_found(reference: str, good: bool) -> None:
    """A reference to a missing or ambiguous file, or to a missing function, is found."""
    match = REFERENCE.fullmatch(reference)
    assert match
    assert (complaint(match[1], match[2]) is None) is good
