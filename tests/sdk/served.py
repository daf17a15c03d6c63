"""An application for servers that tests start; SERVED_PORT is its ``port``, or 0 for none."""

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import AsyncIterator
from pathlib import Path

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from coordinator_sdk.web import _served_port, coordinated

logging.basicConfig()
logging.getLogger("coordinator_sdk").setLevel(logging.INFO)

if handover := os.environ.get("SERVED_HANDOVER"):  # On a busy machine, everything takes longer.
    _served_port.HANDOVER_SECONDS = float(handover)
    _served_port.HANDOVER_SHARE = float("inf")
    _served_port.PARK_SECONDS = _served_port.REGISTERING_SECONDS = 60.0
if "SERVED_METRICS" in os.environ:  # A further port, as a Prometheus client opens.
    metrics = socket.create_server(("127.0.0.1", 0))


async def index(request: Request) -> PlainTextResponse:
    return PlainTextResponse("served", headers={"worker": str(os.getpid())})


served = coordinated(
    service="served",
    port=int(os.environ.get("SERVED_PORT", "80")) or None,
    address=os.environ.get("SERVED_ADDRESS", ""),
    proxied="SERVED_PROXIED" in os.environ,
    drain=float(os.environ.get("SERVED_DRAIN", "60")),
    ttl=120 if handover else 10,
)


async def reach(stage: str) -> None:
    """Record in SERVED_STAGES that this worker is at a stage, and stay while the test holds it."""
    if folder := os.environ.get("SERVED_STAGES"):
        record, hold = (Path(folder, f"{stage}.{name}") for name in (os.getpid(), "hold"))
        record.touch()
        while hold.exists():  # noqa: ASYNC110 - another process removes it
            await asyncio.sleep(0.05)


@contextlib.asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[None]:
    await reach("startup")
    async with served(app):
        yield
    await reach("shutdown")


app = Starlette(routes=[Route("/", index)], lifespan=lifespan)
