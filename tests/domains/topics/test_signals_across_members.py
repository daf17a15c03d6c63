"""Signals and requests between the clients of three members."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.domains.topics.signals import exchange, listeners
from coordinator.domains.topics.signals.exchange import exchange_of
from coordinator_sdk.errors import NotServed, OutcomeUnknown, Unavailable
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
from tests.domains.small_node import TestedConnection
from tests.support.cluster import NAMES, Together, together
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]

NS = "default"
Clients = dict[str, TestedConnection]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Together]:
    """Three members that know each other."""
    async with together(tmp_path_factory.mktemp("signals"), apis()) as made:
        await all_linked(made)
        yield made


async def all_linked(cluster: Together) -> None:
    nodes = [member.node for member in cluster.members.values()]
    await until(lambda: all(len(exchange_of(node).present()) == 2 for node in nodes))


@pytest_asyncio.fixture(loop_scope="module")
async def clients(cluster: Together) -> AsyncIterator[Clients]:
    """A client of each member."""
    connected = {
        name: TestedConnection(member.node, member.serving.dispatcher.table)
        for name, member in cluster.members.items()
    }
    yield connected
    for client in connected.values():
        client.end()


def heard(client: TestedConnection, id: int) -> list[bytes]:
    items: list[Any] = client.items(id, SignalItem)
    return [signal.payload for item in items for signal in item.signals]


def questions(client: TestedConnection, id: int) -> list[TopicQuestion]:
    items: list[TopicQuestion] = client.items(id, TopicQuestion)
    return items


async def ask(client: TestedConnection, topic: str) -> Any:
    """Give the answer to a request, or what it failed with."""
    id = client.send_request(TopicRequest(NS, topic, timeout_ms=3_600_000))
    await until(lambda: id in client.answers or id in client.failures)
    return client.failures.get(id) or client.answers[id][1]


async def test_signals_reach_the_listeners_of_every_member(
    clients: Clients, cluster: Together, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Signals of one sender arrive in order, even if sent in several parts; none is stored."""
    monkeypatch.setattr(exchange, "PART_BYTES", 100)
    monkeypatch.setattr(listeners, "BATCH_SIGNALS_MAX", 7)
    revision = cluster.members["a"].node.revision
    ids = {name: client.send_request(TopicListen(NS, "at.*")) for name, client in clients.items()}
    sent = {name: [f"{name}{number}".encode() for number in range(50)] for name in NAMES}
    for number in range(50):
        for name, client in clients.items():
            client.ask(SignalSend(NS, f"at.{name}", sent[name][number]))
    await until(lambda: all(len(heard(clients[name], ids[name])) == 150 for name in NAMES))
    for name, client in clients.items():
        payloads = heard(client, ids[name])
        for sender in NAMES:
            assert [each for each in payloads if each[:1] == sender.encode()] == sent[sender]
    assert cluster.members["a"].node.revision == revision


async def test_requests_are_answered_at_any_member(clients: Clients) -> None:
    """The only server is found wherever it is; without one, all members are asked, and say so."""

    async def ask_one(server: TestedConnection, stream: int, client: TestedConnection) -> None:
        before = len(questions(server, stream))
        id = client.send_request(TopicRequest(NS, "where"))
        await until(lambda: len(questions(server, stream)) > before)
        name = questions(server, stream)[-1].question
        clients["b"].ask(TopicReply(NS, "where", name, b"here"))
        await until(lambda: id in client.answers)
        assert client.answers[id][1] == TopicAnswer(b"here")

    for server in clients.values():
        stream = server.send_request(TopicServe(NS, "where"))
        for client in clients.values():
            await ask_one(server, stream, client)
        server.cancel_stream(stream)
        for client in clients.values():
            assert isinstance(await ask(client, "where"), NotServed)


async def test_members_share_the_requests_of_one_client(clients: Clients) -> None:
    """Servers at other members get their share when the local ones are busy."""
    streams = {
        name: client.send_request(TopicServe(NS, "work")) for name, client in clients.items()
    }
    for _ in range(9):
        clients["a"].send_request(TopicRequest(NS, "work"))
    counts: Counter[str] = Counter()

    def all_are_there() -> bool:
        for name, client in clients.items():
            counts[name] = len(questions(client, streams[name]))
        return counts.total() == 9

    await until(all_are_there)
    assert counts == dict.fromkeys(NAMES, 3)


async def test_signals_and_requests_survive_a_lost_member(
    clients: Clients, cluster: Together
) -> None:
    """They continue without that member; a request in flight to it fails with an unknown
    outcome. Neither side claims that a topic served at the other has no server."""
    lost = cluster.follower()
    here, there = (clients[name] for name in NAMES if name != lost)
    stream = clients[lost].send_request(TopicServe(NS, "only"))
    listening = there.send_request(TopicListen(NS, "a"))
    asked = here.send_request(TopicRequest(NS, "only", timeout_ms=3_600_000))
    await until(lambda: bool(questions(clients[lost], stream)))
    cluster.cut_off(lost)
    try:
        here.ask(SignalSend(NS, "a", b"goes on"))
        await until(lambda: heard(there, listening) == [b"goes on"])
        alone = clients[lost].send_request(TopicListen(NS, "b"))
        await until(lambda: cluster.members[lost].node.cluster.leader_watch.is_leaderless)
        clients[lost].ask(SignalSend(NS, "b", b"without a leader"))
        await until(lambda: heard(clients[lost], alone) == [b"without a leader"])
        await until(lambda: not exchange_of(cluster.members[lost].node)._present)
        await until(lambda: asked in here.failures)
        assert type(here.failures[asked]) is OutcomeUnknown
        assert type(await ask(here, "only")) is Unavailable
        there.send_request(TopicServe(NS, "elsewhere"))
        assert type(await ask(clients[lost], "elsewhere")) is Unavailable
        async with httpx.AsyncClient(base_url=cluster.url(lost)) as http:
            refused = await http.post("/v1/topics/elsewhere/requests", json={})
        assert (refused.status_code, refused.json()["error"]["code"]) == (503, "unavailable")
    finally:
        cluster.switchboard.heal_all()
    await all_linked(cluster)
    asked = here.send_request(TopicRequest(NS, "only"))
    await until(lambda: len(questions(clients[lost], stream)) == 2)


async def test_a_request_that_a_full_link_drops_is_not_called_unserved(
    clients: Clients, cluster: Together, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The member behind that link has not been asked."""
    clients["b"].send_request(TopicServe(NS, "behind"))
    links = cluster.members["a"].node.cluster.relay._network
    monkeypatch.setattr(links, "waiting_bytes", lambda member: 1 << 30)
    assert type(await ask(clients["a"], "behind")) is Unavailable
