"""Promises about signals and requests."""

from __future__ import annotations

import asyncio
import random
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.domains.topics.signals.exchange import Exchange, exchange_of
from coordinator.node.peers.relay import Relay
from coordinator.wire.peer import decode_frame
from coordinator_sdk import Client
from coordinator_sdk.errors import CoordinatorError, NotApplied
from coordinator_sdk.protocol.signals import (
    SignalItem,
    SignalSend,
    TopicAnswer,
    TopicListen,
    TopicQuestion,
    TopicReply,
    TopicRequest,
    TopicServe,
)
from tests.domains.small_node import Small, TestedConnection, turns
from tests.support.cluster import NAMES, together

NS = "default"
MEMBERS = (1, 2, 3)


class Links:
    """Links between members; what was sent and has not arrived is lost when one breaks."""

    def __init__(self) -> None:
        self.lives = {(a, b): 1 for a in MEMBERS for b in MEMBERS if a != b}
        """How often each link was made; negative while it is broken."""
        self.relays: dict[int, Relay] = {}

    def change(self, source: int, target: int) -> None:
        """Break a link, or make it again."""
        life = self.lives[source, target]
        self.lives[source, target] = -life if life > 0 else 1 - life
        relay = self.relays[source]
        notify = relay.lost if life > 0 else relay.linked
        asyncio.get_running_loop().call_soon(notify, target)

    def arrive(self, source: int, target: int, life: int, frame: bytes) -> None:
        if self.lives[source, target] == life:
            for relayed in decode_frame(frame).relayed:
                self.relays[target].take(source, relayed)


class OwnLinks:
    """The links of one member."""

    def __init__(self, links: Links, own: int) -> None:
        self._links = links
        self._own = own

    def is_stopped(self, member: int) -> bool:
        return False

    def is_linked(self, member: int) -> bool:
        return self._links.lives[self._own, member] > 0

    def waiting_bytes(self, member: int) -> int:
        return 0

    def send(self, member: int, frame: bytes) -> bool:
        life = self._links.lives[self._own, member]
        if life > 0:
            loop, arrive = asyncio.get_running_loop(), self._links.arrive
            loop.call_soon(arrive, self._own, member, life, frame)
        return life > 0

    def reached(self) -> list[int]:
        return [member for member in MEMBERS if member != self._own and self.is_linked(member)]


