"""Lists the SDK's names without an underscore, and finds those that a later release lacks.

Run as a program with the packages of a release, it prints a graph. The nodes are the public modules
and all classes. Each node maps its names to the classes that they lead to, according to their
annotations. A private class may be renamed or moved, but the names that a program reaches
through it must stay.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import json
import pkgutil
import re
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from types import ModuleType
from typing import Any, TypeVar, get_args, get_origin

import coordinator_sdk

SYNC = "coordinator_sdk.sync"
REEXPORTING = ("coordinator_sdk.live_config", "coordinator_sdk.shares")
"""Modules whose names are imports from a feature's package."""

Graph = dict[str, dict[str, list[str]]]
"""Maps a module, or a class as ``module:name``, to its names and the classes that they lead to."""


def vanished(before: Graph, after: Graph) -> list[str]:
    """Return the shortest path to each name that a program can reach only in ``before``."""
    return sorted({path for path, _, _ in _only_in(before, after, is_deep=False)})


def undeclared(before: Graph, after: Graph, is_declared: Callable[[str, str], bool]) -> list[str]:
    """Return the new names, as ``node.name``, for which ``is_declared(node, name)`` is false."""
    new = _only_in(after, before, is_deep=True)
    return sorted({f"{node}.{name}" for _, node, name in new if not is_declared(node, name)})


def _only_in(before: Graph, after: Graph, *, is_deep: bool) -> Iterator[tuple[str, str, str]]:
    """Yield the path, node and name of all that a program can reach only in ``before``.

    With ``is_deep``, that includes the members of classes which only such names lead to.
    """
    pending = deque((node, node, [node]) for node in before if ":" not in node)
    visited: set[tuple[str, ...]] = set()
    while pending:
        path, old, successors = pending.popleft()
        if (old, *successors) in visited:
            continue
        visited.add((old, *successors))
        for name, targets in before[old].items():
            offers = [after[node][name] for node in successors if name in after.get(node, {})]
            if not offers:
                yield f"{path}.{name}", old, name
                if is_deep:
                    pending.extend((f"{path}.{name}", target, [target]) for target in targets)
                continue
            reached = sorted({node for offer in offers for node in offer})
            pending.extend((f"{path}.{name}", target, reached) for target in targets)


