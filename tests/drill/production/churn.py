"""Short-lived clients that use ever new names, and wait on every front end.

A request that waits, or whose client hangs up, takes other paths than the order system's requests.
Whatever such a path leaves behind grows with the number of rounds.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import itertools
import json
import ssl
import uuid
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from websockets.asyncio.client import connect

from coordinator_sdk import TLS, AcquireTimeout, ApiKey, Client
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from tests.compat.etcd_v3 import client as grpc
from tests.drill.production.machines import Site
from tests.support.named import NamedSocket
from tests.support.raw_clients import Raw
from tests.support.waiting import PATIENCE_SECONDS

USER = NAMESPACE = "churn"
QUIET_GROUP = "quiet"
ROUNDS_PER_MEMBER = 3
"""How many rounds run at the same time on each member."""
TOPICS = 100
"""A deleted topic's name is kept for a day, so ever new ones would grow during the whole soak."""
LOCK = "/v3lockpb.Lock/Lock"


@dataclass
class Round:
    """One new name, and one new connection to each front end of a member and of the agent."""

    host: str
    agent_port: int
    api_key: str
    certificate: tuple[str, str, str]
    context: ssl.SSLContext
    wait_ms: int
    topic: str

    def __post_init__(self) -> None:
        self.name = f"n{uuid.uuid4().hex}"
        self.key = f"{NAMESPACE}/{self.name}".encode()
        self.login = [("host", self.host), ("authorization", f"Bearer {self.api_key}")]

    async def run(self) -> None:
        """Hold a lock while the other clients wait, and then remove everything."""
        async with self._client() as client, client.locks.lock(self.name):
            instance = await client.services.register(self.name, address="127.0.0.1", port=1)
            await client.topics.publish(self.topic, b"")
            await asyncio.gather(
                self._sdk(), self._named(), self._http(), self._etcd(), self._agent()
            )
            await client.topics.delete(self.topic)
            await instance.deregister()

    def _client(self) -> Client:
        url, tls = f"https://{self.host}:2379", TLS(*self.certificate)
        return Client(url, tls=tls, auth=ApiKey(self.api_key), namespace=NAMESPACE, spread="none")

    def _socket(self, path: str, *subprotocols: Any) -> connect:
        url = f"wss://{self.host}:2379{path}"
        return connect(url, ssl=self.context, subprotocols=subprotocols, proxy=None)

    @contextlib.asynccontextmanager
    async def _raw(self, host: str, port: int, **options: Any) -> AsyncIterator[Raw]:
        raw = Raw(*await asyncio.open_connection(host, port, **options))
        try:
            yield raw
        finally:
            raw.writer.transport.abort()

    async def _linger(self) -> None:
        await asyncio.sleep(self.wait_ms / 1000)

    async def _sdk(self) -> None:
        async with self._client() as client:
            with contextlib.suppress(AcquireTimeout):
                await client.locks.lock(self.name).acquire(timeout=self.wait_ms / 1000)
                raise AssertionError("the lock has two holders")

    async def _named(self) -> None:
        async with self._socket("/v1/ws", SUBPROTOCOL_NAMED) as inner:
            socket = NamedSocket(inner)
            await socket.call("auth.reauthenticate", {"token": self.api_key})
            session = await socket.call("sessions.open", {"ttl_ms": 60_000})
            params = {"namespace": NAMESPACE, "name": self.name, "owner": "named", "follow": True}
            ticket = await socket.call("locks.acquire", params | {"session": session["session"]})
            assert ticket["state"] == "queued", ticket
            await self._linger()
            await socket.call("sessions.close", {"session": session["session"]})

    async def _http(self) -> None:
        query = f"?namespace={NAMESPACE}"
        async with self._raw(self.host, 2379, ssl=self.context) as raw:
            opened = await raw.request("POST", "/v1/sessions", {"ttl_ms": 60_000}, self.login)
            session = opened.json["session"]
            wait = {"session": session, "timeout_ms": self.wait_ms}
            for path, body, status in (
                (f"/v1/locks/{self.name}/acquire/wait", wait | {"owner": "http"}, 408),
                (f"/v1/consumers/{QUIET_GROUP}/take/wait", wait, 200),
            ):
                answer = await raw.request("POST", path + query, body, self.login)
                assert answer.status == status, answer.body
            closed = await raw.request("DELETE", f"/v1/sessions/{session}", b"", self.login)
            assert closed.status == 200, closed.body
            stream = await raw.request("GET", f"/v1/watch?key={self.key.decode()}", b"", self.login)
            assert stream.status == 200, stream.body

    async def _etcd(self) -> None:
        """Wait for a lock over gRPC, and watch it over the JSON gateway and its WebSocket."""
        token = ("token", self.api_key)
        watch = {"create_request": {"key": base64.b64encode(self.key).decode()}}
        async with (
            grpc.connected(2379, host=self.host, ssl=self.context) as connection,
            self._raw(self.host, 2379, ssl=self.context) as raw,
            self._socket("/v3/watch", "Bearer", self.api_key) as socket,
        ):
            holder, waiter = [
                (await connection.call("/etcdserverpb.Lease/LeaseGrant", token, TTL=60)).ID
                for _ in range(2)
            ]
            await connection.call(LOCK, token, name=self.key, lease=holder)
            waiting = asyncio.create_task(connection.call(LOCK, token, name=self.key, lease=waiter))
            stream = await raw.request("POST", "/v3/watch", watch, self.login)
            assert stream.status == 200, stream.body
            await socket.send(json.dumps(watch))
            assert json.loads(await socket.recv())["result"]["created"]
            await self._linger()
            await connection.call("/etcdserverpb.Lease/LeaseRevoke", token, ID=holder)
            await waiting
            await connection.call("/etcdserverpb.Lease/LeaseRevoke", token, ID=waiter)

    async def _agent(self) -> None:
        async with self._raw("127.0.0.1", self.agent_port) as raw:
            path = f"/v1/health/service/{self.name}"
            index = (await raw.request("GET", path)).headers["x-consul-index"]
            answer = await raw.request("GET", f"{path}?index={index}&wait={self.wait_ms}ms")
            assert answer.status == 200, answer.body


