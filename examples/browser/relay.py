"""Forwards a user's topic as server-sent events, and skips expired notifications."""

import asyncio
import json
import time
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import Depends, FastAPI
from fastapi.responses import StreamingResponse
from page_user import page_user

from coordinator_sdk import Client, user_topic

STREAM_SECONDS = 45


@asynccontextmanager
async def lifespan(app):
    # Do not wait for the cluster, so that the site can start during an outage.
    async with Client(connect_timeout=0) as app.state.client:
        yield


app = FastAPI(lifespan=lifespan)


async def events(topic: str, after: int):
    deadline = time.monotonic() + STREAM_SECONDS
    yield ": connected\n\n"
    messages = app.state.client.topics.subscribe(
        topic, start="earliest", after={topic: after}, on_gap="continue", credit=32
    )
    try:
        while True:
            message = await asyncio.wait_for(anext(messages), deadline - time.monotonic())
            text = message.payload.decode(errors="replace")
            yield f"id: {message.sequence}\ndata: {json.dumps(text)}\n\n"
    except (TimeoutError, StopAsyncIteration):
        return
    finally:
        await messages.close()


@app.get("/notifications")
async def notifications(user: Annotated[str, Depends(page_user)], after: int = 0):
    headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}
    stream = events(user_topic("users.{user}", f"app:{user}"), after)
    return StreamingResponse(stream, media_type="text/event-stream", headers=headers)
