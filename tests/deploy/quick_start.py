"""A program that shows that an installed distribution works."""

QUICK_START = """
import asyncio, sys
from coordinator_sdk import Client

async def main():
    async with Client(sys.argv[1]) as client:
        async with client.services.register("orders", address="10.0.0.5", port=8080, ttl=10):
            assert len(await client.services.discover("orders")) == 1
        async with client.locks.lock("nightly-report", timeout=5) as lock:
            await client.kv.put("reports/last", b"done", guard=lock)
        async with client.elections.lead("scheduler"):
            pass
        await client.topics.publish("orders.created", b"1")
        async for message in client.topics.subscribe("orders.>", start="earliest"):
            break

asyncio.run(main())
"""
