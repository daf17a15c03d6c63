"""One process of a fleet of SDK clients, with the commands that only the benchmark needs."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Coroutine

from tests.bench.fleet.discovery import FIRST_PORT, WATCHED, DiscoveryShare
from tests.bench.load import VALUE, key
from tests.drill.fleet.clients import SdkShare
from tests.drill.fleet.commands import serve

Step = Callable[[int], Coroutine[None, None, None]]


class BenchShare(DiscoveryShare, SdkShare):
    """Light clients that can also watch, write and keep local copies."""

    async def put_instance(self, caller: int, service: str, instance: str, port: int) -> None:
        services = self.programs[caller].client.services
        await services.register_permanent(service, instance=instance, address="10.0.0.1", port=port)

    async def follow(self, number: int, mode: str, ready: asyncio.Event) -> None:
        last = 0
        async with self.programs[number].client.services.watch(WATCHED) as lists:
            async for instances in lists:
                if (port := max((one.port for one in instances), default=0)) > last:
                    last = port
                    self.saw(port)
                ready.set()

    async def open_copies(self, first: int, end: int) -> None:
        """Give a range of clients a local copy."""
        await self.for_each(self.own(first, end), self.open_copy)

    async def close_copies(self) -> None:
        """Close all local copies."""
        for program in self.programs.values():
            if program.copy is not None:
                await program.copy.close()
                program.copy = None

    async def work(self, seconds: float, services: int, changes: float, writes: float) -> None:
        """Have random clients change instances and write keys, at rates for the whole fleet."""
        numbers = list(self.programs)

        async def change(_: int) -> None:
            service, port = f"s{random.randrange(services)}", random.randrange(FIRST_PORT, 65_536)
            await self.put_instance(random.choice(numbers), service, "changing", port)

        async def write(number: int) -> None:
            await self.programs[random.choice(numbers)].client.kv.put(key(number), VALUE)

        async def repeat(per_second: float, step: Step) -> None:
            began = time.monotonic()
            async with asyncio.TaskGroup() as group:
                for number in self.own(0, round(per_second * seconds)):
                    await asyncio.sleep(began + number / per_second - time.monotonic())
                    group.create_task(step(number))

        await asyncio.gather(repeat(changes, change), repeat(writes, write), asyncio.sleep(seconds))


if __name__ == "__main__":
    serve(BenchShare)