class Churn:
    """Runs rounds on all members. Between two calls of `run_batch`, no round is in progress.

    Attributes:
        rounds: How many rounds have completed.
    """

    def __init__(self, site: Site, agent_port: int) -> None:
        self._site, self._agent_port = site, agent_port
        self.rounds = 0
        self._topics = itertools.cycle(f"t{number}" for number in range(TOPICS))
        site.shell(f"""
            coordctl namespace add {NAMESPACE}
            coordctl user add {USER} --no-password
            coordctl user grant-role {USER} {NAMESPACE}-operator
            coordctl certs client {USER}""")
        with site.client(namespace=NAMESPACE) as root:
            root.consumers.set(QUIET_GROUP, QUIET_GROUP)
            self._api_key = root.auth.create_key(USER).secret

    def run_batch(self, wait_ms: int) -> None:
        """Run `ROUNDS_PER_MEMBER` rounds on each member, in which each wait takes ``wait_ms``."""
        asyncio.run(self._run_batch(wait_ms))

    async def _run_batch(self, wait_ms: int) -> None:
        ca, cert, key = certificate = self._site.certificate(USER)
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(cert, key)
        rounds = [
            Round(host, self._agent_port, self._api_key, certificate, context, wait_ms, topic)
            for host, topic in zip(self._site.hosts * ROUNDS_PER_MEMBER, self._topics, strict=False)
        ]
        async with asyncio.timeout(2 * wait_ms / 1000 + PATIENCE_SECONDS):
            await asyncio.gather(*(round.run() for round in rounds))
        self.rounds += len(rounds)
