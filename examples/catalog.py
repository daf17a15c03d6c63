"""A service that serves prices: `PORT=8001 uvicorn examples.catalog:app --port 8001`."""

import os

from fastapi import FastAPI, HTTPException

from coordinator_sdk.web import coordinated

PRICES = {"tea": 3, "coffee": 4, "honey": 9}

app = FastAPI(lifespan=coordinated(service="catalog", port=int(os.environ.get("PORT", "8000"))))


@app.get("/prices/{item}")
async def price(item: str) -> dict[str, str | int]:
    """Return the price of an item."""
    if item not in PRICES:
        raise HTTPException(404, f"unknown item: {item}")
    return {"item": item, "price": PRICES[item]}
