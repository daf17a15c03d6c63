"""Resumes a watch after a restart, and reloads the keys after a compaction."""

import asyncio
from pathlib import Path

from coordinator_sdk import Client, Compacted

POSITION = Path("position")
seen: dict[bytes, bytes] = {}


def remember(revision: int) -> None:
    temporary = POSITION.with_suffix(".tmp")
    temporary.write_text(str(revision))
    temporary.replace(POSITION)


async def load(client: Client) -> int:
    """Load the current state and return the next revision."""
    state = await client.kv.range(prefix="config/")
    seen.clear()
    seen.update((kv.key, kv.value) for kv in state.kvs)
    return state.revision + 1


async def follow(client: Client, until: bytes) -> None:
    start = int(POSITION.read_text()) if POSITION.exists() else await load(client)
    while True:
        try:
            async with client.kv.watch(prefix="config/", start_revision=start) as watch:
                async for event in watch:
                    print(event.kv.mod_revision, event.key, event.value if event.is_put else None)
                    # Do not add 1: this revision may have more events.
                    start = event.kv.mod_revision
                    remember(start)
                    if event.key == until:
                        return
        except Compacted:  # The saved revision is too old.
            start = await load(client)
            remember(start)


async def main() -> None:
    async with Client() as client:
        start = (await client.kv.put("config/colour", "red")).revision
        remember(start)  # Simulate an earlier run.
        await client.kv.put("config/colour", "blue")
        await client.kv.put("config/end")
        await follow(client, until=b"config/end")


asyncio.run(main())
