"""Clients that only watch or only wait, so that no failing call tells them to leave a member."""

from __future__ import annotations

import asyncio
import time
import uuid
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from coordinator_sdk import CoordinatorError
from tests.drill.availability.probes import Probe, longest_gap
from tests.drill.availability.sdk_holder import SdkHolder

CANDIDATES = 6
"""How many clients connect at a time, until two of them have reached the wanted member."""
POLL_SECONDS = 0.1


class Counterpart:
    """A client of a healthy member, which writes the watched key and holds the awaited locks."""

    def __init__(self, port: int) -> None:
        self.key = uuid.uuid4().hex
        self.client = SdkHolder(self.key, [port]).client
        self.writes = Probe(self._write, SdkHolder.errors)
        self._locks: list[Any] = []

    async def hold(self, name: str) -> None:
        """Acquire a lock."""
        self._locks.append(await self.client.locks.lock(name).acquire())

    async def release(self) -> None:
        """Release all locks. After an error, the SDK keeps trying in the background."""
        with suppress(CoordinatorError):
            await asyncio.gather(*(lock.release() for lock in self._locks))

    async def _write(self) -> None:
        await self.client.kv.put(self.key, "value")


class PassiveClients:
    """A watcher and a waiter, both on the member with the given ID."""

    def __init__(self, ports: Sequence[int], member: object, counterpart: Counterpart) -> None:
        self.clients: list[SdkHolder] = []
        self.granted: list[SdkHolder] = []
        """The waiter, once it has its lock."""
        self._ports = ports
        self._member = member
        self._counterpart = counterpart
        self._lock_name = uuid.uuid4().hex
        self._event_times: list[float] = []
        self._granted_at = 0.0
        self._errors: list[str] = []
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self) -> None:
        """Return when the watcher receives events, and the waiter is in the queue."""
        placed: list[SdkHolder] = []
        while len(placed) < 2:
            await asyncio.gather(*(self._place(placed) for _ in range(CANDIDATES)))
        await self._counterpart.hold(self._lock_name)
        self._tasks.append(asyncio.create_task(self._watch(placed[0])))
        self._tasks.append(asyncio.create_task(self._wait(placed[1])))
        while not (self._event_times and await self._is_queued()):  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)

    async def are_in_place(self) -> bool:
        """Whether both are still on their member, and still waiting."""
        members = await asyncio.gather(*(client.member() for client in self.clients))
        return set(members) == {self._member} and not any(task.done() for task in self._tasks)

    def service(self, start: float, end: float) -> dict[str, Any]:
        """Return the watcher's longest gap, and when the waiter got its lock (None for never)."""
        return {
            "watcher_s": round(longest_gap(self._event_times, start, end)[0], 1),
            "waiter_s": round(self._granted_at - start, 1) if self.granted else None,
            "passive_errors": list(self._errors),
        }

    async def close(self) -> None:
        """Disconnect."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*(client.close() for client in self.clients))

    async def _place(self, placed: list[SdkHolder]) -> None:
        candidate = SdkHolder(self._lock_name, self._ports)
        self.clients.append(candidate)
        await candidate.connect()
        if await candidate.member() == self._member and len(placed) < 2:
            placed.append(candidate)
        else:
            self.clients.remove(candidate)
            await candidate.close()

    async def _is_queued(self) -> bool:
        return bool((await self._counterpart.client.locks.get(self._lock_name)).waiting)

    async def _watch(self, watcher: SdkHolder) -> None:
        try:
            async with watcher.client.kv.watch(self._counterpart.key) as watch:
                async for _ in watch:
                    self._event_times.append(time.monotonic())
        except CoordinatorError as error:
            self._errors.append(f"watcher: {error!r}")

    async def _wait(self, waiter: SdkHolder) -> None:
        try:
            await waiter.acquire()
        except CoordinatorError as error:
            self._errors.append(f"waiter: {error!r}")
        else:
            self._granted_at = time.monotonic()
            self.granted.append(waiter)
