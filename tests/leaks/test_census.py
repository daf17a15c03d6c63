"""The census finds each kind of growth that the leak tests rely on it to find."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from tests.leaks.census import SLACK, Census


class Holder:
    """Stands for a server or a client."""

    def __init__(self) -> None:
        self.numbers: dict[int, float] = {}
        self.chain: Any = None
        self.cache: list[object] = []


def add_number(holder: Holder) -> None:
    holder.numbers[len(holder.numbers)] = 0.5


def add_link(holder: Holder) -> None:
    holder.chain = slice(holder.chain)


def add_timer(holder: Holder) -> None:
    asyncio.get_running_loop().call_later(3600, print)


@pytest.mark.parametrize(
    ("leak", "report"),
    [
        (add_number, r"Holder\.numbers > dict"),
        (add_link, "'slice'"),
        (add_timer, "'TimerHandle'"),
    ],
)
async def test_growth_is_reported(leak: Callable[[Holder], None], report: str) -> None:
    holder = Holder()
    census = Census(holder, packages=())
    for _ in range(2 * SLACK):
        leak(holder)
    with pytest.raises(AssertionError, match=report):
        census.assert_no_growth()


@pytest.mark.medium
def test_a_named_cache_may_grow() -> None:
    holder = Holder()
    with_cache = Census(holder, packages=())
    without_cache = Census(holder, caches=lambda: [holder.cache], packages=())
    holder.cache += [object() for _ in range(2 * SLACK)]
    assert with_cache.growth()
    assert not without_cache.growth()
