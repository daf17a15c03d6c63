"""A client of the Python SDK that is driven by lines; `sdk_worker.mjs` is its TypeScript twin.

The arguments are the endpoints. Each input line is a JSON array of a command and its arguments, and
commands run concurrently. Each output line is a JSON array of the command, an event and its values;
every command ends with the event ``done``, or with ``failed`` and an error code.
"""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.errors import CoordinatorError

WORK_SECONDS = 0.03
"""Between the read and the write of a counter, so that a second holder would lose an update."""


def say(*values: Any) -> None:
    """Write an output line."""
    sys.stdout.write(json.dumps(values) + "\n")
    sys.stdout.flush()


class Commands:
    """The commands, one method each."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._held: Any = None
        self._is_stopping = False
        self._suffix = ""

    async def put(self, key: str, value: str) -> int:
        """Write a key."""
        return (await self._client.kv.put(key, value)).revision

    async def hold(self, name: str, ttl_ms: int) -> None:
        """Hold a lock until it is lost."""
        async with self._client.locks.lock(name, ttl=ttl_ms / 1000) as self._held:
            say("hold", "granted", self._held.token)
            await asyncio.Event().wait()

    async def write(self, key: str, value: str) -> int:
        """Write a key, guarded by the lock of `hold`."""
        return (await self._client.kv.put(key, value, guard=self._held)).revision

    async def watch(self, prefix: str, start_revision: int) -> None:
        """Report the values that are written below a prefix."""
        async with self._client.kv.watch(prefix=prefix, start_revision=start_revision) as events:
            async for event in events:
                say("watch", "event", event.value.decode())

    async def count(self, stem: str, ttl_ms: int) -> None:
        """Increment the key of a lock's name under that lock, until `stop`."""
        while not self._is_stopping:
            name = stem + self._suffix
            try:
                async with self._client.locks.lock(name, ttl=ttl_ms / 1000) as lock:
                    say("count", "granted", name, lock.token)
                    stored = await self._client.kv.get(name)
                    value = int(stored.value) + 1 if stored else 1
                    await asyncio.sleep(WORK_SECONDS)
                    await self._client.kv.put(name, str(value), guard=lock)
                    say("count", "counted", name, value)
            except CoordinatorError as error:
                say("count", "interrupted", name, error.code)

    async def switch(self, suffix: str) -> None:
        """Make `count` go on with the lock and key that have this suffix."""
        self._suffix = suffix

    async def stop(self) -> None:
        """Let `count` end after its current round."""
        self._is_stopping = True


async def perform(commands: Commands, name: str, *arguments: Any) -> None:
    """Run a command, and report its end."""
    try:
        say(name, "done", await getattr(commands, name)(*arguments))
    except Exception as error:
        say(name, "failed", getattr(error, "code", repr(error)))


async def main() -> None:
    """Serve commands until the process is killed."""
    async with Client(*sys.argv[1:], connect_timeout=60) as client, asyncio.TaskGroup() as tasks:
        commands = Commands(client)
        say("connect", "done")
        while line := await asyncio.to_thread(sys.stdin.readline):
            tasks.create_task(perform(commands, *json.loads(line)))


if __name__ == "__main__":
    asyncio.run(main())
