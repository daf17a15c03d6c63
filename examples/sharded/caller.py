"""Add 1 to a counter at its owner: ``python -m examples.sharded.caller visits``."""

import asyncio
import sys

import httpx

from coordinator_sdk import Client, to_owner


async def add(http: httpx.AsyncClient, name: str) -> int:
    """Add 1 to a counter, and return its new value."""
    response = await http.post(
        f"http://counters/counters/{name}", headers=to_owner("counters", name)
    )
    return int(response.raise_for_status().text)


async def main(name: str) -> None:
    """Make one call, whose timeout is long enough for a crashed owner to be replaced."""
    async with Client() as client:
        async with httpx.AsyncClient(transport=client.services.transport(), timeout=30) as http:
            print(await add(http, name))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
