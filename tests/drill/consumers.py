"""Consumer groups while members and workers are killed, stopped and cut off.

What workers did with the messages is read from their notes, and what they wrote with them from the
history of the keys and from a topic: no clock of theirs counts.
"""

from __future__ import annotations

import asyncio
import random
import socket
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.errors import NotFound
from tests.chaos.load import RETRY, Change, read_history
from tests.drill.group_worker import ACKNOWLEDGED, BEGUN, CUSTOMER, DONE, GROUPS, PREFIX, TTL
from tests.drill.processes import Workers
from tests.drill.toolbox import trouble_members
from tests.support.processes import START_SECONDS, cuttable
from tests.support.tcp_proxy import Proxy

SECONDS = 600.0
PROCESSES = 4
CUSTOMERS = 10
TOPICS = ("work.near", "work.far")
PACE_SECONDS = 0.1
"""Between two messages of a customer."""
SETTLE_SECONDS = 120.0
"""After the last fault, within which every message is settled. Only what hangs takes so long."""

Message = tuple[str, int]
"""The topic and the sequence."""


class Customers:
    """Publish numbered messages, each customer one after the other.

    Attributes:
        published: How many messages each of them has published.
        messages: Where they are.
        done: What workers have published with the acknowledgements: customer and number.
    """

    def __init__(self, client: Client) -> None:
        self.published: Counter[str] = Counter()
        self.messages: list[Message] = []
        self.done: list[tuple[str, int]] = []
        self._client = client
        self._is_ending = False
        names = [f"customer-{number}" for number in range(CUSTOMERS)]
        self._tasks = [asyncio.create_task(self._publish(name)) for name in names]
        self._listening = asyncio.create_task(self._listen())

    async def _publish(self, name: str) -> None:
        topic = TOPICS[int(name[-1]) % len(TOPICS)]
        while not self._is_ending:
            number = self.published[name] + 1
            publishing = self._client.topics.publish(
                topic, str(number).encode(), headers={CUSTOMER: name}
            )
            self.messages.append((topic, (await publishing).sequence))
            self.published[name] = number
            await asyncio.sleep(random.random() * 2 * PACE_SECONDS)

    async def _listen(self) -> None:
        async for message in self._client.topics.subscribe(DONE, start="earliest"):
            if not message.payload:
                return
            self.done.append((message.headers[CUSTOMER], int(message.payload)))

    async def finish(self) -> None:
        """Publish no more, and wait until the groups have settled all that there is.

        Raises:
            TimeoutError: Something hangs; with what is left.
        """
        self._is_ending = True
        left: list[str] = ["customers that publish"]
        try:
            async with asyncio.timeout(SETTLE_SECONDS):
                await asyncio.gather(*self._tasks)
                while left := await self._left():  # noqa: ASYNC110 - nothing tells of it
                    await asyncio.sleep(0.2)
                await self._client.topics.publish(DONE, b"")  # behind all that workers publish
                await self._listening
        except TimeoutError as error:
            raise TimeoutError(f"after {SETTLE_SECONDS:g} s there are still: {left}") from error

    async def _left(self) -> list[str]:
        """Tell which groups have messages that are not settled."""
        left = []
        for name in GROUPS:
            try:
                group = await self._client.consumers.get(name)
            except NotFound:
                return [f"{name} without any worker"]
            positions = await self._client.consumers.positions(name)
            behind = sum(position.behind for position in positions)
            if group.under_way + group.waiting + behind:
                left.append(f"{group}, {behind} behind")
        return left

    async def close(self) -> None:
        """End what still goes on."""
        for task in (*self._tasks, self._listening):
            task.cancel()
        await asyncio.gather(*self._tasks, self._listening, return_exceptions=True)


