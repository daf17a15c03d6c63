"""Times the operations while the cycles of the leak tests perform them.

Those cycles must cover every declared operation, so a new one is timed without further work.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from functools import partial
from typing import Any, Final, cast

from msgspec.structs import replace

from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.requests import StreamRequest
from tests.bench.interfaces.command_line import Coordctl
from tests.bench.interfaces.interface import Interface, tag_of
from tests.bench.interfaces.large import enlarged
from tests.bench.interfaces.table import LARGE, SMALL, Table
from tests.leaks.batches import new_name
from tests.leaks.connection import RawConnection
from tests.leaks.cycles import CYCLES, NOT_REPEATED, Round
from tests.support import production

KINDS: Final = {tag_of(kind): kind for kind in REQUESTS}
UNTIMED: Final = {
    **NOT_REPEATED,
    **dict.fromkeys(("hello", "last_will"), "A client sends it by itself, for its connection."),
    **{
        tag: "It belongs to a stream of the same connection."
        for tag, kind in KINDS.items()
        if {"stream", "question"} & set(kind.__struct_fields__)
    },
}
"""The operations that no interface times, each with the reason."""
FORGOTTEN: Final = "No cycle performs it."


def family_of(tag: str) -> str:
    """Return the part of an operation's name before the dot."""
    return tag.partition(".")[0]


class _TimedConnection:
    """Stands in for a cycle's connection, and sends its own operations through an interface."""

    def __init__(
        self, shared: RawConnection, interface: Interface, table: Table, size: str, tags: set[str]
    ) -> None:
        self._shared, self._interface, self._table, self._size = shared, interface, table, size
        self._tags = tags
        self._turn = asyncio.Lock()  # A cycle sends its reads all at once.

    def __getattr__(self, name: str) -> Any:
        return getattr(self._shared, name)

    async def log_in(self) -> Any:
        return await self.call(Login(production.USER, production.PASSWORD))

    def _timed_form(self, request: Any) -> Any:
        """Return the request to time in place of a cycle's; None if there is none."""
        tag, interface = tag_of(request), self._interface
        if tag not in self._tags or interface.obstacle(tag):
            return None
        if isinstance(interface, Coordctl) and self._table.has(tag, self._size, interface.name):
            return None  # Starting the program takes long, and hardly varies.
        return enlarged(request) if self._size == LARGE else request

    async def _time(self, request: Any) -> Any:
        interface = self._interface
        perform = interface.open if isinstance(request, StreamRequest) else interface.call
        answer, cost = await interface.timed(partial(perform, interface.encode(request)))
        result = None if perform == interface.open else interface.decode(request, answer)
        self._table.add(tag_of(request), self._size, interface.name, cost)
        return result

    async def call(self, request: Any) -> Any:
        if tag_of(request) in UNTIMED:  # A reply must not wait for the turn of its request.
            return await self._shared.call(request)
        async with self._turn:
            if (timed := self._timed_form(request)) is not None:
                result = await self._time(timed)
                if not isinstance(self._interface, Coordctl):
                    return result
            return await self._shared.call(request)

    async def open(self, request: Any) -> int:
        async with self._turn:
            if (timed := self._timed_form(request)) is not None:
                if tag_of(timed) == "topics.serve":  # It must not get the cycle's request.
                    timed = replace(timed, pattern=new_name())
                await self._time(timed)
                await self._interface.close_streams()
            return await self._shared.open(request)


async def run_cycles(
    shared: RawConnection,
    session: int,
    interface: Interface,
    table: Table,
    size: str,
    families: Collection[str],
) -> None:
    """Run the cycles of some families once, and add their costs to a table."""
    for cycle, own in CYCLES.items():
        wanted = {*own} & {*families}
        if tags := {tag for tag in KINDS.keys() - UNTIMED.keys() if family_of(tag) in wanted}:
            connection = cast(
                "RawConnection", _TimedConnection(shared, interface, table, size, tags)
            )
            url, facts = interface.target.url, {"session": session}
            round = Round(url, connection, KINDS, asyncio.Lock(), new_name(), facts)
            await cycle(round)
            await round.end()


def missing(
    table: Table, interfaces: Collection[Interface], families: Collection[str]
) -> dict[str, list[str]]:
    """Return the operations that have no figure, by the reason."""
    reasons: dict[str, list[str]] = {}
    for tag in sorted(tag for tag in KINDS if family_of(tag) in families):
        untimed = [each for each in interfaces if not table.has(tag, SMALL, each.name)]
        of_each = [f"{each.name}: {each.obstacle(tag) or FORGOTTEN}" for each in untimed]
        for reason in [UNTIMED[tag]] if tag in UNTIMED else of_each:
            reasons.setdefault(reason, []).append(tag)
    return reasons
