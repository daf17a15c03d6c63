"""Any contact with a member of an existing cluster keeps an empty member from creating one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.net.peers.connection import PeerConnections
from coordinator.net.peers.dialling import Dialler
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello, Purpose
from coordinator.net.peers.limits import TransportLimits
from coordinator.net.peers.network import StreamNetwork
from coordinator.node.environment import SystemEnvironment
from coordinator.node.membership.automatic import QUIET_SECONDS, create_or_join
from coordinator.node.membership.bootstrap import PAUSE_SECONDS, Origin, parse_initial_cluster
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    decode_description,
    encode_description,
)
from coordinator_sdk.testing import free_port
from tests.node.membership.booting import URLS, config

CLUSTER, SURVIVOR = 5, 77
EMPTY = PeerDescription(FORMAT, 0, 0, [])
KNOWS_A_CLUSTER = "a member of an existing cluster has connected"


class Waiting:
    """An empty initial member that listens on a real port; the other one's answers are scripted."""

    def __init__(self, path: Path) -> None:
        self.url = f"http://127.0.0.1:{free_port()}"
        settings = config(
            path,
            initial_cluster=f"a={self.url},b={URLS['b']}",
            initial_cluster_state="auto",
            initial_advertise_peer_urls=(self.url,),
            listen_peer_urls=(self.url,),
        )
        self.cluster = parse_initial_cluster(settings)
        self.answer = EMPTY
        self._asked = asyncio.Event()
        self.task: asyncio.Task[Origin] = asyncio.create_task(
            create_or_join(settings, SystemEnvironment(), self._inquire)
        )

    async def _inquire(self, url: str) -> bytes:
        self._asked.set()
        return encode_description(self.answer)

    async def next_round(self) -> None:
        """Wait until the member asks again, and require that it has not decided."""
        self._asked.clear()
        asked = asyncio.ensure_future(self._asked.wait())
        await asyncio.wait((asked, self.task), return_when=asyncio.FIRST_COMPLETED)
        asked.cancel()
        assert not self.task.done(), self.task.result()

    async def dial(self, hello: PeerHello) -> None:
        """Send the member one hello."""
        dialler = Dialler(TransportLimits(), PeerConnections(), None)
        connection, _ = await dialler.dial(self.url, hello, lambda *_: None)
        connection.abort()

    async def description(self) -> PeerDescription:
        """Ask the member as another empty member would."""
        async with contextlib.AsyncExitStack() as stack:
            network = StreamNetwork([])
            stack.push_async_callback(network.close)
            return decode_description(await network.inquire(self.url))


@pytest.fixture
async def waiting(tmp_path: Path) -> AsyncIterator[Waiting]:
    """Run the member until it listens."""
    member = Waiting(tmp_path)
    await member.next_round()
    yield member
    member.task.cancel()
    await asyncio.wait((member.task,))


@pytest.mark.parametrize(
    "hello",
    [
        PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1, Purpose.LINK, target=99),
        PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1, Purpose.INQUIRY),
        PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1, purpose=99),
        PeerHello(PEER_FORMAT + 1, CLUSTER, SURVIVOR, 1, 1),
    ],
    ids=["other id", "probe", "unknown purpose", "other format"],
)
async def test_every_hello_from_a_cluster_counts(waiting: Waiting, hello: PeerHello) -> None:
    """A hello counts whatever is wrong with it, and the other initial members learn of it."""
    assert await waiting.description() == EMPTY
    await waiting.dial(hello)
    assert await waiting.description() == PeerDescription(FORMAT, CLUSTER, 0, [])


@pytest.mark.slow
async def test_a_contact_does_not_expire(
    waiting: Waiting, caplog: pytest.LogCaptureFixture
) -> None:
    """A member that dialled once and fell silent still prevents a new cluster."""
    await waiting.dial(PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1))
    for _ in range(int(QUIET_SECONDS / PAUSE_SECONDS) + 3):
        await waiting.next_round()
    assert KNOWS_A_CLUSTER in caplog.text


@pytest.mark.medium
@pytest.mark.parametrize(("member", "remembered"), [(SURVIVOR, CLUSTER), (0, 0)])
async def test_only_a_members_own_answer_is_remembered(
    waiting: Waiting, member: int, remembered: int
) -> None:
    """Empty members do not repeat each other's reports, which would then outlive every restart."""
    waiting.answer = PeerDescription(FORMAT, CLUSTER, member, [])
    await waiting.next_round()
    waiting.answer = EMPTY
    await waiting.next_round()
    assert (await waiting.description()).cluster == remembered


@pytest.mark.slow
async def test_a_cluster_without_the_survivor_gets_no_vote(waiting: Waiting) -> None:
    """An initial member joins a new cluster only if that lists every member that made contact."""
    cluster, ids = waiting.cluster.cluster_id, waiting.cluster.member_ids
    await waiting.dial(PeerHello(PEER_FORMAT, cluster, SURVIVOR, 1, 1))
    members = [
        DescribedMember(ids["a"], "a", [waiting.url], False, False),
        DescribedMember(ids["b"], "b", [URLS["b"]], False, False),
    ]
    waiting.answer = PeerDescription(FORMAT, cluster, ids["b"], members)
    for _ in range(2):
        await waiting.next_round()
    survivor = DescribedMember(SURVIVOR, "c", [URLS["c"]], True, True)
    waiting.answer = PeerDescription(FORMAT, cluster, ids["b"], [*members, survivor])
    assert (await waiting.task).member_id == ids["a"]