class Names:
    """Builds the graph of the SDK that is on the path."""

    def __init__(self) -> None:
        specs = pkgutil.walk_packages(coordinator_sdk.__path__, "coordinator_sdk.")
        self._modules = [coordinator_sdk, *(importlib.import_module(spec.name) for spec in specs)]
        self._trees = {
            module.__name__: ast.parse(inspect.getsource(module)) for module in self._modules
        }
        self._definitions: dict[str, ast.ClassDef] = {}
        self._sources: dict[str, str] = {}
        """The module that defines each class, whose ``__module__`` may name another one."""
        for module, tree in self._trees.items():
            for node in tree.body:
                if isinstance(node, ast.ClassDef):
                    key = f"{getattr(sys.modules[module], node.name).__module__}:{node.name}"
                    self._definitions[key], self._sources[key] = node, module
        self._attributes = {key: [*_attributes(node)] for key, node in self._definitions.items()}
        self._namesakes: dict[str, list[str]] = {}
        for key, definition in self._definitions.items():
            self._namesakes.setdefault(definition.name, []).append(key)

    def graph(self) -> Graph:
        """Return the graph."""
        graph: Graph = {}
        for module in self._modules:
            if "._" not in module.__name__:
                graph[module.__name__] = {
                    name: self._classes_of(getattr(module, name))
                    for name in self._exported(module)
                    if not name.startswith("_") and hasattr(module, name)
                }
        for node in self._definitions:
            module_name, _, name = node.partition(":")
            graph[node] = self._members(getattr(sys.modules[module_name], name))
        return graph

    def _exported(self, module: ModuleType) -> set[str]:
        """Return what a module exports or defines; with ``--imported`` also what it imports."""
        names = set(getattr(module, "__all__", ()))
        tree = self._trees[module.__name__]
        is_reexporting = module.__name__ in REEXPORTING and not any(
            isinstance(node, ast.ClassDef) for node in tree.body
        )
        for node in tree.body:
            match node:
                case (
                    ast.ClassDef(name)
                    | ast.FunctionDef(name)
                    | ast.AsyncFunctionDef(name)
                    | ast.Assign([ast.Name(name)])
                    | ast.AnnAssign(ast.Name(name))
                ):
                    names.add(name)
                case ast.ImportFrom(names=imported) if is_reexporting:
                    names.update(alias.name for alias in imported)
        return names | set(vars(module)) if "--imported" in sys.argv else names

    def _members(self, kind: type) -> dict[str, list[str]]:
        """Return the methods, properties, fields and instance attributes of a class."""
        members: dict[str, set[str]] = {}
        arguments = [node for given in _type_arguments(kind) for node in self._classes_of(given)]
        for base in kind.__mro__:
            key = f"{base.__module__}:{base.__name__}"
            if key in self._definitions:
                for name in vars(base):
                    value = inspect.getattr_static(kind, name, None)
                    members.setdefault(name, set()).update(self._classes_of(value, arguments))
                for name, text in self._attributes[key]:
                    members.setdefault(name, set()).update(self._named(text, self._sources[key]))
        if kind.__module__ == SYNC:  # Its methods copy the annotations of the asynchronous ones.
            members = {name: set(map(self._twin, nodes)) for name, nodes in members.items()}
        return {name: sorted(nodes) for name, nodes in members.items() if name[0] != "_"}

    def _twin(self, node: str) -> str:
        """Return the synchronous client's class of the same name, if there is one."""
        twins = self._classes_of(vars(sys.modules[SYNC]).get(node.partition(":")[2]))
        return twins[0] if twins else node

    def _classes_of(self, value: Any, arguments: Sequence[str] = ()) -> list[str]:
        """Return the class that a value is, or the classes that it returns."""
        if any(base.__name__ == "Attribute" for base in type(value).__mro__):  # in `sync`
            value = value._kind
        value = getattr(value, "__origin__", value)
        if inspect.isclass(value):
            node = f"{value.__module__}:{value.__name__}"
            return [node] if node in self._definitions else []
        for wrapped in ("fget", "func", "__func__"):
            value = getattr(value, wrapped, value)
        if not inspect.isfunction(value):
            return []
        if "__signature__" in vars(value):  # A blocking method that returns a wrapper.
            return self._named(inspect.signature(value).return_annotation, SYNC)
        return self._named(
            str(value.__annotations__.get("return", "")), value.__module__, arguments
        )

    def _named(self, annotation: str, module: str, arguments: Sequence[str] = ()) -> list[str]:
        """Return the classes that an annotation in a module names.

        A type variable stands for the classes in ``arguments``.
        """
        nodes: list[str] = []
        for name in re.findall(r"\w+", annotation):
            value = vars(sys.modules[module]).get(name)
            if value is None:  # It is imported only for type checkers.
                namesakes = self._namesakes.get(name, [])
                nodes += sorted(namesakes, key=lambda node: ("._" in node, ".sync:" in node))[:1]
            elif isinstance(value, TypeVar):
                nodes += arguments
            elif get_origin(value) is tuple:
                nodes += self._named(str(value), module)
            elif not inspect.isfunction(value):
                nodes += self._classes_of(value)
        return nodes


def _type_arguments(kind: Any) -> Iterator[Any]:
    """Yield the type arguments of a class's bases, and theirs: a wrapper's is what it wraps."""
    for base in getattr(kind, "__orig_bases__", ()):
        for argument in get_args(base):
            yield argument
            yield from _type_arguments(argument)


def _attributes(definition: ast.ClassDef) -> Iterator[tuple[str, str]]:
    """Yield the attributes that a class declares or assigns, with their types where stated."""
    for node in ast.walk(definition):
        match node:
            case ast.AnnAssign(ast.Name(name), kind) if node in definition.body:
                yield name, ast.unparse(kind)
            case ast.AnnAssign(ast.Attribute(ast.Name("self"), name), kind) | ast.Assign(
                [ast.Attribute(ast.Name("self"), name)], ast.Call(ast.Name() as kind)
            ):
                yield name, ast.unparse(kind)
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                yield name, ""


if __name__ == "__main__":
    json.dump(Names().graph(), sys.stdout)