async def consumers(scratch: Path, seconds: float = SECONDS, seed: int = 0) -> dict[str, Any]:
    """Trouble everybody at random while messages are handled, then let all of them be settled."""
    rng = random.Random(seed)
    notes = [scratch / f"worker-{number}.notes" for number in range(PROCESSES)]
    async with AsyncExitStack() as stack:
        # Whom a worker asks for the members learns of a port where nobody listens, so that it has
        # no way around its proxies.
        nowhere = stack.enter_context(socket.socket())
        nowhere.bind(("127.0.0.1", 0))
        options = ("--advertise-client-urls", f"http://127.0.0.1:{nowhere.getsockname()[1]}")
        running = cuttable(scratch / "cluster", options=options)
        cluster, network = await stack.enter_async_context(running)
        client = Client(*cluster.urls, retry=RETRY, timeout=None, connect_timeout=60)
        await stack.enter_async_context(client)
        proxies = [
            [await stack.enter_async_context(Proxy(url)) for url in cluster.urls] for _ in notes
        ]
        first = (await client.kv.put(PREFIX + "begin", b"")).revision
        arguments = [
            [str(path), *(proxy.url for proxy in own)]
            for path, own in zip(notes, proxies, strict=True)
        ]
        processes = stack.enter_context(
            Workers("tests.drill.group_worker", arguments, scratch / "workers.log", TTL, proxies)
        )
        customers = Customers(client)
        stack.push_async_callback(customers.close)
        end = time.monotonic() + seconds
        troubled = await asyncio.gather(
            trouble_members(cluster, network, rng, end), processes.trouble(rng, end)
        )
        for member in cluster.members:
            await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
        await customers.finish()
        processes.check()
        dead = [letter for name in GROUPS for letter in await client.consumers.dead_letters(name)]
        last = (await client.kv.put(PREFIX + "end", b"")).revision
        history = await read_history(client, first, last, PREFIX.encode())
    lines_noted = [line for path in notes for line in path.read_text().splitlines()]
    violations = check_notes(customers.messages, lines_noted)
    violations += check_order("writes", customers.published, effects(history))
    violations += check_order("publishes", customers.published, customers.done)
    violations += [f"{letter.topic} {letter.sequence} is a dead letter" for letter in dead]
    handled = Counter(line.split()[0] for line in lines_noted)
    return {
        "faults": dict(sorted((troubled[0] + troubled[1]).items())),
        "messages": len(customers.messages),
        "groups": len(GROUPS),
        "begun": handled[BEGUN],
        "acknowledged": handled[ACKNOWLEDGED],
        "violations": violations,
        "passed": not violations,
    }


# ------------------------------------------------------------------------- the verdict


def effects(history: list[Change]) -> list[tuple[str, int]]:
    """Give what was written with acknowledgements: customer and number, in order."""
    start = f"{PREFIX}effects/".encode()
    return [
        (key.removeprefix(start).decode(), int(value or 0))
        for _, key, value in history
        if key.startswith(start)
    ]


def check_notes(messages: Iterable[Message], notes: Iterable[str]) -> list[str]:
    """Every group has begun with each message, and none was acknowledged to two workers."""
    counts = Counter(notes)
    found = []
    for group in GROUPS:
        for topic, sequence in messages:
            what = f"{group} {topic} {sequence}"
            if not counts[f"{BEGUN} {what}"]:
                found.append(f"{what} was never handled")
            if (times := counts[f"{ACKNOWLEDGED} {what}"]) > 1:
                found.append(f"{what} was acknowledged {times} times")
    return found


def check_order(
    what: str, published: dict[str, int], written: Iterable[tuple[str, int]]
) -> list[str]:
    """What came with the messages of each customer is there once, in the order of publishing."""
    numbers: dict[str, list[int]] = {customer: [] for customer in published}
    for customer, number in written:
        numbers.setdefault(customer, []).append(number)
    found = []
    for customer, handled in numbers.items():
        expected = list(range(1, published.get(customer, 0) + 1))
        if handled == expected:
            continue
        places = zip([*handled, None], [*expected, None], strict=False)
        differing = next((pair for pair in places if pair[0] != pair[1]), (None, None))
        found.append(f"{what} of {customer}: {differing[0]} where {differing[1]} belongs")
    return found
