"""A cron job for several hosts. Start any number of copies with `python -m examples.counter`.

Each planned time is recorded once, by one of the running processes.
"""

import asyncio
import os

from coordinator_sdk import Client, ScheduledRun

client = Client()


@client.schedules.every(os.environ.get("EVERY", "10s"), "counter", overlap="wait", tries=2, ttl=3)
async def count(run: ScheduledRun) -> None:
    """Record which process ran this planned time. The write is rejected if the run was lost."""
    await client.kv.put(f"counted/{run.planned:%Y-%m-%dT%H:%M:%S}", str(os.getpid()), guard=run)


async def main() -> None:
    """Wait for runs until the program is stopped."""
    async with client:
        await client.schedules.ready()
        print("ready", flush=True)
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
