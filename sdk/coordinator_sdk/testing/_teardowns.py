"""Tell whether a fixture that is still active may release something at its teardown."""

from __future__ import annotations

import gc
import inspect
from functools import cached_property
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from .._blocking.wrappers import unwrap

if TYPE_CHECKING:
    from collections.abc import Iterable

_OPAQUE_PACKAGES = frozenset(
    {"_asyncio", "_pytest", "asyncio", "coordinator_sdk", "logging", "threading", "uvloop"}
)
"""Their objects lead to everything that a client holds, whether or not the program has kept it."""


class Teardowns:
    """The teardown code of fixtures that has yet to run."""

    def __init__(self, fixtures: Iterable[Any], item: Any) -> None:
        """Take pytest's definitions of the fixtures, and the running test."""
        test = getattr(item, "function", None)
        self._test = getattr(inspect.unwrap(test), "__code__", None) if callable(test) else None
        # Pytest keeps what a test has passed to `request.addfinalizer` on this private stack.
        stack = getattr(getattr(item.session, "_setupstate", None), "stack", {})
        self._roots: list[object] = [stack.get(item)]
        self._factories: set[CodeType] = set()
        for fixture in fixtures:
            finalizers = getattr(fixture, "_finalizers", ())  # Pytest has no public name for them.
            self._roots += finalizers
            function = inspect.unwrap(fixture.func)
            if finalizers and (
                inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)
            ):
                code = function.__code__
                self._roots += [function.__globals__.get(name) for name in code.co_names]
                self._factories |= {one for one in code.co_consts if isinstance(one, CodeType)}

    def may_release(self, held: object, acquired_in: set[CodeType]) -> bool:
        """Whether a fixture refers to an object, or acquired it when the test called a factory."""
        if self._test in acquired_in and not self._factories.isdisjoint(acquired_in):
            return True
        return id(held) in self._reachable

    @cached_property
    def _reachable(self) -> dict[int, object]:
        found: dict[int, object] = {}
        pending = list(self._roots)
        while pending:
            value = pending.pop()
            if id(value) in found:
                continue
            found[id(value)] = value
            kind = type(value)  # `isinstance` would evaluate a lazy proxy.
            package = str(kind.__module__).partition(".")[0]
            if package == "coordinator_sdk":
                pending.append(unwrap(value))
            elif kind is FunctionType:  # Its globals would lead to the whole program.
                pending += getattr(value, "__closure__", None) or ()
                pending += getattr(value, "__defaults__", None) or ()
            elif package not in _OPAQUE_PACKAGES and not issubclass(
                kind, type | ModuleType | FrameType
            ):
                pending += gc.get_referents(value)
        return found
