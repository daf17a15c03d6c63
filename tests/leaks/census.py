"""Counts what a part of this process holds, so that a test can tell whether it keeps growing.

A test does a batch of work to warm up, takes a `Census`, does a second batch, and calls
`Census.assert_no_growth`. Both objects and the entries of containers are counted, because a
dictionary of numbers grows without adding any object that the garbage collector tracks.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import logging
import sqlite3
import sys
import threading
from array import array
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from importlib.machinery import ModuleSpec
from types import CodeType, FunctionType, GetSetDescriptorType, MemberDescriptorType
from typing import Any, Final

SLACK: Final = 30
"""By how much a count may differ without a leak, because timers and heartbeats come and go.

It does not depend on the size of a batch, so a larger batch finds a rarer leak.
"""
PACKAGES: Final = ("coordinator", "coordinator_sdk")

_SCALARS: Final = frozenset({int, float, str, bytes, bool, type(None)})
"""Counted as entries of whatever holds them; as objects, equal values may or may not be shared."""
_STATIC: Final = frozenset(
    {CodeType, GetSetDescriptorType, MemberDescriptorType, ModuleSpec, property}
)
"""Left out to save time."""
_CONTAINERS: Final = (dict, list, set, frozenset, tuple, deque, array)
_SHOWN_MAX: Final = 12


class Census:
    """The objects that are reachable from some roots now, and the tasks and threads of the process.

    Args:
        roots: Where to start, such as a server or a client. The running event loop and the
            globals of `packages` are roots too; the caller's own task is not.
        caches: Returns bounded caches; what only they hold is left out. So is the cache of a
            function that `functools.lru_cache` has given a size.
        packages: The packages whose modules are entered.
    """

    def __init__(
        self,
        *roots: object,
        caches: Callable[[], Iterable[object]] = tuple,
        packages: Iterable[str] = PACKAGES,
    ) -> None:
        self._roots = roots
        self._caches = caches
        self._packages = frozenset(packages)
        self._counts, self._lengths = self._count()

    def growth(self) -> dict[str, int]:
        """Count again, and return each count that has grown by more than `SLACK`."""
        counts, _ = self._count()
        return {name: more for name, more in (counts - self._counts).most_common() if more > SLACK}

    def assert_no_growth(self) -> None:
        """Count again, and fail with the paths to the containers that have grown most."""
        growth = self.growth()
        assert not growth, "\n".join([f"these counts have grown: {growth}", *self._suspects()])

    def _count(self) -> tuple[Counter[str], dict[int, int]]:
        """Return the counts by name, and the length of each container by its id."""
        counts: Counter[str] = Counter()
        lengths: dict[int, int] = {}
        by_type: dict[type, list[Any]] = {}
        for level in self._levels():
            for each in level:
                by_type.setdefault(type(each), []).append(each)
        for kind, objects in by_type.items():
            counts[kind.__qualname__] += len(objects)
            if issubclass(kind, _CONTAINERS):
                sizes = list(map(len, objects))
                counts[f"entries of {kind.__qualname__}"] += sum(sizes)
                lengths.update(zip(map(id, objects), sizes, strict=True))
        counts["threads"] = threading.active_count()
        return counts, lengths

    def _levels(self) -> Iterator[list[Any]]:
        """Yield the reachable objects, grouped by their distance from the roots."""
        level: list[Any] = [*self._roots]
        # A test's log handler keeps records, and the test's own task holds its local variables.
        ends: list[object] = [self, logging.root, logging.root.manager, *self._caches()]
        with contextlib.suppress(RuntimeError):  # A synchronous test has no loop.
            level += [asyncio.get_running_loop(), *asyncio.all_tasks()]
            ends.append(asyncio.current_task())
        for name, module in list(sys.modules.items()):
            is_entered = name.partition(".")[0] in self._packages
            (level if is_entered else ends).extend((module, getattr(module, "__dict__", None)))
        seen = set(map(id, ends))
        skipped = _SCALARS | _STATIC
        kept: list[list[Any]] = []  # Another thread must not free an object whose id is in `seen`.
        while level:
            found = {id(each): each for each in level if type(each) not in skipped}
            level = [found[new] for new in found.keys() - seen]
            seen.update(found)
            kept.append(level)
            for loop in [each for each in level if isinstance(each, asyncio.BaseEventLoop)]:
                # Closed transports stay in this weak table until the garbage collector runs.
                # Open ones are reached through the selector.
                seen.add(id(vars(loop)["_transports"]))
                timers = vars(loop)["_scheduled"]  # Cancelled timers leave this heap in batches.
                seen.add(id(timers))
                running = [each for each in timers if not each.cancelled() and id(each) not in seen]
                seen.update(map(id, running))
                level += running
            yield level
            level = _held_by(level)

    def _suspects(self) -> list[str]:
        """Describe the containers that have grown most, each by a path from a root."""
        holders: dict[int, Any] = {}
        grown: list[tuple[int, Any]] = []
        for level in self._levels():
            for each in level:
                holders.setdefault(id(each), None)
            for each in level:
                for inner in gc.get_referents(each):
                    holders.setdefault(id(inner), each)
                if isinstance(each, _CONTAINERS):
                    grown.append((len(each) - self._lengths.get(id(each), 0), each))
        grown.sort(key=lambda pair: -pair[0])
        return [
            f"  +{more} {_path(each, holders)}" for more, each in grown[:_SHOWN_MAX] if more > SLACK
        ]


def _held_by(objects: list[Any]) -> list[Any]:
    """Return what some objects refer to, except what the standard library keeps within a bound."""
    held: list[Any] = []
    plain: list[Any] = []
    for each in objects:
        kind = type(each)
        if kind is FunctionType:
            held += each.__closure__, each.__defaults__
        elif kind is functools._lru_cache_wrapper:
            plain += [each] if each.cache_info().maxsize is None else []
        elif kind is not sqlite3.Connection:  # It forgets its closed cursors in batches.
            plain.append(each)
    return held + gc.get_referents(*plain)


def _path(target: object, holders: dict[int, Any]) -> str:
    """Describe how an object is reached, such as ``Server.socket > Socket.clocks > dict``."""
    steps = [type(target).__name__]
    while (holder := holders[id(target)]) is not None:
        steps.append(type(holder).__name__ + _attribute(holder, target))
        target = holder
    return " > ".join(reversed(steps))


def _attribute(holder: Any, held: object) -> str:
    """Return the attribute or key under which one object holds another, if it has a name."""
    if isinstance(holder, dict):
        named = list(holder.items())
    else:
        slots = [name for kind in type(holder).__mro__ for name in vars(kind).get("__slots__", ())]
        named = [(name, getattr(holder, name, None)) for name in slots]
        named += getattr(holder, "__dict__", {}).items()
    return next((f".{name}" for name, value in named if value is held and type(name) is str), "")
