"""Latches: gates that open once, when all have arrived."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from ._arguments import check_timeout, texts
from ._callback_stream import wait_for_item
from ._connection.process import process_facts
from ._grants.grants import Grants
from .errors import AcquireTimeout
from .protocol.latches import (
    LatchArrive,
    LatchArriveResult,
    LatchFollow,
    LatchGet,
    LatchInfo,
    LatchList,
    LatchReset,
    LatchResult,
    LatchState,
    check_latch,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from ._part import ClientPart

__all__ = ["Latch", "Latches"]


class Latch:
    """A gate that opens when all have arrived, and then stays open; made by `Groups.latch`.

    Waiting is not arriving: a process that is ready calls `arrive`, whoever needs the others calls
    `wait`, and many do both. An arrival stays when its process ends. Where a lost process has to
    hold the others up, use the barriers of `Groups.join`.

    Attributes:
        name: Its name.
        count: How many have to arrive.
        parties: Who they are; empty for anybody.
    """

    count: int
    parties: list[str]

    def __init__(self, part: ClientPart, name: str, parties: int | Iterable[str]) -> None:
        if isinstance(parties, int) and not isinstance(parties, bool):
            self.count, self.parties = parties, list[str]()
        else:
            self.parties = texts(parties, "parties")
            self.count = len(self.parties)
        check_latch(self.count, self.parties)
        self.name = name
        self._part = part

    async def arrive(self, party: str | None = None) -> LatchArriveResult:
        """Say that this process is ready. Whoever arrives again counts once.

        Args:
            party: Who arrives. Unless given, host and process id: a process that was started again
                is another one then, so give it a name that stays if it can arrive twice.

        Returns:
            How many of how many have ``arrived`` by now.

        Raises:
            LimitDiffers: The latch is for another number, or for others.
            InvalidRequest: The latch is for certain names, and this is none of them.
        """
        if party is None:
            _, host, pid = process_facts()
            party = f"{host}#{pid}"
        namespace = self._part._namespace
        request = LatchArrive(namespace, self.name, party, self.count, self.parties)
        return await self._part._link.call(request)

    async def wait(self, *, timeout: float | None = None) -> None:
        """Wait until the latch is open; returns at once if it is.

        Whoever waits while it opens goes on, even if it is reset right afterwards.

        Args:
            timeout: Seconds to wait at most.

        Raises:
            AcquireTimeout: Some are still missing; ``coordctl latch show`` tells who.
            LimitDiffers: The latch is for another number, or for others.
        """
        check_timeout(timeout)
        self._part._link.loop  # noqa: B018 - in a new event loop the client gets a new connection
        request = LatchFollow(self._part._namespace, self.name, self.count, self.parties)
        first: LatchState | None = None

        def has_opened(state: LatchState) -> bool:
            nonlocal first
            first = first or state
            return state.is_open or state.opened > first.opened

        try:
            async with asyncio.timeout(timeout):
                await wait_for_item(self._part._link, request, has_opened)
        except TimeoutError:
            raise AcquireTimeout(
                f"latch {self.name!r}: not all {self.count} have arrived within {timeout:g} s; "
                f"`coordctl latch show {self.name}` tells who has",
                name=self.name,
            ) from None

    def __repr__(self) -> str:
        return f"<Latch {self.name!r} for {self.count}>"


class Latches(Grants[LatchInfo]):
    """Who has arrived at which latch, and who is missing; `Client.latches`.

    `Groups.latch` makes one.
    """

    _kind = "latches"
    _get_request = LatchGet
    _list_request = LatchList

    async def reset(self, name: str) -> LatchResult:
        """Forget who has arrived: the latch is closed again, and can be for another number.

        Latches are kept until somebody does this.

        Args:
            name: Name of the latch.

        Returns:
            Whether it has ``changed`` anything: not if nobody had arrived.
        """
        return await self._link.call(LatchReset(self._namespace, name))
