"""A service with the largest number of parts, whose route does nothing."""

from fastapi import FastAPI

from coordinator_sdk import Part
from coordinator_sdk.protocol.groups import PARTS_MAX
from coordinator_sdk.web import coordinated

many = coordinated(service="many")
app = FastAPI(lifespan=many)
many.shards("many", PARTS_MAX)(Part.serve)


@app.post("/{key}")
async def nothing(key: str) -> None:
    pass
