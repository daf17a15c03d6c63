"""Promises about writes."""

from __future__ import annotations

import asyncio
from functools import partial
from itertools import permutations
from typing import Any

import pytest

from coordinator.node.clients.connected_clients import ConnectedClients
from coordinator.node.node import Node
from coordinator.state.machine import requests
from coordinator.state.machine.commands import LARGE
from coordinator.state.machine.requests import CLIENT_BYTES_MAX, LARGE_RESULT_BYTES_MAX, Outcome
from coordinator_sdk.errors import LeaseNotFound, NotApplied, error_from_wire
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import Delete, Put, Range, Txn
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.topics import TopicPublish
from tests.node.running import value
from tests.promises.members import AnyMembers
from tests.simulation.cluster import Host
from tests.simulation.doubt import LATE_SECONDS
from tests.support.stepped import state_of
from tests.support.virtual import VirtualCluster, play

CLIENT = 77


def are_serving(hosts: list[Host]) -> bool:
    """Return whether members serve clients."""
    return all(host.is_serving for host in hosts)


def ask(node: Node, body: Any, **who: Any) -> list[Outcome]:
    """Propose a change at a member without waiting; return the list that receives the outcome."""
    outcomes: list[Outcome] = []
    node.propose(body, done=outcomes.append, **who)
    return outcomes


@pytest.mark.guarantee("durable-writes")
def test_an_acknowledged_write_survives():
    """Acknowledged writes survive repeated power cuts of all machines at the moment of the
    acknowledgement, and the loss of one disk as well."""

    async def scene(members: VirtualCluster) -> None:
        acknowledged = {}
        for number in range(12):
            key = b"%d" % number
            await members.leader().execute(Put(key, b"kept"))
            acknowledged[key] = b"kept"
            if number % 3 != 2:
                continue
            lost = members.cluster.leader
            for host in members.hosts:
                host.crash()
            staying = [host for host in members.hosts if number < 11 or host is not lost]
            for host in staying:
                host.boot()
            await members.until(partial(are_serving, staying))
            await members.leader().execute(Put(b"new", b"goes on"))
            assert {key: value(members.leader(), key) for key in acknowledged} == acknowledged

    play(scene)


@pytest.mark.guarantee("at-most-once-retries")
def test_a_retry_is_applied_once():
    """A change that is sent to every member, even after its leader is gone, is applied once, and
    every retry gets the outcome of the first try."""

    async def scene(members: VirtualCluster) -> None:
        await members.leader().execute(ClientRegister(CLIENT))
        changes = [Put(b"k", b"2", prev_kv=True), TopicPublish("default", "t", b"x"), Delete(b"k")]
        reported: list[list[Any]] = [[] for _ in changes]
        for tries in range(4):
            for sequence, body in enumerate(changes, 1):
                for host in members.hosts:
                    assert host.node is not None
                    who = {"client": CLIENT, "sequence": sequence, "floor": 1}
                    reported[sequence - 1].append(await host.node.execute(body, **who))
            await asyncio.sleep(tries % 2)  # Its log alone knows of them, or its database as well.
            leading = members.cluster.leader
            assert leading is not None
            leading.crash()
            leading.boot()
            await members.until(partial(are_serving, members.hosts))
        for outcomes in reported:
            assert len({(one.revision, repr(one.result)) for one in outcomes}) == 1

    play(scene)


@pytest.mark.parametrize("over", [False, True])
@pytest.mark.guarantee("at-most-once-retries")
def test_large_results_are_kept_up_to_their_bounds(member: AnyMembers, over: bool):
    """A retry gets the result of its first try, within the documented bounds; beyond them it learns
    that the change was applied, and at which revision. Nothing is applied twice."""
    member.upgrade()
    member.register(CLIENT)
    size = LARGE_RESULT_BYTES_MAX // 2 + (1 if over else -1000)
    member.execute(Txn(success=[Put(b"a", b"x" * size), Put(b"b", b"x" * size)]))
    taken = Txn(success=[Range(b"a", b"c"), Delete(b"a", b"c")])
    first = member.execute(taken, client=CLIENT, sequence=1, floor=1)
    assert len(first.responses[0].kvs) == 2
    revision = member.machine.keyspace.revision
    if over:
        refusal = member.refusal(taken, client=CLIENT, sequence=1, floor=1)
        assert not isinstance(refusal, NotApplied)
        assert f"applied at revision {first.revision}" in str(refusal)
    else:
        assert member.execute(taken, client=CLIENT, sequence=1, floor=1) == first
    assert member.machine.keyspace.revision == revision
    assert CLIENT_BYTES_MAX >= 4 * LARGE_RESULT_BYTES_MAX


