"""Promises about leases, sessions and services."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.services.model import discover
from coordinator.replica.expiry.deadlines import CHECK_MS, DEFERRED_TICKS_MAX
from coordinator_sdk.errors import NotHeld
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.services import (
    MAINTENANCE,
    ServiceDeregister,
    ServiceDiscover,
    ServiceRegister,
    ServiceSetStatus,
)
from coordinator_sdk.protocol.sessions import SessionClose
from tests.promises.figures import EXPIRY_LATE_SECONDS
from tests.promises.members import AnyMembers
from tests.support.stepped import SteppedMember
from tests.support.virtual import VirtualCluster, play

TTL_SECONDS = 3.0
CLOCKS = 0.01
"""How much quicker the clocks of the simulated machines may be than time, at most."""
SERVICE = ("default", "web", "one")


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.guarantee("no-early-expiry")
def test_nothing_expires_early(seed: int):
    """A lease that is renewed at any member now and then, while leaders lose power, pause or are
    cut off, lives at least for its TTL from the last acknowledged renewal."""

    async def scene(members: VirtualCluster) -> None:
        rng, loop = random.Random(seed), members.cluster.loop
        await members.leader().execute(LeaseGrant(int(TTL_SECONDS * 1000), 5))
        sure_until = loop.now + TTL_SECONDS * (1 - CLOCKS)
        end = loop.now + 60
        harm_at, is_alive, renewals = loop.now + 2, True, 0
        while is_alive:
            serving = [host for host in members.hosts if host.is_serving]
            if serving and rng.random() < 0.1 and loop.now < end:
                sent_at = loop.now
                node = rng.choice(serving).node
                assert node is not None

                def renewed(answer: object, sent_at: float = sent_at) -> None:
                    nonlocal sure_until, renewals
                    if answer == [int(TTL_SECONDS * 1000)]:
                        renewals += 1
                        sure_until = max(sure_until, sent_at + TTL_SECONDS * (1 - CLOCKS))

                node.keepalive([5], renewed)
            leading = members.cluster.leader
            if loop.now > harm_at and leading is not None and loop.now < end:
                harm_at = loop.now + rng.uniform(2, 6)
                harm = rng.choice(("pause", "cut", "crash"))
                members.cluster.switchboard.heal_all()
                if harm == "pause":
                    leading.pause(rng.uniform(0.3, 5))
                elif harm == "cut":
                    for host in members.hosts:
                        if host is not leading:
                            members.cluster.switchboard.cut(leading.name, host.name)
                            members.cluster.switchboard.cut(host.name, leading.name)
                else:
                    leading.crash()
                    leading.boot()
            await members.until(lambda: members.cluster.leader is not None)
            newest = max(
                (host.node for host in members.hosts if host.node is not None),
                key=lambda node: node.machine.index,
            )
            is_alive = newest.machine.keyspace.leases.get(5) is not None
            assert is_alive or loop.now >= sure_until
            await asyncio.sleep(0.05)
        assert renewals > 30

    play(scene)


@pytest.mark.medium
@pytest.mark.parametrize("heartbeat_ms", [10, 10_000])
@pytest.mark.guarantee("eventual-expiry")
def test_an_unrenewed_lease_expires_in_time(size: int, heartbeat_ms: int):
    """Leases of any length end within a second of their TTL, however rare heartbeats are."""

    async def scene(members: VirtualCluster) -> None:
        rng, loop = random.Random(heartbeat_ms), members.cluster.loop
        for host in members.hosts:
            host.kill()
            host.config = replace(
                host.config, heartbeat_interval=heartbeat_ms, election_timeout=5 * heartbeat_ms
            )
        await members.start()
        reader = (members.followers() or [members.leader()])[0]
        ends: dict[int, float] = {}
        for lease in range(1, 40):
            ttl_ms = rng.randrange(500, 20_000)
            ends[lease] = loop.now + ttl_ms / 1000
            await members.leader().execute(LeaseGrant(ttl_ms, lease))
        while ends:
            await asyncio.sleep(0.05)
            known = reader.machine.keyspace.leases
            for lease in [lease for lease in ends if known.get(lease) is None]:
                assert ends.pop(lease) - 20 * CLOCKS <= loop.now
            assert all(loop.now <= end + EXPIRY_LATE_SECONDS for end in ends.values())

    play(scene, size)


@pytest.mark.parametrize("pause_ms", [5000, 60_000])
@pytest.mark.guarantee("eventual-expiry")
def test_leases_expire_despite_repeated_leader_pauses(pause_ms: int):
    """A little of every pause counts against a lease, so that none lives forever."""
    member, pauses = SteppedMember(), 0
    member.grant(5, 2000)
    while member.machine.keyspace.leases.get(5) is not None:
        pauses += 1
        assert pauses <= 2000 // CHECK_MS + DEFERRED_TICKS_MAX + 1
        member.now_ms += pause_ms
        member.wall_ms += pause_ms
        member.replica.set_time(member.now_ms, member.wall_ms)
        member.replica.tick()
        member.settle()


@pytest.mark.guarantee("instance-ownership")
def test_a_process_that_was_replaced_changes_nothing(member: AnyMembers):
    """An earlier process's updates to an instance are rejected; an operator's maintenance outlasts
    new processes, new sessions and the absence of the instance."""
    member.upgrade()
    for session in (5, 6, 7):
        member.open_session(session, 600_000)

    def register(session: int) -> None:
        namespace, service, instance = SERVICE
        member.execute(ServiceRegister(namespace, service, session, instance))

    register(5)
    register(6)
    for body in (
        ServiceDeregister(*SERVICE, session=5),
        ServiceSetStatus(*SERVICE, "critical", session=5),
        ServiceRegister(SERVICE[0], SERVICE[1], 5, SERVICE[2], renews=5),
    ):
        assert isinstance(member.refusal(body), NotHeld)
    member.execute(SessionClose(5))
    member.execute(ServiceSetStatus(*SERVICE, MAINTENANCE, "disk"))
    member.execute(SessionClose(6))
    register(7)
    member.execute(ServiceSetStatus(*SERVICE, "passing", session=7))
    [[instance]] = discover(
        NowView(member.machine.keyspace), ServiceDiscover("default", "web", statuses=["*"])
    )
    assert (instance.status, instance.status_reason) == (MAINTENANCE, "disk")
