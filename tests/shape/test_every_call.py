"""The sample program for type checkers uses the SDK's whole public API."""

from __future__ import annotations

import ast
import importlib
import inspect
import pkgutil
import re
from collections import defaultdict
from collections.abc import Iterator
from types import FunctionType
from typing import Any

import msgspec

import coordinator_sdk
from coordinator_sdk import sync
from coordinator_sdk._blocking.wrappers import Attribute
from tools import without_await

PROGRAM = [without_await.SOURCE, without_await.SOURCE.with_name("besides.py")]
MODULES = [
    importlib.import_module(module.name)
    for module in pkgutil.walk_packages(coordinator_sdk.__path__, "coordinator_sdk.")
    # Only pytest calls the hooks and fixtures of its plugin.
    if not re.search(r"\._|\.protocol|\.sync$|\.pytest_plugin$", module.name)
]
PUBLIC = {
    name: getattr(module, name)
    for module in [coordinator_sdk, *MODULES]
    for name in getattr(module, "__all__", ())
}


def name_of(node: ast.AST | None) -> str:
    """The last part of a name: ``Lock`` of ``sdk.Lock``."""
    return node.attr if isinstance(node, ast.Attribute) else getattr(node, "id", "")


class Uses(ast.NodeVisitor):
    """What a program uses: names, ``Class.member``, and the arguments of each call."""

    def __init__(self) -> None:
        self.names: set[str] = set()
        self.arguments: defaultdict[str, set[str | int]] = defaultdict(set)
        self._types: dict[str, list[str]] = {}

    def visit_ImportFrom(self, node: ast.ImportFrom) -> None:
        self.names |= {alias.name for alias in node.names}

    def visit_arg(self, node: ast.arg) -> None:
        kinds = ast.walk(node.annotation) if node.annotation else ()
        self._types[node.arg] = [name_of(kind) for kind in kinds]
        self.generic_visit(node)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> None:
        self._types[name_of(node.target)] = [name_of(node.annotation)]
        self.generic_visit(node)

    def visit_Assign(self, node: ast.Assign) -> None:
        self._note(node.targets[0], node.value)
        self.generic_visit(node)

    def visit_withitem(self, node: ast.withitem) -> None:
        self._note(node.optional_vars, node.context_expr)
        self.generic_visit(node)

    def _note(self, variable: ast.AST | None, value: ast.AST) -> None:
        if isinstance(value, ast.Call) and name_of(value.func) in PUBLIC:
            self._types[name_of(variable)] = [name_of(value.func)]

    def visit_Attribute(self, node: ast.Attribute) -> None:
        self.names |= set(self._paths(node))
        self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> None:
        given = {*range(len(node.args)), *(str(keyword.arg) for keyword in node.keywords)}
        for path in self._paths(node.func):
            self.arguments[path] |= given
        self.generic_visit(node)

    def _paths(self, node: ast.AST) -> Iterator[str]:
        yield name_of(node)
        if isinstance(node, ast.Attribute):
            yield from (f"{kind}.{node.attr}" for kind in self._types.get(name_of(node.value), ()))


def members(owner: type) -> Iterator[tuple[str, Any]]:
    """What users see of a class; of one that has a twin for threads, what both have.

    What other libraries call, such as the methods of their own classes, is left out.
    """
    seen = getattr(sync, owner.__name__, owner)
    own = [base for base in seen.__mro__ if base.__module__.startswith("coordinator_sdk")]
    theirs = {name for base in seen.__mro__ if base not in own for name in vars(base)}
    for base in own:
        for name, member in vars(base).items():
            is_public = not name.startswith("_") and name not in theirs
            if is_public and isinstance(member, FunctionType | property | Attribute):
                yield name, getattr(owner, name, member)


def missing(uses: Uses) -> Iterator[str]:
    """What is public and not used."""
    for name, thing in PUBLIC.items():
        if name not in uses.names:
            yield name
        calls: dict[str, Any] = {name: thing} if isinstance(thing, FunctionType) else {}
        if inspect.isclass(thing) and not issubclass(thing, msgspec.Struct | Exception):
            for member, function in members(thing):
                if f"{name}.{member}" not in uses.names:
                    yield f"{name}.{member}"
                elif isinstance(function, FunctionType):
                    calls[f"{name}.{member}"] = function
            if "Args:" in (thing.__init__.__doc__ or ""):
                calls[name] = thing
        for path, function in calls.items():
            parameters = [key for key in inspect.signature(function).parameters if key != "self"]
            given = uses.arguments[path]
            if any(isinstance(word, str) and word not in parameters for word in given):
                # A further keyword is a use of the `**` parameter, if there is one.
                given = given | {str(inspect.getfullargspec(inspect.unwrap(function)).varkw)}
            for place, parameter in enumerate(parameters):
                if path in uses.arguments and not {place, parameter} & given:
                    yield f"{path}({parameter}=)"


def test_the_program_uses_everything_public() -> None:
    """Every public name, member and argument of the SDK is in the program for type checkers.

    Add what is missing to `asynchronous.py` or `besides.py` in `tests/sdk/every_call`.
    """
    uses = Uses()
    for path in PROGRAM:
        uses.visit(ast.parse(path.read_text(encoding="utf-8")))
    assert sorted(missing(uses)) == []


def test_unused_public_api_is_named() -> None:
    """A name, member or argument that a program does not use is reported."""
    uses = Uses()
    uses.visit(ast.parse("def use(kv: KV) -> None: kv.get('a', revision=1)"))
    left_out = set(missing(uses))
    assert {"Lock", "KV.put", "KV.get(serializable=)"} <= left_out
    assert not {"KV.get", "KV.get(key=)", "KV.get(revision=)"} & left_out


def test_the_synchronous_program_makes_the_same_calls() -> None:
    """`synchronous.py` has the same calls without await (`make fix` writes it)."""
    assert without_await.TARGET.read_text(encoding="utf-8") == without_await.render()
