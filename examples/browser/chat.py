"""Chat rooms, for commands such as {"do": "join", "room": "lobby"}."""

import asyncio
from contextlib import suppress

from fastapi import FastAPI, WebSocket, WebSocketDisconnect

from coordinator_sdk.web import coordinated

chat = coordinated(service="chat")
app = FastAPI(lifespan=chat)


async def forward(rooms, socket):
    with suppress(WebSocketDisconnect):
        async for message in rooms:
            await socket.send_json({"topic": message.topic, "text": message.payload.decode()})


@app.websocket("/chat")
async def talk(socket: WebSocket):
    await socket.accept()
    async with chat.client.topics.reader() as rooms, asyncio.TaskGroup() as tasks:
        forwarding = tasks.create_task(forward(rooms, socket))
        async for command in socket.iter_json():
            if not command["room"].isalnum():  # Rejects wildcards. Also authorize the user here.
                break
            topic = f"rooms.{command['room']}"
            if command["do"] == "join":
                await rooms.add(topic, on_gap="continue")
            elif command["do"] == "leave":
                await rooms.remove(topic)
            else:
                await chat.client.topics.publish(topic, command["text"])
            if forwarding.done():  # The user has left.
                break
        forwarding.cancel()
