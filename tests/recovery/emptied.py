"""Empties members of a simulated cluster, and repairs it by what their messages say.

The members run the real procedures, on simulated disks and networks in virtual time.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import patch

from msgspec import structs

from coordinator.node.node import Node
from coordinator.node.snapshots import restore
from coordinator.raft import is_majority
from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove
from coordinator_sdk.protocol.kv import Put
from tests.node.running import value
from tests.simulation.clock import VirtualLoop, current_life, end_loop
from tests.simulation.cluster import Cluster, Host
from tests.simulation.disk import DelayedStore
from tests.support import waiting

SETTLE_SECONDS = 3.0
"""In this time, a member serves or says why it waits."""
ROUNDS_MAX = 8
until = partial(waiting.until, interval=0.05, deadline=60)


class Case(NamedTuple):
    """One row of the table.

    Attributes:
        initial: How many members the cluster is created with.
        size: How many it grows to.
        emptied: The positions of the members that lose their data.
        flag: The ``--initial-cluster-state`` with which they return.
        early: How many of the other members run by then; the rest return afterwards.
    """

    initial: int
    size: int
    emptied: tuple[int, ...]
    flag: str
    early: int


class Machines(Cluster):
    """Machines that keep their flags, have chosen peer URLs, and record each member's message."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.messages: dict[Host, str] = {}
        for host in self.hosts:
            self.prepare(host)

    def prepare(self, host: Host) -> None:
        """Give a machine a correct clock, and the flags of a production member."""
        host.wall_offset_ms = 0
        host.config = replace(host.config, origins={"listen_peer_urls": "flag"})
        host._note_failure = lambda failure: self.messages.update({host: str(failure)})

    def start(self, host: Host, **flags: Any) -> None:
        """Start a member, with some flags changed for good."""
        host.exit()
        self.messages.pop(host, None)
        host.config = replace(host.config, **flags)
        listed = host.config.initial_cluster or f"{host.name}={url_of(host)}"
        with patch.object(self, "initial_cluster", lambda: listed):
            host.boot()

    def record(self, record: logging.LogRecord) -> bool:
        """Keep a member's reason for waiting."""
        if record.getMessage().startswith("waiting to create or join"):
            (host,) = (each for each in self.hosts if each.life is current_life())
            self.messages[host] = record.getMessage()
        return False


def url_of(host: Host) -> str:
    return host.config.listen_peer_urls[0]


def cluster_of(host: Host) -> int:
    return host.disk.identity.cluster_id if host.disk.identity else 0


def empty(host: Host) -> None:
    host.exit()
    host.wipe()


@contextmanager
def forcing_on(host: Host) -> Iterator[None]:
    """Let the real ``--force-new-cluster`` work on a simulated disk."""
    disk = host.disk

    def change_cluster(cluster_id: int) -> Any:
        disk.identity = structs.replace(disk.identity, cluster_id=cluster_id)
        return disk.identity

    async def open_log(directory: object) -> Any:
        return disk.open_log()

    async def open_state(path: str) -> DelayedStore:
        return DelayedStore(disk)

    directory = SimpleNamespace(
        identity=disk.identity, state_path="", change_cluster=change_cluster, close=lambda: None
    )
    with patch.multiple(
        restore,
        DataDirectory=SimpleNamespace(open=lambda path: directory),
        StateStore=SimpleNamespace(open=open_state),
        _open_log=open_log,
        write_file=lambda *arguments: None,
        finish_install=lambda path, index: disk.database.finish_install(index),
    ):
        yield