class Cluster:
    """Three members, and the programs that use them."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.links = Links()
        self.members = [Small() for _ in MEMBERS]
        for own, small in zip(MEMBERS, self.members, strict=True):
            node, links = small.node, OwnLinks(self.links, own)
            node.member_id = own
            node.cluster.relay = self.links.relays[own] = Relay(links)
            node.cluster.reachable_members = links.reached
        self.exchanges: list[Exchange] = [
            exchange_of(small.node)  # type: ignore[arg-type]
            for small in self.members
        ]

    def connect(self) -> TestedConnection:
        """Connect a program to some member."""
        return self.rng.choice(self.members).connect()


class Server:
    """A serving program, which has started on some questions and not read the others."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.name = name
        self.connection = cluster.connect()
        self.stream = self.connection.send_request(TopicServe(NS, "work", credit=5))
        self.looked_at = 0
        self.begun: list[TopicQuestion] = []

    def unread(self) -> list[TopicQuestion]:
        items: list[Any] = self.connection.items(self.stream, TopicQuestion)
        return items[self.looked_at :]


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.guarantee("at-most-once-requests")
async def test_a_request_is_handled_at_most_once(seed: int):
    """While servers join, leave and die, and links between members break, "answered" and "not
    handled" are always true, and no request is handled twice."""
    cluster = Cluster(seed)
    rng = cluster.rng
    await turns()
    asked: dict[bytes, tuple[TestedConnection, int]] = {}
    handled: defaultdict[bytes, list[str]] = defaultdict(list)
    servers: list[Server] = []
    for step in range(400):
        action = rng.random()
        server = rng.choice(servers) if servers else None
        if action < 0.25:
            caller, payload = cluster.connect(), b"%d" % step
            request = TopicRequest(NS, "work", payload, timeout_ms=3_600_000)
            asked[payload] = caller, caller.send_request(request)
        elif action < 0.3:
            servers.append(Server(cluster, f"server {step}"))
        elif action < 0.34:
            cluster.links.change(*rng.choice(list(cluster.links.lives)))
        elif server is not None and action < 0.66 and server.unread():
            question = server.unread()[0]
            server.looked_at += 1
            server.begun.append(question)
            server.connection.give_credit(server.stream, 1)
            handled[question.payload].append(server.name)
        elif server is not None and action < 0.95 and server.begun:
            question = server.begun.pop(rng.randrange(len(server.begun)))
            answer = TopicReply(NS, "work", question.question, server.name.encode())
            cluster.connect().ask(answer)
        elif server is not None and action >= 0.98:
            if rng.random() < 0.5:
                for question in server.unread():
                    server.connection.ask(TopicReply(NS, "work", question.question, is_unused=True))
            server.connection.end()
            servers.remove(server)
        await turns(rng.randrange(3))
    for server in servers:
        server.connection.end()
    await turns()
    outcomes: Counter[str] = Counter()
    for exchange in cluster.exchanges:
        for number in list(exchange.requests._open):  # What became of them was lost on its way.
            exchange.requests._time_out(number)
    for payload, (caller, id) in asked.items():
        assert [place[1] for place in caller.order] == [id], "each has one outcome"
        failure = caller.failures.get(id)
        outcomes[type(failure).__name__] += 1
        assert len(handled[payload]) <= 1
        if failure is None:
            (name,) = handled[payload]
            assert caller.answers[id][1] == TopicAnswer(name.encode())
        elif isinstance(failure, NotApplied):
            assert handled[payload] == []
    assert outcomes["NoneType"] > 10, outcomes


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.guarantee("at-most-once-requests")
async def test_signals_arrive_in_order_and_never_twice(seed: int):
    """While links break and readers are slow, a listener gets each sender's signals in order, at
    worst with gaps; a slow listener knows how many it has dropped."""
    cluster = Cluster(seed)
    rng = cluster.rng
    await turns()
    senders = [cluster.connect() for _ in range(3)]
    listeners = [
        (each, each.send_request(TopicListen(NS, ">", credit=20)))
        for each in (cluster.connect() for _ in range(4))
    ]
    for step in range(400):
        action = rng.random()
        if action < 0.8:
            sender = rng.randrange(3)
            senders[sender].ask(SignalSend(NS, f"from.{sender}", b"%d" % step))
        elif action < 0.85:
            cluster.links.change(*rng.choice(list(cluster.links.lives)))
        else:
            listener, id = rng.choice(listeners)
            listener.give_credit(id, rng.randrange(1, 20))
        await turns(rng.randrange(3))
    for listener, id in listeners:
        listener.give_credit(id, 1)
        items: list[Any] = listener.items(id, SignalItem)
        heard = [signal for item in items for signal in getattr(item, "signals", ())]
        assert len(heard) > 20
        for sender in range(3):
            numbers = [int(each.payload) for each in heard if each.topic == f"from.{sender}"]
            assert numbers == sorted(set(numbers))
    exchanges = cluster.exchanges
    reported_lost = sum(
        getattr(item, "count", 0)
        for listener, id in listeners
        for item in listener.items(id, SignalItem)
    )
    assert (
        reported_lost == sum(each.lost for one in exchanges for each in one._listeners.values()) > 0
    )


@pytest.mark.medium
@pytest.mark.guarantee("at-most-once-requests")
@pytest.mark.production
async def test_requests_and_signals_cross_members_at_most_once(tmp_path: Path):
    """Between clients of different members whose link breaks, no request is handled twice, every
    outcome is true, and signals keep their order."""
    handled: Counter[bytes] = Counter()
    answered, refused, heard = list[bytes](), list[bytes](), list[int]()
    async with together(tmp_path, apis()) as cluster, asyncio.timeout(50):
        near, far = (name for name in NAMES if name != cluster.leader())
        async with (
            Client(cluster.url(near)) as caller,
            Client(cluster.url(far)) as server,
            server.topics.serve("work") as questions,
            server.topics.listen("news") as listener,
        ):

            async def serve() -> None:
                async for question in questions:
                    handled[question.payload] += 1
                    if int(question.payload) % 10 == 9:
                        cluster.switchboard.break_link(far, near)
                    with suppress(CoordinatorError):
                        await question.reply(question.payload)

            async def listen() -> None:
                async for signal in listener:
                    heard.append(int(signal.payload))

            tasks = [asyncio.create_task(serve()), asyncio.create_task(listen())]
            number = 0
            while min(len(answered), len(heard)) < 30:
                number += 1
                payload = b"%d" % number
                await caller.topics.signal("news", payload)
                try:
                    answer = await caller.topics.request("work", payload, timeout=0.2)
                except NotApplied:
                    refused.append(payload)
                except (CoordinatorError, TimeoutError):
                    continue  # It may have been handled.
                else:
                    assert answer.payload == payload
                    answered.append(payload)
            for task in tasks:
                task.cancel()
    assert set(handled.values()) == {1}
    assert handled.keys() >= set(answered)
    assert handled.keys().isdisjoint(refused)
    assert heard == sorted(set(heard))
