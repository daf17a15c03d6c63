"""``python -m tests.drill.group_worker NOTES URLS``: handle the messages of two consumer groups.

A process to be killed, stopped and cut off. It never ends by itself. What it begins and what it was
told to be acknowledged stands in its notes, a line for each; what it writes with a message stands
in the keyspace under ``workers/`` and in the topic `DONE`.
"""

from __future__ import annotations

import asyncio
import os
import random
import sys
from collections.abc import Callable

from coordinator_sdk import Client, ReceivedMessage
from coordinator_sdk.errors import CoordinatorError
from tests.chaos.load import RETRY

PREFIX = "workers/"
WORK = "work.>"
DONE = "done"
CUSTOMER = "customer"
"""The header by which one of the groups is ordered."""
GROUPS = {"any-order": "", "in-order": CUSTOMER}
BEGUN, ACKNOWLEDGED = "begun", "acknowledged"
TTL = 5.0
ACK_WITHIN = 5.0
TRIES = 1000
BACKOFF = 0.01
"""Handlers fail so often here that with the default, a customer's backlog would never shrink."""
READERS = 5
"""How many messages of each group a process handles at the same time."""
WORK_SECONDS = 0.1


class Stumbled(Exception):
    """A handler could not do its work this time."""


async def work(message: ReceivedMessage) -> bool:
    """Take a while; now and then fail, or give the message back for later.

    Returns:
        Whether the work is done.
    """
    await asyncio.sleep(random.random() * WORK_SECONDS)
    if random.random() < 0.03:
        raise Stumbled
    if random.random() < 0.03:
        await message.retry(delay=random.random())
        return False
    return True


def bring_effects(message: ReceivedMessage) -> None:
    """Write what there has to be once, in the order of each customer."""
    message.put(f"{PREFIX}effects/{message.headers[CUSTOMER]}", message.payload)
    message.publish(DONE, message.payload, headers=message.headers)


async def handle(client: Client, group: str, note: Callable[[str], None]) -> None:
    """Handle messages of a group for ever, several at the same time."""
    ordered_by = GROUPS[group]
    consumer = client.topics.consume(
        WORK,
        group=group,
        ack_within=ACK_WITHIN,
        tries=TRIES,
        backoff=BACKOFF,
        ordered_by=ordered_by,
        ttl=TTL,
    )

    async def read() -> None:
        async for message in consumer:
            what = f"{group} {message.topic} {message.sequence}"
            note(f"{BEGUN} {what}")
            try:
                async with message:
                    if ordered_by:
                        bring_effects(message)
                    is_done = await work(message)
            except (CoordinatorError, Stumbled):
                continue
            if is_done:
                note(f"{ACKNOWLEDGED} {what}")

    async with consumer, asyncio.TaskGroup() as tasks:
        for _ in range(READERS):
            tasks.create_task(read())


async def main(notes: str, urls: list[str]) -> None:
    """Be a member of both groups, over one client."""
    file = os.open(notes, os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    def note(line: str) -> None:
        os.write(file, f"{line}\n".encode())  # at once, so that it outlives this process

    async with (
        Client(*urls, retry=RETRY, timeout=None, connect_timeout=60) as client,
        asyncio.TaskGroup() as all,
    ):
        for group in GROUPS:
            all.create_task(handle(client, group, note))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2:]))
