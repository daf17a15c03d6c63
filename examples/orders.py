"""A service that calls another by name: `PORT=8101 uvicorn examples.orders:app --port 8101`."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx
from fastapi import FastAPI, Request

from coordinator_sdk.web import coordinated

orders = coordinated(service="orders", port=int(os.environ.get("PORT", "8100")))


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, httpx.AsyncClient]]:
    """Provide an HTTP client that calls services by name."""
    async with (
        orders(app),
        httpx.AsyncClient(transport=orders.client.services.transport()) as http,
    ):
        yield {"http": http}


app = FastAPI(lifespan=lifespan)


@app.post("/orders/{item}")
async def place(item: str, request: Request) -> dict[str, str | int]:
    """Place an order at the catalog's price."""
    answer = await request.state.http.get(f"http://catalog/prices/{item}")
    answer.raise_for_status()
    return {"item": item, "to_pay": answer.json()["price"]}
