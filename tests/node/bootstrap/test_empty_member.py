"""Any contact with a member of an existing cluster keeps an empty member from creating one."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.config import Config
from coordinator.net.peers.connection import PeerConnections
from coordinator.net.peers.dialling import Dialler
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello, Purpose
from coordinator.net.peers.limits import TransportLimits
from coordinator.net.peers.network import StreamNetwork
from coordinator.node.bootstrap.bootstrap import Origin, parse_initial_cluster
from coordinator.node.bootstrap.first_start import create_or_join
from coordinator.node.environment import SystemEnvironment
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    decode_description,
    encode_description,
)
from coordinator_sdk.testing import free_port
from tests.node.bootstrap.booting import URLS, Scripted, config

CLUSTER, SURVIVOR = 5, 77
EMPTY = PeerDescription(FORMAT, 0, 0, [])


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
        environment = SystemEnvironment()
        network = environment.open_network(settings)
        network.inquire = self._inquire
        environment.open_network = lambda config: network
        self.task: asyncio.Task[Origin] = asyncio.create_task(
            create_or_join(settings, self.cluster, environment)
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
    assert await waiting.description() == PeerDescription(FORMAT, 0, 0, [], True)
    await waiting.dial(hello)
    assert await waiting.description() == PeerDescription(FORMAT, CLUSTER, 0, [], True)


@pytest.mark.slow
async def test_a_contact_does_not_expire(
    waiting: Waiting, caplog: pytest.LogCaptureFixture
) -> None:
    """A member that dialled once and fell silent still prevents a new cluster."""
    await waiting.dial(PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1))
    while f"{SURVIVOR:016x}" not in caplog.text:  # It logs after the time for calls.
        await waiting.next_round()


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
async def test_a_cluster_without_the_survivor_gets_no_vote(
    waiting: Waiting, caplog: pytest.LogCaptureFixture
) -> None:
    """An initial member does not join a cluster that was created just before a survivor called."""
    await waiting.dial(PeerHello(PEER_FORMAT, CLUSTER, SURVIVOR, 1, 1))
    members = [
        DescribedMember(1, "a", [waiting.url], False, False),
        DescribedMember(2, "b", [URLS["b"]], False, False),
    ]
    waiting.answer = PeerDescription(FORMAT, CLUSTER + 1, 2, members)
    while f"{CLUSTER + 1:016x}" not in caplog.text:  # It logs after the time for calls.
        await waiting.next_round()


async def keeps_asking(
    settings: Config, answers: dict[str, PeerDescription], redial_s: float = 0.0
) -> bool:
    """Return whether a member is undecided after several rounds with these answers by URL."""
    inquiries = itertools.count()
    is_undecided = asyncio.get_running_loop().create_future()

    async def inquire(url: str) -> bytes:
        if next(inquiries) == 10:
            is_undecided.set_result(True)
        return encode_description(answers[url])

    environment = Scripted(inquire)
    environment.open_network(settings).redial_s = redial_s
    cluster = parse_initial_cluster(settings)
    task = asyncio.create_task(create_or_join(settings, cluster, environment))
    await asyncio.wait((task, is_undecided), return_when=asyncio.FIRST_COMPLETED)
    task.cancel()
    await asyncio.wait((task,))
    return is_undecided.done()


@pytest.mark.parametrize(("name", "waits"), [("a", False), ("b", True)])
async def test_one_member_creates_although_a_network_is_down(
    tmp_path: Path, name: str, waits: bool
) -> None:
    """Each member has two peer URLs, and nobody answers at the lower ones."""
    urls = {"a": ("http://127.0.0.1:101", URLS["a"]), "b": ("http://127.0.0.1:102", URLS["b"])}
    settings = config(
        tmp_path,
        name,
        initial_cluster=",".join(f"{each}={url}" for each in urls for url in urls[each]),
        initial_advertise_peer_urls=urls[name],
    )
    willing = PeerDescription(FORMAT, 0, 0, [], True)
    assert await keeps_asking(settings, dict.fromkeys(URLS.values(), willing)) == waits


@pytest.mark.parametrize("has_served", [False, True])
async def test_a_member_listens_before_it_helps_a_cluster_to_begin(
    tmp_path: Path, has_served: bool
) -> None:
    """The other member may have been restored while an unlisted one still has all the data."""
    settings = config(tmp_path, initial_cluster=f"a={URLS['a']},b={URLS['b']}")
    members = [
        DescribedMember(1, "a", [URLS["a"]], False, False),
        DescribedMember(2, "b", [URLS["b"]], False, has_served),
    ]
    answers = {URLS["b"]: PeerDescription(FORMAT, CLUSTER, 2, members)}
    assert await keeps_asking(settings, answers, math.inf) != has_served
