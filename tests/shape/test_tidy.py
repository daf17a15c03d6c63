"""Purity of the core, names of loggers, and lock files that work anywhere."""

import ast
import re

import pytest

from tests.shape.purity import impurities
from tests.shape.source import PRODUCT, ROOT, files, pure_sources, sources

RELEASED_LOGGERS = {
    *("coordinator", "coordinator.api", "coordinator.audit"),
    *("coordinator.credentials", "coordinator.discovery", "coordinator.etcd", "coordinator.node"),
    *("coordinator.node.comparison", "coordinator.node.peers", "coordinator.node.rebuild"),
    *("coordinator.node.snapshots", "coordinator.node.stall", "coordinator.schedules"),
    *("coordinator.services", "coordinator.storage", "coordinator.tls", "coordinator.transport"),
    *("coordinator.websockets", "coordinator_sdk"),
}
"""Users filter log lines by these names, wherever the modules lie."""


def test_loggers_keep_their_names() -> None:
    """Every logger that users may filter by still has its name."""
    named = {
        argument.value
        for source in sources(*PRODUCT)
        for node in ast.walk(source.tree)
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "logging.getLogger"
        for argument in node.args
        if isinstance(argument, ast.Constant)
    }
    assert sorted(RELEASED_LOGGERS - named) == []


def test_pure_packages_are_deterministic() -> None:
    """Pure packages do not iterate over sets, hash, use floats or await."""
    found = [
        f"{source.path}:{line}: {what}"
        for source in pure_sources()
        for line, what in sorted(impurities(source.tree))
    ]
    assert found == []


@pytest.mark.parametrize(
    "breach",
    [
        "def f():\n    for x in {1, 2}: pass",
        "def f(a: set[int]):\n    return [x for x in a]",
        "def f():\n    a = set()\n    return list(a | {1})",
        "class C:\n    seen: frozenset[str]\n    def f(self):\n        return tuple(self.seen)",
        "def f(a: set[int]):\n    return a.pop()",
        "def f(a: set[int]):\n    return (*a,)",
        "x = hash('a')",
        "x = 1.5",
        "def f(a: float): pass",
        "x = 3 / 2",
        "async def f(): pass",
    ],
)
def test_impure_code_is_found(breach: str) -> None:
    """Each planted kind of purity violation is found."""
    assert list(impurities(ast.parse(breach)))


@pytest.mark.parametrize(
    "harmless",
    [
        "def f(a: set[int]):\n    return sorted(a), len(a), 1 in a",
        "def f(a: set[int]):\n    return sum(x for x in a), sorted(x + 1 for x in a)",
        "def f(a: dict[int, int]):\n    return [x for x in a]",
        "def f(a: list[int]):\n    return a.pop()",
        "def f(a: set[int]): pass\ndef g(a: list[int]):\n    return list(a)",
        "x = 3 // 2",
    ],
)
def test_pure_code_is_left_alone(harmless: str) -> None:
    """Code that does not depend on the order of a set is not a purity violation."""
    assert list(impurities(ast.parse(harmless))) == []


def test_lock_files_name_no_package_index() -> None:
    """The locks work with whatever index a machine is set up for."""
    locks = [path for path in files() if path.endswith((".lock", "package-lock.json"))]
    assert locks
    for path in locks:
        text = (ROOT / path).read_text(encoding="utf-8")
        assert not re.search(r'^--(extra-)?index-url|"resolved":', text, re.MULTILINE), path
