"""``python -m tests.compat.consul.orders PORT``: a web service that registers through the SDK."""

import os
import sys

import uvicorn
from fastapi import FastAPI
from fastapi.responses import PlainTextResponse

from coordinator_sdk.web import coordinated

TAGS = ["traefik.enable=true", "traefik.http.routers.orders.rule=PathPrefix(`/`)"]


def main(port: int) -> None:
    """Serve until SIGTERM; every answer names the process."""
    app = FastAPI(lifespan=coordinated(service="orders", address="127.0.0.1", port=port, tags=TAGS))

    @app.get("/", response_class=PlainTextResponse)
    async def process_id() -> str:
        return str(os.getpid())

    uvicorn.run(app, host="127.0.0.1", port=port, log_level="warning")


if __name__ == "__main__":
    main(int(sys.argv[1]))
