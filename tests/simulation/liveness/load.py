"""Clients at the healthy majority, which never pause, and time every request."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from functools import partial
from typing import Any

from coordinator.node.node import Node
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.simulation.cluster import Host
from tests.simulation.liveness.clusters import LivenessCluster

TTL_SECONDS = 10
WRITES_PER_SECOND = 20
READ_SECONDS = 0.2
RETRY_SECONDS = 0.1

Send = Callable[[Callable[[Any], None]], None]


class Load:
    """Sends requests at fixed rates, without waiting for the answers to earlier ones.

    Attributes:
        failover_ends: Until then, the majority may have no leader.
        open: The kind and start time of each unfinished request, oldest first.
    """

    def __init__(self, cluster: LivenessCluster) -> None:
        self._cluster = cluster
        self._loop = cluster.loop
        self._numbers = itertools.count()
        self.failover_ends = 0.0
        self.open: dict[int, tuple[str, float]] = {}

    def start(self, hosts: list[Host]) -> None:
        """Start one client on each of these machines."""
        for client, host in enumerate(hosts, 1):
            assert host.life is not None
            assert host.node is not None
            host.life.start(self._run_client(host.node, client, len(hosts) / WRITES_PER_SECOND))

    def check(self) -> None:
        """Report the oldest request if it has exceeded its bound."""
        for kind, began in itertools.islice(self.open.values(), 1):
            deadline = max(began, self.failover_ends) + self._cluster.scenario.request_bound
            if self._loop.now > deadline:
                waited = self._loop.now - began
                self._cluster.complain(f"one of the {kind} is unfinished after {waited:.2f} s")

    async def _run_client(self, node: Node, client: int, write_seconds: float) -> None:
        await node.execute(ClientRegister(client))
        await node.execute(SessionOpen(TTL_SECONDS * 1000, client, "simulation"))
        sequences = itertools.count(1)

        def write() -> Send:
            sequence = next(sequences)
            put = Put(b"%d/%d" % (client, sequence % 50), bytes(100))
            floor = max(0, sequence - 200)
            return lambda done: node.propose(
                put, done=done, client=client, sequence=sequence, floor=floor
            )

        self._repeat("writes", write_seconds, write)
        self._repeat("reads", READ_SECONDS, lambda: node.read)
        self._repeat("renewals", TTL_SECONDS / 3, lambda: partial(node.renewals.renew, [client]))

    def _repeat(self, kind: str, seconds: float, make: Callable[[], Send]) -> None:
        self._loop.call_later(seconds, self._repeat, kind, seconds, make)
        number = next(self._numbers)
        self.open[number] = (kind, self._loop.now)
        self._attempt(number, make())

    def _attempt(self, number: int, send: Send) -> None:
        send(partial(self._on_answer, number, send))

    def _on_answer(self, number: int, send: Send, answer: Any) -> None:
        if isinstance(answer, CoordinatorError) or (isinstance(answer, Outcome) and answer.error):
            self._loop.call_later(RETRY_SECONDS, self._attempt, number, send)
            return
        self.check()
        kind, _ = self.open.pop(number)
        self._cluster.counts[kind] += 1
        if kind == "renewals" and answer == [0]:
            self._cluster.complain("a session has expired although it was renewed")
