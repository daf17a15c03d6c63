"""Finds the reference cycles that some work leaves behind, which a `Census` cannot see."""

from __future__ import annotations

import gc
from collections import Counter, deque
from collections.abc import Awaitable, Callable
from types import FrameType, FunctionType
from typing import Any, Final

PACKAGES: Final = (
    *("coordinator.", "anyio.", "fastapi.", "starlette.", "uvicorn."),
    "websockets.server.",
)
"""What only the member uses; the garbage of the test's own clients does not count."""
_EXAMINED_MAX: Final = 3
"""How many objects of one kind are searched for a cycle."""


async def assert_no_garbage(work: Callable[[], Awaitable[None]]) -> None:
    """Do some work with the collector off, and fail with the cycles that it leaves behind.

    Work that leaves any is repeated once, because what is built on first use may do so.
    """
    report = await _garbage_of(work) and await _garbage_of(work)
    assert not report, "\n".join(report)


async def _garbage_of(work: Callable[[], Awaitable[None]]) -> list[str]:
    gc.collect()
    gc.disable()
    try:
        await work()
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        return _describe(gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()


def _describe(garbage: list[Any]) -> list[str]:
    """Return a line for each kind of cycle, and the counts of our objects; nothing without any."""
    ids = set(map(id, garbage))
    counts: Counter[str] = Counter()
    cycles: dict[frozenset[str], str] = {}
    for each in garbage:
        name = _name(each)
        if name.startswith(PACKAGES):
            counts[name] += 1
            if counts[name] <= _EXAMINED_MAX and (cycle := _cycle_through(each, ids)):
                cycles[frozenset(cycle)] = " > ".join(cycle)
    return [*cycles.values(), f"unreachable: {dict(counts)}"] if counts else []


def _name(target: object) -> str:
    if type(target) is FrameType:
        return f"{target.f_globals.get('__name__')}.{target.f_code.co_qualname}:{target.f_lineno}"
    named = target if type(target) is FunctionType else type(target)
    return f"{named.__module__}.{named.__qualname__}".removeprefix("builtins.")


def _cycle_through(start: object, ids: set[int]) -> list[str]:
    """Return the names on the shortest way from an object back to itself, if there is one."""
    seen: set[int] = set()
    paths = deque([[start]])
    while paths:
        path = paths.popleft()
        for held in gc.get_referents(path[-1]):
            if held is start:
                return [name for name in map(_name, path) if name != "traceback"]
            if id(held) in ids and id(held) not in seen:
                seen.add(id(held))
                paths.append([*path, held])
    return []
