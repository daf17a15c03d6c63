"""Counters in the memory of their owners: ``uvicorn examples.sharded.counters:app``."""

import asyncio

from fastapi import FastAPI

from coordinator_sdk import Part
from coordinator_sdk.web import coordinated

counters = coordinated(service="counters")
app = FastAPI(lifespan=counters)
owned: dict[int, tuple[asyncio.Lock, dict[bytes, int]]] = {}


def prefix_of(part: Part) -> str:
    """Return the prefix under which a part's counters are stored."""
    return f"{counters.client.namespace}/counters/{part.number}/"


@counters.shards("counters", 32)
async def own(part: Part) -> None:
    """Load a part's counters, and serve them until the part moves."""
    stored = await counters.client.kv.range(prefix=prefix_of(part))
    owned[part.number] = asyncio.Lock(), {each.key: int(each.value) for each in stored.kvs}
    try:
        await part.serve()
    finally:
        del owned[part.number]


@app.post("/counters/{name}")
async def add(name: str) -> int:
    """Add 1 to a counter, and return its new value."""
    async with counters.client.groups.part("counters", name) as part:
        (lock, totals), key = owned[part.number], (prefix_of(part) + name).encode()
        async with lock:
            total = totals.get(key, 0) + 1
            await counters.client.kv.put(key, str(total), guard=part)
            totals[key] = total
        return total
