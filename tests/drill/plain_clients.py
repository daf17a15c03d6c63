"""Lock clients without an SDK, which retry as the manual says, on a network that duplicates."""

from __future__ import annotations

import asyncio
import json
import random
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import httpx
from websockets.asyncio.client import connect
from websockets.exceptions import WebSocketException
from websockets.typing import Subprotocol

from tests.support.sdk_worker import WORK_SECONDS

PROTOCOLS = ("http", "websocket")
PATIENCE_SECONDS = 0.7
"""After this, a request is abandoned and repeated. A paused member reads it when it resumes."""
DELAY_SECONDS_MAX = 1.5
RETRY_SECONDS = 0.05
PLANS = {"hold": 4, "give up": 1, "cancel first": 1}
"""What a client does with a ticket, and how often."""
_ROUTES = {"locks.acquire": "acquire/wait", "locks.release": "release", "locks.cancel": "cancel"}

Fields = dict[str, Any]


class PlainClient:
    """Counts under locks like `sdk_worker`. Only its lock requests use ``protocol``.

    Attributes:
        events: What it was granted and has counted, in the form of `sdk_worker`.
        faults: How often it has sent a duplicate or abandoned a ticket.
    """

    def __init__(
        self, protocol: str, urls: Sequence[str], http: httpx.AsyncClient, rng: random.Random
    ) -> None:
        self.protocol = protocol
        self.events: list[list[Any]] = []
        self.faults: Counter[str] = Counter()
        self._urls, self._http, self._rng = urls, http, rng
        self._session = ""
        self._delayed = asyncio.TaskGroup()

    async def open_session(self, ttl_ms: int) -> None:
        """Open the client's only session, which is neither renewed nor closed."""
        opened = await _over_websocket(self._urls[0], "sessions.open", {"ttl_ms": ttl_ms})
        self._session = opened["session"]

    async def count(self, names: Sequence[str], stop: asyncio.Event) -> None:
        """Use tickets until ``stop``, and deliver all duplicates."""
        async with self._delayed:
            while not (stop.is_set() and self.events):
                await self._use_ticket(self._rng.choice(names))

    async def _use_ticket(self, name: str) -> None:
        owner = f"{self._rng.getrandbits(64):016x}"
        ticket = {"name": name, "ticket": owner}
        holder = {"name": name, "session": self._session, "owner": owner}
        (plan,) = self._rng.choices(list(PLANS), list(PLANS.values()))
        ending: tuple[str, Fields] = "locks.cancel", ticket
        if plan == "hold":
            state = await self._call("locks.acquire", ticket | holder)
            assert state.get("state") == "granted", state
            proof = holder | {"token": state["token"]}
            await self._increment(name, proof)
            ending = self._rng.choice([ending, ("locks.release", proof)])
        else:
            self.faults[plan] += 1
        if plan == "give up":
            self._send_later("locks.acquire", ticket | holder, 0)
            await asyncio.sleep(self._rng.random() * WORK_SECONDS)
        await self._call(*ending)
        for op, params in (("locks.acquire", ticket | holder), ending):
            if self._rng.random() < 0.5:
                self.faults["duplicates"] += 1
                self._send_later(op, params, self._rng.random() * DELAY_SECONDS_MAX)

    async def _increment(self, name: str, proof: Fields) -> None:
        self.events.append(["granted", name, proof["token"]])
        stored = (await self._call("kv.range", {"key": name}))["kvs"]
        value = int(stored[0]["value"]) + 1 if stored else 1
        await asyncio.sleep(WORK_SECONDS)
        guard = {"kind": "locks", "namespace": "default", **proof}
        written = await self._call("kv.put", {"key": name, "value": str(value), "guard": guard})
        assert "code" not in written, written
        self.events.append(["counted", name, value])

    def _send_later(self, op: str, params: Fields, seconds: float) -> None:
        async def send() -> None:
            await asyncio.sleep(seconds)
            await self._attempt(op, params)

        self._delayed.create_task(send())

    async def _call(self, op: str, params: Fields) -> Fields:
        while True:
            if (answer := await self._attempt(op, params)) is not None:
                return answer
            await asyncio.sleep(RETRY_SECONDS)

    async def _attempt(self, op: str, params: Fields) -> Fields | None:
        """Ask any member; return its result or its final error, or None to try again."""
        url = self._rng.choice(self._urls)
        is_http = self.protocol == "http" and op in _ROUTES
        with suppress(OSError, WebSocketException, httpx.TransportError):
            async with asyncio.timeout(PATIENCE_SECONDS):
                answer = await (self._over_http if is_http else _over_websocket)(url, op, params)
            if not answer.get("retryable") and answer.get("code") != "outcome_unknown":
                return answer
        return None

    async def _over_http(self, url: str, op: str, params: Fields) -> Fields:
        body = dict(params)
        route = f"{url}/v1/locks/{body.pop('name')}/{_ROUTES[op]}"
        answer = (await self._http.post(route, json=body)).json()
        return dict(answer.get("error", answer))


async def _over_websocket(url: str, op: str, params: Fields) -> Fields:
    """Send a request on a new connection, and follow a ticket while it is queued."""
    address, offered = f"ws{url.removeprefix('http')}/v1/ws", [Subprotocol("coordinator.v2.json")]
    follow = {"follow": True} if op == "locks.acquire" else {}
    async with connect(address, subprotocols=offered, proxy=None, close_timeout=0) as socket:
        await socket.send(json.dumps({"id": 1, "op": op, "params": params | follow}))
        while True:
            message = json.loads(await socket.recv())
            if message.get("id") == 1 and message[message["type"]].get("state") != "queued":
                return dict(message[message["type"]])
