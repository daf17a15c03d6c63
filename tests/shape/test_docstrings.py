"""Docstrings describe arguments and attributes that exist."""

import ast
import re
from collections.abc import Iterator

from tests.shape.source import PRODUCT, classes, sources

SECTION = re.compile(r"^(Args|Attributes):\n((?:    .*\n?|\n)+)", re.MULTILINE)
ENTRY = re.compile(r"^    \**(\w+): ", re.MULTILINE)

Function = ast.FunctionDef | ast.AsyncFunctionDef
Classes = dict[str, list[ast.ClassDef]]


def names_in(node: ast.AST, by_name: Classes) -> set[str]:
    """Return the names that a function or class uses, for a class also those of its bases."""
    names = {
        name
        for inner in ast.walk(node)
        for field in ("id", "attr", "arg", "name")
        if isinstance(name := getattr(inner, field, None), str)
    }
    for base in node.bases if isinstance(node, ast.ClassDef) else ():
        base_name = ast.unparse(base).partition("[")[0].rpartition(".")[2]
        for parent in by_name.get(base_name, ()):
            if parent is not node:
                names |= names_in(parent, by_name)
    return names


def stale_entries(tree: ast.AST, by_name: Classes) -> Iterator[str]:
    """Yield the entries of ``Args`` and ``Attributes`` that name nothing in their code."""
    for node in ast.walk(tree):
        if isinstance(node, Function | ast.ClassDef):
            sections = SECTION.findall(ast.get_docstring(node) or "")
            described = {name for _, entries in sections for name in ENTRY.findall(entries)}
            if described:
                stale = described - names_in(node, by_name)
                yield from (f"{node.lineno}: {node.name}: {name}" for name in sorted(stale))


def test_docstrings_describe_names_that_exist() -> None:
    """A renamed argument or attribute is renamed in its docstring, too."""
    by_name: Classes = {}
    for source in sources(*PRODUCT):
        for node in classes(source.tree):
            by_name.setdefault(node.name, []).append(node)
    stale = [
        f"{source.path}:{entry}"
        for source in sources(*PRODUCT)
        for entry in stale_entries(source.tree, by_name)
    ]
    assert stale == []


def test_a_stale_entry_is_found() -> None:
    """An entry for an argument that the function does not have is reported."""
    code = (
        'def f(new):\n    """Do it.\n\n    Args:\n        old: Gone.\n        new: Here.\n    """'
    )
    assert list(stale_entries(ast.parse(code), {})) == ["1: f: old"]
