"""A service with the largest number of parts, whose route does nothing."""

from fastapi import FastAPI

from coordinator_sdk import Part
from coordinator_sdk.protocol.groups import PARTS_MAX
from coordinator_sdk.web import coordinated

TTL = 120
"""One machine runs all processes, and may be busy."""

many = coordinated(service="many", ttl=TTL)
app = FastAPI(lifespan=many)
many.shards("many", PARTS_MAX, ttl=TTL)(Part.serve)


@app.post("/{key}")
async def nothing(key: str) -> None:
    pass