class Run:
    """Plays one case.

    Attributes:
        wanted: The cluster with the acknowledged write; 0 if no member has that any more.
        excused: The clusters that were created while no member that knew better was running.
    """

    def __init__(self, case: Case, machines: Machines) -> None:
        self.case = case
        self.machines = machines
        self.hosts = machines.hosts
        self.wanted = 0
        self.excused: set[int] = set()

    async def play(self) -> None:
        """Grow the cluster, empty members, bring all back, and repair it."""
        case, machines = self.case, self.machines
        await self.grow()
        first_cluster = cluster_of(self.hosts[0])
        token = await self.write(b"kept")
        await until(lambda: all(value(each.node, b"kept") for each in self.hosts))
        emptied = [self.hosts[position] for position in case.emptied]
        # The members that were added last return first, because no list of the others has them.
        survivors = [each for each in reversed(self.hosts) if each not in emptied]
        self.wanted = first_cluster if survivors else 0
        for host in (*emptied, *survivors[case.early :]):
            host.exit()
        for host in emptied:
            empty(host)
            machines.start(host, initial_cluster_state=case.flag)
        if not survivors[: case.early]:
            await asyncio.sleep(SETTLE_SECONDS)
            lists_survivor = any(each in survivors for each in self.hosts[: case.initial])
            self.excused = set() if lists_survivor else {*map(cluster_of, emptied)}
        assert first_cluster not in self.excused, "a new cluster has the id of the former one"
        checking = asyncio.ensure_future(self.check_continually())
        if survivors[case.early :]:
            await asyncio.sleep(SETTLE_SECONDS if case.early else 0)
            for host in survivors[case.early :]:
                machines.start(host)
        await self.repair()
        if checking.done():
            checking.result()
        checking.cancel()
        assert await self.write(b"later") > token, "a fencing token was repeated"

    async def grow(self) -> None:
        for host in self.hosts:
            self.machines.start(host)
        await until(lambda: all(each.is_serving for each in self.hosts))
        while len(self.hosts) < self.case.size:
            host = self.machines.add_host()
            self.machines.prepare(host)
            await self.add(host, self.leader())
            self.start_with_printed_flags(host)
            await until(self.is_whole)

    # ------------------------------------------------------------ the checker

    async def check_continually(self) -> None:
        while True:
            for host in self.hosts:
                if host.is_serving and self.wanted and cluster_of(host) not in self.excused:
                    assert cluster_of(host) == self.wanted, f"{host.name} is a second cluster"
                    assert value(host.node, b"kept"), f"{host.name} lacks an acknowledged write"
            await asyncio.sleep(0.05)

    def is_whole(self) -> bool:
        """Return whether all machines serve as the voters of one cluster."""
        return len({*map(cluster_of, self.hosts)}) == 1 and all(
            each.is_serving and len(each.node.machine.conf_state.voters) == len(self.hosts)
            for each in self.hosts
        )

    # ------------------------------------------------------------ the operator

    async def repair(self) -> None:
        """Run only commands that a message names, until the cluster is whole."""
        for _ in range(ROUNDS_MAX):
            end = self.machines.loop.now + SETTLE_SECONDS
            await until(lambda: self.is_whole() or self.machines.loop.now > end)  # noqa: B023
            serving = {cluster_of(each) for each in self.hosts if each.is_serving}
            assert len(serving) <= 1, "two clusters keep serving"
            if self.is_whole():
                return
            await self.follow_messages()
        raise AssertionError(f"no message leads out: {self.told('')}")

    def told(self, command: str) -> dict[Host, str]:
        """Return the members that wait or have exited with a message that names a command."""
        return {
            host: text
            for host, text in self.machines.messages.items()
            if command in text and (host.has_ended or not host.disk.identity)
        }

    async def follow_messages(self) -> None:
        machines = self.machines
        if not self.wanted:  # Nothing can be saved, so the first cluster that serves will do.
            for host in self.told("--initial-cluster-state new"):
                if host in self.hosts[: self.case.initial]:
                    machines.start(host, initial_cluster_state="new")
        elif second := [each for each in self.hosts if cluster_of(each) not in (0, self.wanted)]:
            # The operator chooses the former cluster over one that could not know of it.
            for host in second:
                empty(host)
            for host in second:
                machines.start(host)
            return
        have_data = [each for each in self.hosts if self.wanted and cluster_of(each) == self.wanted]
        if have_data and not is_majority(*self.voters_among(have_data)):
            if self.told("--force-new-cluster"):
                await self.force_new_cluster(have_data)
        elif machines.leader and (told := self.told("member add")):
            await self.replace(told)

    def voters_among(self, hosts: Sequence[Host]) -> tuple[set[int], Sequence[int]]:
        node = next(
            each for each in reversed(self.machines.nodes) if each.config is hosts[0].config
        )
        return {each.disk.identity.member_id for each in hosts}, node.machine.conf_state.voters

    async def force_new_cluster(self, survivors: Sequence[Host]) -> None:
        """Follow the manual: stop and empty the other survivors, and restart one with the flag."""
        chosen, *others = survivors
        for host in others:
            empty(host)
        with forcing_on(chosen):
            self.machines.start(chosen, force_new_cluster=True)
            await until(lambda: cluster_of(chosen) != self.wanted, interval=0.01)
            self.wanted = cluster_of(chosen)
            await until(lambda: chosen.is_serving)
        for host in others:
            self.machines.start(
                host, initial_cluster=self.listing(), initial_cluster_state="existing"
            )

    async def replace(self, told: dict[Host, str]) -> None:
        """Remove all of these members, and add them again."""
        urls = {url_of(each) for each in told}
        for member in self.leader().members():
            if urls.intersection(member.peer_urls):
                await self.leader().execute(MemberRemove(member.member))
        for host, text in told.items():
            voters = len(self.leader().machine.conf_state.voters)
            await self.add(host, self.leader())
            if "printed flags" in text:
                self.start_with_printed_flags(host)
            await until(lambda: len(self.leader().machine.conf_state.voters) > voters)  # noqa: B023

    async def add(self, host: Host, leader: Node) -> None:
        member = self.machines.rng.getrandbits(62) + 1
        add = MemberAdd([url_of(host)], is_learner=True, promote_when_ready=True, member=member)
        await leader.execute(add)

    def start_with_printed_flags(self, host: Host) -> None:
        self.machines.start(host, initial_cluster=self.listing(), initial_cluster_state="existing")

    def listing(self) -> str:
        return ",".join(f"{each.name}={url_of(each)}" for each in self.hosts)

    def leader(self) -> Node:
        return self.machines.leader.node

    async def write(self, key: bytes) -> int:
        """Write a key, and return its revision, which is what a fencing token is."""
        return (await self.leader().execute(Put(key, b"1"))).revision


@contextmanager
def simulated(size: int, seed: object = 0) -> Iterator[Machines]:
    """Provide machines on a new virtual loop."""
    loop = VirtualLoop()
    asyncio.set_event_loop(loop)
    machines = Machines(loop, random.Random(str(seed)), size)
    logger = logging.getLogger("coordinator.node")
    logger.addFilter(machines.record)
    try:
        yield machines
        assert machines.complaints == []
    finally:
        logger.removeFilter(machines.record)
        end_loop(loop, machines.lives)
        machines.let_go()
