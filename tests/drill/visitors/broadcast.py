"""One large message goes to many visitors, while the member's resident memory is sampled."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing
from typing import Any

from websockets.exceptions import WebSocketException

from coordinator.api.admission.settings import Limits
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from tests.drill.fuzz.scenario import Memory
from tests.drill.visitors.front_ends import Endpoint, bearer
from tests.drill.visitors.site import BROADCAST_TOPIC, Site

AUDIENCE = 300
MESSAGE = b"x" * 1_000_000
_ENCODED = base64.b64encode(MESSAGE)
UNCOUNTED_BYTES = 128 << 10
"""The output of a TLS connection that no limit counts, according to docs/reference/settings.md."""
PATIENCE_SECONDS = 90
RECEIVED = "received"

Reader = AsyncGenerator[bool, None]
"""Yields whether it is ready, then whether it got the message, and stays connected until closed."""


def _has_message(data: bytes) -> bool:
    # Searching for the whole message would take longer than sending it.
    return any(data.startswith(form, data.find(form[:16])) for form in (_ENCODED, MESSAGE))


async def _websocket(endpoint: Endpoint, token: str) -> Reader:
    async with endpoint.websocket(token, SUBPROTOCOL_NAMED) as socket:
        request = {"id": 1, "op": "topics.subscribe", "params": {"pattern": BROADCAST_TOPIC}}
        await socket.send(json.dumps(request))
        while b'"ready"' not in (data := await socket.recv(decode=False)):
            assert b'"error"' not in data, data
        yield True
        while not _has_message(await socket.recv(decode=False)):
            pass
        yield True


async def _events(endpoint: Endpoint, token: str) -> Reader:
    async with endpoint.http() as raw:
        answer = await raw.request(
            "GET", f"/v1/topics/{BROADCAST_TOPIC}/subscribe", headers=bearer(token)
        )
        assert answer.status == 200, answer.body
        await raw.reader.readuntil(b"ready")
        yield True
        while not _has_message(await raw.reader.readuntil(b"\n")):
            pass
        yield True


async def _get(endpoint: Endpoint, token: str) -> Reader:
    path, headers = f"/v1/topics/{BROADCAST_TOPIC}/messages", bearer(token)
    async with endpoint.http() as raw:
        yield (await raw.request("GET", "/livez")).status == 200
        yield _has_message((await raw.request("GET", path, headers=headers)).body)


READERS = {"websocket": _websocket, "events": _events, "get": _get}


async def broadcast(site: Site, front_ends: Sequence[str] = tuple(READERS)) -> dict[str, Any]:
    """Send the message to all visitors, who are spread evenly over the front ends."""
    memory = Memory(site.member.pid)
    kinds = zip(site.tokens, itertools.cycle(front_ends))
    readers = [READERS[kind](site.endpoint, token) for token, kind in kinds]
    async with AsyncExitStack() as stack:
        for reader in readers:
            await stack.enter_async_context(aclosing(reader))
            assert await asyncio.wait_for(anext(reader), PATIENCE_SECONDS)
        base = memory.now()
        stack.callback(asyncio.create_task(memory.watch()).cancel)
        await site.client.topics.publish(BROADCAST_TOPIC, MESSAGE)
        outcomes = Counter(await asyncio.gather(*map(_outcome, readers)))
        growth = max(memory.peak, memory.now()) - base
    bound = Limits().visitor_buffer_bytes + len(readers) * UNCOUNTED_BYTES
    return {
        "outcomes": dict(outcomes),
        "growth_mib": growth >> 20,
        "bound_mib": bound >> 20,
        "passed": growth <= bound and outcomes[RECEIVED] == len(readers),
    }


async def _outcome(reader: Reader) -> str:
    try:
        return RECEIVED if await asyncio.wait_for(anext(reader), PATIENCE_SECONDS) else "refused"
    except (OSError, EOFError, WebSocketException) as error:
        return type(error).__name__
