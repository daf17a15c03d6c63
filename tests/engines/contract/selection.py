"""Tells from its code whether a test starts a member, so that engine passes run only such tests."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterable, Iterator
from functools import cache, partial
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final
from unittest.mock import patch

import pytest

from coordinator.node.environment import SystemEnvironment
from coordinator.node.node import Node
from coordinator.testing import EmbeddedMember
from coordinator_sdk import testing

STARTERS: Final = frozenset(
    {
        Node,
        EmbeddedMember,
        testing.ClusterProcess,
        testing.CoordinatorProcess,
        testing.EmbeddedCluster,
        testing.EmbeddedCoordinator,
        testing.embedded,
        testing.embedded_cluster,
        testing.running,
        testing.running_cluster,
    }
)
"""The classes and functions outside the tests that start a member."""
SDK_FIXTURES: Final = "coordinator_sdk.pytest_plugin"
"""The module of the fixtures that start a member for the tests of applications."""
UNEXPECTED: Final = (
    "this test starts a member, but the engine passes would deselect it: import what starts the "
    f"member at the top of its module, or add that to {__name__}.STARTERS"
)


def has_member(item: pytest.Function) -> bool:
    """Whether a test, a fixture or a parameter of it refers to a starter, however indirectly."""
    fixtures = [definitions[-1].func for definitions in item._fixtureinfo.name2fixturedefs.values()]
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    roots = _definitions([item.function, item.cls, fixtures, parameters])
    return any(map(_leads_to_starter, roots))


def is_simulated(environment: object) -> bool:
    """Whether a node in this environment belongs to the simulator, which chooses its own engine."""
    return not isinstance(environment, SystemEnvironment | None)


@contextlib.contextmanager
def members_forbidden() -> Iterator[None]:
    """Fail whatever starts a member in the block, so that a mistake of `has_member` is noticed."""
    create = Node.__init__

    def create_simulated(
        node: Node, config: Any, domains: Any, engine: Any, environment: Any = None
    ) -> None:
        assert is_simulated(environment), UNEXPECTED
        create(node, config, domains, engine, environment)

    def refuse(member: testing.CoordinatorProcess) -> None:
        raise AssertionError(UNEXPECTED)

    with (
        patch.object(Node, "__init__", create_simulated),
        patch.object(testing.CoordinatorProcess, "spawn", refuse),
    ):
        yield


@cache
def _leads_to_starter(root: FunctionType | type) -> bool:
    seen = {root}
    pending = [root]
    while pending:
        definition = pending.pop()
        if definition in STARTERS or definition.__module__ == SDK_FIXTURES:
            return True
        found = _references(definition) - seen
        seen |= found
        pending += found
    return False


@cache
def _references(definition: FunctionType | type) -> set[FunctionType | type]:
    """Return the functions and classes that a function or class of the tests refers to."""
    module = definition.__module__ or ""
    if not module.startswith("tests.") or module.startswith("tests.simulation."):
        return set()
    if isinstance(definition, type):
        return set(_definitions([*definition.__bases__, *vars(definition).values()]))
    function = inspect.unwrap(definition)
    names = set(_names(function.__code__))
    values = [function.__globals__.get(name) for name in names]
    modules = [value for value in values if isinstance(value, ModuleType)]
    values += [vars(imported).get(name) for imported in modules for name in names]
    return set(_definitions(values))


def _names(code: CodeType) -> Iterator[str]:
    """Yield the global and attribute names in some code, and in the functions nested in it."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names(constant)


def _definitions(values: Iterable[object]) -> Iterator[FunctionType | type]:
    """Yield the functions and classes among some values, and inside them."""
    for value in values:
        if isinstance(value, FunctionType | type):
            yield value
        elif isinstance(value, classmethod | staticmethod):
            yield from _definitions([value.__func__])
        elif isinstance(value, partial):
            yield from _definitions([value.func])
        elif isinstance(value, dict):
            yield from _definitions(value.values())
        elif isinstance(value, list | tuple):
            yield from _definitions(value)
