"""Counters in the memory of their owners: ``uvicorn examples.sharded.counters:app``."""

import asyncio

from fastapi import FastAPI

from coordinator_sdk import Part
from coordinator_sdk.web import coordinated

counters = coordinated(service="counters")
app = FastAPI(lifespan=counters)
owned: dict[int, tuple[asyncio.Lock, dict[str, int]]] = {}


@counters.shards("counters", 32)
async def own(part: Part) -> None:
    """Keep a part's counters in memory, and serve them until the part moves."""
    owned[part.number] = asyncio.Lock(), {}
    try:
        await part.serve()
    finally:
        del owned[part.number]


@app.post("/counters/{name}")
async def add(name: str) -> int:
    """Add 1 to a counter, and return its new value."""
    client = counters.client
    key = f"{client.namespace}/counters/{name}"
    async with client.groups.part("counters", name) as part:
        lock, totals = owned[part.number]
        async with lock:
            if name not in totals and (stored := await client.kv.get(key)):
                totals[name] = int(stored.value)
            total = totals.get(name, 0) + 1
            await client.kv.put(key, str(total), guard=part)
            totals[name] = total
        return total
