"""An instance of the service ``store``, which accepts orders over HTTP.

It registers on a free port, reports its health once a second, and drains on SIGTERM.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
import socket
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import uvicorn
from fastapi import FastAPI, HTTPException
from pydantic import BaseModel, Field

from coordinator_sdk import AlreadyExists, Client, CoordinatorError, NotFound
from coordinator_sdk.web import coordinated

from . import common

DRAIN_SECONDS = 0.7
BACKLOG_MAX = 50
"""With more unsettled orders than this, the instance's status is ``warning``."""


class Order(BaseModel):
    """A customer's order. Sending the same ID again does not create a second order."""

    id: str = Field(min_length=1, max_length=64)
    item: str = Field(min_length=1, max_length=100)
    quantity: int = Field(default=1, ge=1, le=1000)


def build(port: int) -> FastAPI:
    """Create the application for the given port."""
    service = coordinated(
        service=common.SERVICE,
        address="127.0.0.1",
        port=port,
        ttl=common.TTL_SECONDS,
        instance=common.name(),
        tags=["http", "demo"],
        version="1.0",
        drain=DRAIN_SECONDS,
    )

    @contextlib.asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        stop = partial(signal.raise_signal, signal.SIGTERM)
        async with common.ending_with_parent(stop), service(app):
            health = asyncio.create_task(report_health(service))
            yield
            health.cancel()

    app = FastAPI(title="Orders", lifespan=lifespan)

    @app.post("/orders", status_code=201)
    async def place(order: Order) -> dict[str, Any]:
        """Accept an order. It is durable once published, and is deduplicated by its ID."""
        message = json.dumps(order.model_dump())
        headers = {common.ORDER_ID: order.id, "taken-by": common.name()}
        try:
            published = await service.client.topics.publish(
                common.CREATED, message, headers=headers, id=order.id
            )
        except AlreadyExists as error:
            raise HTTPException(409, f"a different order has the ID {order.id}") from error
        return {"id": order.id, "sequence": published.sequence, "by": common.name()}

    @app.get("/orders/{order_id}")
    async def read(order_id: str) -> dict[str, Any]:
        """Return whether an order is settled, and by whom."""
        receipt = await service.client.kv.get(common.SETTLED_PREFIX + order_id)
        return {"id": order_id, "settled": json.loads(receipt.value) if receipt else None}

    @app.get("/health")
    async def health() -> dict[str, Any]:
        """Return the number of unsettled orders."""
        return {"backlog": await backlog(service.client)}

    return app


async def backlog(client: Client) -> int:
    """Count the unsettled orders."""
    try:
        group = await client.consumers.get(common.WORKERS)
        positions = await client.consumers.positions(common.WORKERS)
    except NotFound:  # no worker has created the group yet
        return 0
    return group.under_way + group.waiting + sum(position.behind for position in positions)


async def report_health(service: coordinated) -> None:
    """Update the instance's status from the backlog once a second."""
    while True:
        await asyncio.sleep(1)
        if service.registration is None:
            continue
        with contextlib.suppress(CoordinatorError):
            waiting = await backlog(service.client)
            status = "warning" if waiting > BACKLOG_MAX else "passing"
            if status != service.registration.status:
                reason = f"{waiting} orders are waiting" if status == "warning" else ""
                await service.registration.set_status(status, reason)


def main() -> None:
    """Serve on a free port until stopped."""
    common.log_warnings()
    with socket.socket() as listener, contextlib.suppress(KeyboardInterrupt):
        listener.bind(("127.0.0.1", 0))
        port = listener.getsockname()[1]
        common.say(f"is serving on http://127.0.0.1:{port}")
        config = uvicorn.Config(build(port), log_level="warning", timeout_graceful_shutdown=2)
        uvicorn.Server(config).run(sockets=[listener])


if __name__ == "__main__":
    main()
