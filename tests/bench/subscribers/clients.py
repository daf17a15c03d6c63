"""One process of subscribers of either system, which notes when each message arrives."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from dataclasses import astuple
from typing import Any

from coordinator_sdk import TLS, Client, Token
from coordinator_sdk._connection import connection
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.topics import Subscription
from coordinator_sdk.trust import dialling_context
from tests.bench.subscribers.gaps import Gaps, TimedProtocolState
from tests.bench.subscribers.handshakes import Handshakes
from tests.bench.subscribers.nats import NatsClient
from tests.drill.fleet.commands import Share, serve

ARRIVALS_PER_ANSWER = 1000
CONNECT_SECONDS = 60.0
LAG_PROBE_SECONDS = 0.05


class Subscribers(Share):
    """Clients with a connection each. Subclasses connect them to a system."""

    def __init__(self, index: int, processes: int) -> None:
        super().__init__(index, processes)
        logging.disable()
        self.clients: dict[int, Any] = {}
        self.gaps: dict[int, Gaps] = {}
        self.tokens: list[str] = []
        self._patterns: list[list[str]] = []
        self._arrivals: list[tuple[int, float]] = []
        self._unrecovered: list[Any] = []
        self._longest_lag_s = 0.0
        self.spawn(self._measure_lag())

    async def _measure_lag(self) -> None:
        while True:
            due = time.monotonic() + LAG_PROBE_SECONDS
            await asyncio.sleep(LAG_PROBE_SECONDS)
            self._longest_lag_s = max(self._longest_lag_s, time.monotonic() - due)

    async def longest_delay(self) -> float:
        """Return how far this process's event loop has fallen behind since the last call."""
        longest_s, self._longest_lag_s = self._longest_lag_s, 0.0
        return longest_s

    async def plan(self, patterns: list[list[str]], tokens: list[str]) -> None:
        """Set the subscriptions and the token of each client."""
        self._patterns, self.tokens = patterns, tokens

    async def add(self, number: int) -> None:
        client = self.clients[number] = await self.connect(number)
        patterns = self._patterns[number]
        await self.for_each(range(len(patterns)), lambda n: self.subscribe(client, patterns[n]))

    async def connect(self, number: int) -> Any:
        """Return a new client."""
        raise NotImplementedError

    async def subscribe(self, client: Any, pattern: str) -> None:
        """Pass the new messages of a pattern to `received`."""
        raise NotImplementedError

    def received(self, payload: bytes) -> None:
        """Note an arrival. All processes of a machine share the monotonic clock."""
        self._arrivals.append((int(payload), time.monotonic()))

    async def arrivals(self) -> list[tuple[int, float]]:
        """Hand over the oldest arrivals, as many as fit into an answer."""
        oldest = self._arrivals[:ARRIVALS_PER_ANSWER]
        del self._arrivals[:ARRIVALS_PER_ANSWER]
        return oldest

    async def gaps_of(self, first: int, end: int) -> list[Any]:
        """Return the number and the gaps of each client in a range."""
        return [(number, list(map(astuple, self.gaps[number]))) for number in self.own(first, end)]

    async def census(self, port: int) -> Counter[str]:
        """Count the clients that use a server, and those without a standby, there and in all."""
        counts: Counter[str] = Counter()
        for own_port, has_standby in map(self.placement, self.clients.values()):
            counts["active"] += own_port == port
            counts["active_unprepared"] += own_port == port and not has_standby
            counts["all_unprepared"] += not has_standby
        return counts

    def placement(self, client: Any) -> tuple[int, bool]:
        """Return the port of a client's server, and whether the client has a standby."""
        return client.port, False

    async def expect_restart(self, port: int) -> None:
        """Note that a server restarts between this call and `expect_recovery`."""

    async def expect_recovery(self) -> None:
        """Count each client as recovered only once it has been seen subscribed after this call.

        They need not be subscribed at the same instant, because some are always rebalancing.
        """
        self._unrecovered = list(self.clients.values())

    async def status(self) -> Counter[str]:
        self._unrecovered = [one for one in self._unrecovered if not self.is_subscribed(one)]
        return self.counts + Counter(recovered=len(self.clients) - len(self._unrecovered))

    def is_subscribed(self, client: Any) -> bool:
        """Return whether a client is connected, and has reopened its subscriptions."""
        return client.connected


class SdkSubscribers(Subscribers):
    """SDK clients, which share their SSL context."""

    def __init__(self, index: int, processes: int, ports: list[int], ca: str) -> None:
        super().__init__(index, processes)
        self._urls = [f"https://127.0.0.1:{port}" for port in ports]
        self._tls = TLS(ca=ca)
        link = Client(*self._urls, tls=self._tls)._connection
        self._tls_contexts = link.tls_contexts
        both = (link.tls_contexts, link.tls_contexts.for_standbys)
        self._handshakes = Handshakes(self.counts, *(each.context(link.endpoint) for each in both))
        vars(connection)["ProtocolState"] = TimedProtocolState

    def placement(self, client: Client) -> tuple[int, bool]:
        return client._connection.endpoint.port, client._connection.standby.endpoint is not None

    async def expect_restart(self, port: int) -> None:
        self._handshakes.restarting_port = port

    async def expect_recovery(self) -> None:
        self._handshakes.restarting_port = 0
        await super().expect_recovery()

    def is_subscribed(self, client: Client) -> bool:
        conversation = client._connection.protocol_state
        calls = [*conversation.queue, *conversation._calls.values()]
        is_opening = any(call.stream is not None for call in calls)
        return conversation.greeted and bool(conversation._streams) and not is_opening

    async def status(self) -> Counter[str]:
        standbys = sum(
            one._connection.standby.endpoint is not None for one in self.clients.values()
        )
        return await super().status() + Counter(standbys=standbys)

    async def connect(self, number: int) -> Client:
        client = Client(
            *self._urls,
            tls=self._tls,
            auth=Token(self.tokens[number]),
            connect_timeout=CONNECT_SECONDS,
        )
        client._connection.tls_contexts = self._tls_contexts
        client._connection.protocol_state.link = client._connection
        client._connection.protocol_state.gaps = self.gaps[number] = Gaps()
        return await client.connect()

    async def subscribe(self, client: Client, pattern: str) -> None:
        self.spawn(self._read(await client.topics.subscribe(pattern).open()))

    async def _read(self, subscription: Subscription) -> None:
        try:
            async for message in subscription:
                self.received(message.payload)
        except CoordinatorError as error:
            self.counts[f"failed: {type(error).__name__}"] += 1


class NatsSubscribers(Subscribers):
    """NATS clients, with a consumer for each subscription."""

    def __init__(
        self, index: int, processes: int, ports: list[int], ca: str, replicas: int
    ) -> None:
        super().__init__(index, processes)
        self._ports = ports
        self._replicas = replicas
        self._context = dialling_context(ca)

    async def connect(self, number: int) -> NatsClient:
        client = NatsClient(self._ports, self._context, self.received)
        self.gaps[number] = client.gaps
        return client

    async def subscribe(self, client: NatsClient, pattern: str) -> None:
        await client.subscribe(pattern, self._replicas)


def _subscribers(system: str, **settings: Any) -> Subscribers:
    return NatsSubscribers(**settings) if system == "nats" else SdkSubscribers(**settings)


if __name__ == "__main__":
    serve(_subscribers)