@pytest.mark.medium
@pytest.mark.guarantee("client-tracking")
def test_a_connected_client_is_never_evicted(member: AnyMembers, monkeypatch: pytest.MonkeyPatch):
    """However many clients connect and leave, a connected one stays known, and a disconnected one
    stays known until three quarters of the bound have connected after it."""
    most = 80
    monkeypatch.setattr(requests, "CLIENTS_MAX", most)
    member.upgrade()

    def propose(body: Any, /, *, done: Any) -> None:
        member.execute(body)
        done(Outcome(1))

    presence = ConnectedClients(lambda: member.machine, propose)
    now_ms = 0
    left: dict[int, int] = {}
    for client in range(1, 6 * most):
        member.register(client)
        presence.connected(client, client)
        now_ms += 100
        presence.tick(now_ms)
        if client > 1:
            leaves = max(client - 7, 2)  # Each of them stays for a while.
            presence.disconnected(leaves, is_goodbye=False)
            left.setdefault(leaves, client)
        known = member.machine.requests.knows
        assert known(1)
        for one, since in left.items():
            assert known(one) or client - since >= most - most // 4, (one, since, client)
    assert not known(2)


@pytest.mark.medium
@pytest.mark.guarantee("definite-failures")
def test_a_write_reported_as_not_applied_never_appears():
    """While members are cut off and rejoin, no write that was rejected as not applied ever appears,
    and every acknowledged one does."""

    async def scene(members: VirtualCluster) -> None:
        asked: dict[bytes, list[Outcome]] = {}
        cut = members.cluster.switchboard
        for number in range(60):
            names = [host.name for host in members.hosts]
            if number % 20 == 5:
                lost = members.cluster.leader
                assert lost is not None
                for other in names:
                    if other != lost.name:
                        cut.cut(lost.name, other)
                        cut.cut(other, lost.name)
            if number % 20 == 19:
                cut.heal_all()
                await asyncio.sleep(3)
                await members.until(lambda: members.cluster.leader is not None)
            for host in members.hosts:
                key = b"%s/%d" % (host.name.encode(), number)
                assert host.node is not None
                asked[key] = ask(host.node, Put(key, b"x"))
            await asyncio.sleep(0.002)
            for source, target in permutations(names, 2):
                if number % 3 == 0:  # Whatever is on its way is lost.
                    cut.break_link(source, target)
            await asyncio.sleep(0.2)
        cut.heal_all()
        await members.until(lambda: all(asked.values()))
        await members.leader().execute(Put(b"end", b""))
        await asyncio.sleep(LATE_SECONDS)
        kinds = {"acknowledged": 0, "not applied": 0, "unknown": 0}
        for key, (outcome,) in asked.items():
            is_there = value(members.leader(), key) is not None
            if outcome.error is None:
                kinds["acknowledged"] += 1
                assert is_there, key
            elif isinstance(error_from_wire(*outcome.error), NotApplied):
                kinds["not applied"] += 1
                assert not is_there, key
            else:
                kinds["unknown"] += 1
        assert kinds["acknowledged"]
        assert kinds["not applied"]

    play(scene)


@pytest.mark.medium
@pytest.mark.parametrize("stands", ["at a member alone", "in the log of the leader"])
@pytest.mark.guarantee("no-late-writes")
def test_a_write_in_doubt_is_decided_before_later_writes(stands: str):
    """With the other members unreachable for a minute, an abandoned change is either never applied
    or, if it is in a log, decided before any later write."""

    async def scene(members: VirtualCluster) -> None:
        await members.leader().execute(ClientRegister(CLIENT))
        leading = members.cluster.leader
        assert leading is not None
        alone = leading
        if stands == "at a member alone":
            alone = next(host for host in members.hosts if host is not leading)
        for host in members.hosts:
            if host is not alone:
                host.crash()
        assert alone.node is not None
        outcomes = ask(alone.node, Put(b"old", b""), client=CLIENT, sequence=1, floor=1)
        await asyncio.sleep(60)
        assert not [outcome for outcome in outcomes if outcome.error is None]
        for host in members.hosts:
            if host is not alone:
                host.boot()
        await members.until(lambda: all(host.is_serving for host in members.hosts))
        await members.leader().execute(Put(b"new", b""))
        await asyncio.sleep(LATE_SECONDS)
        new = members.leader().keyspace.stores[0].live[b"new"]
        old = members.leader().keyspace.stores[0].live.get(b"old")
        assert old is None or old.mod_revision < new.mod_revision
        if stands == "at a member alone":
            assert old is None

    play(scene)


@pytest.mark.medium
@pytest.mark.guarantee("atomic-transactions")
def test_transactions_and_session_ends_are_atomic(member: AnyMembers):
    """A transaction that fails at any of its operations leaves no trace, and a session ends in one
    revision with everything attached to it."""
    for session in (5, 6):
        member.open_session(session, 60_000)
    before = state_of(member.machine)["live"]
    for place in range(5):
        operations: list[Any] = [Put(b"%d" % number, b"x") for number in range(5)]
        operations[place] = Put(b"leased", b"x", lease=404)
        assert isinstance(member.refusal(Txn(success=operations)), LeaseNotFound)
        assert state_of(member.machine)["live"] == before
    for number in range(LARGE // 2 - 1):
        for session in (5, 6):
            member.execute(LockAcquire("default", f"l{number}", session, "me", f"t{session}"))
    revision = member.machine.keyspace.revision
    member.advance(61_000)
    assert member.machine.keyspace.leases.by_id == {}
    assert member.machine.keyspace.revision == revision + 2
