"""Starting a new cluster from another cluster's state."""

from __future__ import annotations

import asyncio
import itertools
import os
import random
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.config import Config
from coordinator.engines.raft.boot import boot
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.bootstrap.bootstrap import Origin, founder, initial_cluster
from coordinator.node.environment import SystemEnvironment
from coordinator.node.node import Node
from coordinator.node.snapshots import restore as restore_module
from coordinator.node.snapshots.restore import (
    RestoredDirectory,
    force_new_cluster,
    restore_directory,
)
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.restore import CLOCK_REVISION_MIN, REVISIONS_SKIPPED
from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import (
    ArchiveDamaged,
    DirectoryForeign,
    DirectoryInUse,
    SchemaTooNew,
)
from coordinator.storage.identity import DataDirectory
from coordinator.storage.state import StateStore
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT
from coordinator.wire.raft import ConfState
from coordinator_sdk.errors import (
    Compacted,
    CoordinatorError,
    GuardFailed,
    LeaseNotFound,
    OutcomeUnknown,
    SessionNotFound,
)
from coordinator_sdk.protocol.cluster import ClientRegister, MemberAdd
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.kv import Guard, LeaseGrant, LeaseRevoke, Put, Range
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from coordinator_sdk.testing import free_port
from tests.node.running import config, copied, names, running, value
from tests.support.stepped import state_of

pytestmark = pytest.mark.medium

ALONE = Origin(1001, 2002)


class Crash(Exception):
    """The process ends here."""


async def fill(node: Node) -> int:
    """Give a member something of everything; returns the token of a lock."""
    for session in (11, 12, 13):
        await node.execute(SessionOpen(60_000, session))
    held = await node.execute(LockAcquire("default", "backup", 11, "me", "ticket-1"))
    await node.execute(LockAcquire("default", "backup", 12, "you", "ticket-2"))
    await node.execute(LockAcquire("default", "backup", 13, "she", "ticket-3", 60_000))
    await node.execute(ElectionCampaign("default", "boss", 12, "you", b"x", "ticket-4"))
    await node.execute(ElectionCampaign("default", "boss", 13, "she", b"y", "ticket-5"))
    await node.execute(LeaseGrant(60_000, 21))
    await node.execute(Put(b"leased", b"1", lease=21))
    await node.execute(TopicPublish("default", "news", b"hello"))
    await node.execute(ClientRegister(31))
    await node.execute(Put(b"asked", b"1"), client=31, sequence=1)
    for number in range(50):
        await node.execute(Put(b"key/%02d" % (number % 20), b"%d" % number))
    token: int = held.result.token
    return token


async def backed_up(tmp_path: Path) -> tuple[Path, int, int]:
    """Give a backup of a member with something of everything, its revision and a token."""
    async with running(tmp_path / "old") as node:
        token = await fill(node)
        status = await node.save_backup(tmp_path / "backup.db")
        assert status.revision == node.revision
        assert status.cluster_id == node.cluster_id
    return tmp_path / "backup.db", status.revision, token


async def restored(backup: Path, target: Path, origin: Origin = ALONE) -> RestoredDirectory:
    return await restore_directory(str(backup), str(target), DOMAINS, origin)


def system_keys(node: Node, domain: str) -> list[bytes]:
    start, end = systemkey.children("default", domain)
    return [kv.key for chunk in node.keyspace.record_chunks(SYSTEM, start, end) for kv in chunk]


async def test_keys_are_restored_and_sessions_are_not(tmp_path: Path):
    """Keys, topics and leases are restored; sessions and everything attached to them are gone."""
    backup, revision, _ = await backed_up(tmp_path)
    found = await restored(backup, tmp_path / "new")
    assert (found.identity.member_id, found.identity.cluster_id) == (1001, 2002)
    assert found.sessions_ended == 3
    assert found.revision == revision + 1
    async with running(tmp_path / "new", skip_recovery_wait=True) as node:
        assert (node.member_id, node.cluster_id) == (1001, 2002)
        assert node.revision > found.revision
        assert value(node, b"key/07") == b"47"
        assert value(node, b"leased") == b"1"
        assert system_keys(node, "locks") == []
        assert system_keys(node, "elections") == []
        assert len(system_keys(node, "topics")) > 0
        assert [lease.id for lease in node.keyspace.leases.by_id.values()] == [21]
        assert node.replica.clock.remaining_ms(21, node.replica.now_ms) > 55_000
        assert len(node.machine.requests) == 0
        assert not [key for key in node.machine.timers.records if b"waiter" in key]
        assert list(node.machine.members) == [1001]
        await node.execute(Put(b"key/07", b"on"))


async def test_tokens_and_sessions_from_before_a_restore_are_refused(tmp_path: Path):
    """Every token, session, guard and request id from before a restore is refused after it."""
    backup, revision, token = await backed_up(tmp_path)
    await restored(backup, tmp_path / "new")
    guard = Guard("locks", "default", "backup", token, 11, "me")
    refused: list[tuple[Any, type[CoordinatorError]]] = [
        (Put(b"guarded", b"1", guard=guard), GuardFailed),
        (LockRelease("default", "backup", 11, "me", token), CoordinatorError),
        (LockAcquire("default", "backup", 12, "you", "ticket-2"), SessionNotFound),
        (SessionClose(11), SessionNotFound),
        (ElectionCampaign("default", "boss", 13, "she", b"y", "ticket-6"), SessionNotFound),
    ]
    async with running(tmp_path / "new", skip_recovery_wait=True) as node:
        for command, error in refused:
            with pytest.raises(error):
                await node.execute(command)
        with pytest.raises(OutcomeUnknown):
            await node.execute(Put(b"asked", b"1"), client=31, sequence=1)
        with pytest.raises(Compacted):
            node.keyspace.range(Range(b"key/07", revision=revision))
        await node.execute(SessionOpen(60_000, 14))
        held = await node.execute(LockAcquire("default", "backup", 14, "me", "ticket-7"))
        assert held.result.token > node.machine.restore_revision > revision > token
        assert value(node, b"guarded") is None
        await node.execute(LeaseRevoke(21))
        with pytest.raises(LeaseNotFound):
            await node.execute(LeaseRevoke(12))


async def test_backup_under_load_holds_every_acknowledged_write(tmp_path: Path):
    """A backup taken while clients write holds every write acknowledged before it was requested."""
    answered: dict[bytes, int] = {}

    async def write(client: int) -> None:
        for number in range(150):
            key = b"load/%d" % client
            await node.execute(Put(key, b"%d" % number))
            answered[key] = number

    async with running(tmp_path / "old") as node:
        clients = [asyncio.ensure_future(write(client)) for client in range(8)]
        while len(answered) < 8:
            await asyncio.wait(clients, timeout=0.01)
        before = dict(answered)
        status = await node.save_backup(tmp_path / "backup.db")
        await asyncio.gather(*clients)
        assert before != answered or status.revision == node.revision
    await restored(tmp_path / "backup.db", tmp_path / "new")
    async with running(tmp_path / "new", skip_recovery_wait=True) as node:
        for key, number in before.items():
            found = value(node, key)
            assert found is not None
            assert int(found) >= number


async def test_flipped_bit_is_refused(tmp_path: Path):
    """A backup with a single wrong bit anywhere is refused, and nothing is created."""
    backup, _, _ = await backed_up(tmp_path)
    content = backup.read_bytes()
    rng = random.Random(7)
    for _ in range(60):
        altered = bytearray(content)
        altered[rng.randrange(len(altered))] ^= 1 << rng.randrange(8)
        backup.write_bytes(altered)
        with pytest.raises(ArchiveDamaged):
            verify_backup(backup)
        with pytest.raises(ArchiveDamaged):
            await restored(backup, tmp_path / "new")
    assert names(tmp_path) == ["backup.db", "old"]


async def test_restore_requires_an_empty_directory(tmp_path: Path):
    """A restore touches nothing in a directory that is not empty."""
    backup, _, _ = await backed_up(tmp_path)
    for target in (tmp_path / "old", tmp_path, backup):
        before = names(target) if target.is_dir() else []
        with pytest.raises(DirectoryForeign, match="not empty"):
            await restored(backup, target)
        assert (names(target) if target.is_dir() else []) == before
    os.mkdir(tmp_path / "empty")
    await restored(backup, tmp_path / "empty")
    with pytest.raises(DirectoryForeign, match="not empty"):
        await restored(backup, tmp_path / "empty")


@pytest.mark.parametrize(
    "step", ["load_machine", "reset_for_restore", "machine_batch", "_begin_log"]
)
async def test_failed_restore_leaves_nothing(
    tmp_path: Path, step: str, monkeypatch: pytest.MonkeyPatch
):
    """A restore that fails at any step leaves the directory as empty as it was."""
    backup, _, _ = await backed_up(tmp_path)
    os.mkdir(tmp_path / "empty")

    def fail(*_: object, **__: object) -> Any:
        raise Crash

    with monkeypatch.context() as patch:
        patch.setattr(restore_module, step, fail)
        for target in ("new", "empty"):
            with pytest.raises(Crash):
                await restored(backup, tmp_path / target)
    assert names(tmp_path / "empty") == []
    assert not (tmp_path / "new").exists()
    await restored(backup, tmp_path / "empty")


def origin_of(name: str, token: str = "again") -> Origin:
    settings = replace(
        Config(),
        name=name,
        initial_cluster="a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380",
        initial_cluster_token=token,
        initial_advertise_peer_urls=(f"http://10.0.0.{'abc'.index(name) + 1}:2380",),
    )
    cluster = initial_cluster(settings)
    assert cluster is not None
    return founder(settings, cluster, lambda bits: 1)


@pytest.mark.slow
async def test_members_restored_from_one_file_are_one_cluster(tmp_path: Path):
    """Three members restored from the same file are equal except for their identities."""
    backup, _, _ = await backed_up(tmp_path)
    found = [await restored(backup, tmp_path / name, origin_of(name)) for name in "abc"]
    states = []
    for name in "abc":
        booted = await boot(config(tmp_path / name), DOMAINS, SystemEnvironment(), lambda *_: None)
        states.append(state_of(booted.machine))
        assert booted.replica.status.committed == booted.machine.index
        assert sorted(booted.peers) == sorted(
            one.identity.member_id
            for one in found
            if one.identity.member_id != booted.identity.member_id
        )
        await booted.store.close()
        booted.close()
    assert states[0] == states[1] == states[2]
    assert states[0]["configuration"] == ConfState(
        voters=tuple(sorted(one.identity.member_id for one in found))
    )
    assert [one.name for _, one in sorted(states[0]["members"].items())] == [
        name
        for _, name in sorted(
            (one.identity.member_id, name) for one, name in zip(found, "abc", strict=True)
        )
    ]
    clusters = {one.identity.cluster_id for one in found}
    assert len(clusters) == 1
    assert clusters != {origin_of("a").cluster_id}
    other = await restored(backup, tmp_path / "other", origin_of("a", "once more"))
    assert other.identity.cluster_id not in clusters


class Life:
    """What one life of a cluster gives out, in the order in which it does.

    Attributes:
        numbers: Revisions, fencing tokens and sequences of a topic.
        credential: The token of a login.
    """

    def __init__(self) -> None:
        self.numbers: dict[str, list[int]] = {"revisions": [], "tokens": [], "sequences": []}
        self.credential = ""

    async def live(self, node: Node) -> None:
        """Let some time pass."""
        session = random.getrandbits(62) + 1
        await node.execute(SessionOpen(60_000, session))
        for number in range(3):
            held = await node.execute(LockAcquire("default", "job", session, "me", f"t{number}"))
            release = LockRelease("default", "job", session, "me", held.result.token)
            self.numbers["tokens"].append(held.result.token)
            self.numbers["revisions"].append((await node.execute(release)).revision)
            sent = await node.execute(TopicPublish("default", "news", b"again"))
            self.numbers["sequences"].append(sent.result.sequence)
        assert max(map(max, self.numbers.values())) < 1 << 53  # What JavaScript can tell apart.


@pytest.mark.slow
async def test_numbers_rise_from_restore_to_restore(tmp_path: Path):
    """Every number that a cluster issues rises from life to life, in any order of restores: the
    same backup twice, a backup of a restored cluster, an older backup later."""
    first, _, _ = await backed_up(tmp_path)
    lives = []

    async def live(backup: Path, name: str) -> Path:
        await restored(backup, tmp_path / name)
        async with running(tmp_path / name, skip_recovery_wait=True) as node:
            life = Life()
            await life.live(node)
            lives.append(life)
            await node.save_backup(tmp_path / f"{name}.db")
        return tmp_path / f"{name}.db"

    once = await live(first, "once")
    await live(first, "twice")
    await live(once, "thrice")
    await live(first, "late")
    for kind in ("revisions", "tokens", "sequences"):
        given = [number for life in lives for number in life.numbers[kind]]
        assert given == sorted(set(given)), kind


@pytest.mark.slow
async def test_restores_do_not_overlap_with_a_wrong_clock(tmp_path: Path):
    """With a clock stuck in 1970 or absurdly far ahead, each restore continues above its backup,
    and never where another restore did."""
    backup, revision, _ = await backed_up(tmp_path)
    begun = []
    for number, wall_ms in enumerate((0, 0, 1 << 50, 1 << 50)):
        machine = SystemEnvironment()
        machine.wall_ms = lambda wall_ms=wall_ms: wall_ms  # type: ignore[method-assign,misc]
        await restored(backup, tmp_path / str(number))
        node = Node(config(tmp_path / str(number)), DOMAINS, RaftEngine(), machine)
        await node.start()
        assert revision + REVISIONS_SKIPPED < node.revision < 1 << 53
        begun.append(node.revision)
        await node.execute(Put(b"key/07", b"on"))
        await node.stop()
    distances = [abs(one - other) for one, other in itertools.combinations(begun, 2)]
    assert min(distances) > 1000


# ---------------------------------------------------------------- a new cluster of what is left


async def bereaved(path: Path) -> dict[bytes, bytes]:
    """Make the directory of a member whose peers are lost; some of its log is in no database."""
    node = Node(config(path), DOMAINS, RaftEngine())
    await node.start()
    await fill(node)
    node.machine.conf_state = ConfState(voters=(5, 6, node.member_id))
    await node.execute(Put(b"early", b"1"))
    await node._persistence.flush()
    node._persistence.tick = lambda: None  # type: ignore[method-assign]
    node._persistence.collect = lambda *_: None  # type: ignore[method-assign]
    await node.execute(Put(b"late", b"1"))
    await node.execute(SessionOpen(60_000, 14))
    node.failure = Crash()
    await node.stop()
    return {b"early": b"1", b"late": b"1", b"key/07": b"47"}


async def test_forced_member_continues_alone(tmp_path: Path):
    """When forced, a member whose peers are lost continues alone with everything in its log."""
    expected = await bereaved(tmp_path / "old")
    copied(tmp_path / "old", tmp_path / "new")
    directory = DataDirectory.open(tmp_path / "old")
    before = directory.require()
    directory.close()
    async with running(tmp_path / "new", force_new_cluster=True, skip_recovery_wait=True) as node:
        assert node.member_id == before.member_id
        assert node.cluster_id != before.cluster_id
        assert node.machine.conf_state == ConfState(voters=(node.member_id,))
        assert {key: value(node, key) for key in expected} == expected
        assert node.revision >= node.machine.restore_revision > CLOCK_REVISION_MIN
        assert system_keys(node, "locks") == system_keys(node, "elections") == []
        assert [lease.id for lease in node.keyspace.leases.by_id.values()] == [21]
        with pytest.raises(Compacted):
            node.keyspace.range(Range(b"early", revision=node.keyspace.origin + 4))
        revision, cluster = node.revision, node.cluster_id
    async with running(tmp_path / "new", force_new_cluster=True, skip_recovery_wait=True) as node:
        assert (node.revision, node.cluster_id) == (revision, cluster)


@pytest.mark.parametrize("step", ["change_cluster", "write", "_begin_log"])
async def test_interrupted_forcing_is_completed_by_the_same_flag(
    tmp_path: Path, step: str, monkeypatch: pytest.MonkeyPatch
):
    """After a crash halfway, the same flag completes the change: nothing is lost, and the old id is
    gone."""
    expected = await bereaved(tmp_path / "old")
    directory = DataDirectory.open(tmp_path / "old")
    before = directory.require()
    directory.close()

    def fail(*_: object, **__: object) -> Any:
        raise Crash

    place = {"change_cluster": DataDirectory, "write": StateStore, "_begin_log": restore_module}
    with monkeypatch.context() as patch:
        patch.setattr(place[step], step, fail)
        with pytest.raises(Crash):
            await force_new_cluster(str(tmp_path / "old"), DOMAINS, random.Random(1).getrandbits)
    async with running(tmp_path / "old", force_new_cluster=True, skip_recovery_wait=True) as node:
        assert node.cluster_id != before.cluster_id
        assert node.machine.conf_state == ConfState(voters=(node.member_id,))
        assert {key: value(node, key) for key in expected} == expected
        assert system_keys(node, "locks") == []


@pytest.mark.parametrize("was_alone", [False, True])
@pytest.mark.parametrize("has_started_without_flag", [False, True])
async def test_a_forgotten_flag_creates_no_further_cluster(
    tmp_path: Path, has_started_without_flag: bool, was_alone: bool
):
    """A later loss of the majority can still be recovered from."""
    if was_alone:
        async with running(tmp_path / "old"):
            pass
    else:
        await bereaved(tmp_path / "old")
    async with running(tmp_path / "old", force_new_cluster=True) as node:
        await node.execute(MemberAdd(["http://127.0.0.1:1"], is_learner=True, member=9))
    draw = random.Random(1).getrandbits
    if has_started_without_flag:
        # With a second member, it needs its peer port, and another test may have the default one.
        own_port = (f"http://127.0.0.1:{free_port()}",)
        async with running(tmp_path / "old", listen_peer_urls=own_port):
            pass
        assert await force_new_cluster(str(tmp_path / "old"), DOMAINS, draw)
    else:
        with pytest.raises(DirectoryForeign, match="remove the flag"):
            await force_new_cluster(str(tmp_path / "old"), DOMAINS, draw)


async def test_forcing_needs_a_member_that_is_down(tmp_path: Path):
    """A directory without a member, or with a running one, is refused; a lone member stays."""
    draw: Callable[[int], int] = random.Random(1).getrandbits
    os.mkdir(tmp_path / "empty")
    with pytest.raises(DirectoryForeign):
        await force_new_cluster(str(tmp_path / "empty"), DOMAINS, draw)
    async with running(tmp_path / "alone") as node:
        await node.execute(Put(b"a", b"1"))
        with pytest.raises(DirectoryInUse):
            await force_new_cluster(str(tmp_path / "alone"), DOMAINS, draw)
        cluster, revision = node.cluster_id, node.revision
    assert not await force_new_cluster(str(tmp_path / "alone"), DOMAINS, draw)
    async with running(tmp_path / "alone") as node:
        assert node.cluster_id == cluster
        assert node.revision == revision


async def test_a_backup_of_a_newer_format_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An older release would otherwise relabel records that it does not understand."""
    backup, _, _ = await backed_up(tmp_path)
    assert verify_backup(backup).format == FORMAT
    monkeypatch.setattr(restore_module, "FORMAT", FORMAT - 1)
    with pytest.raises(SchemaTooNew):
        await restored(backup, tmp_path / "new")
    assert not (tmp_path / "new").exists()


async def test_forcing_an_empty_directory_names_the_flag(tmp_path: Path) -> None:
    with pytest.raises(DirectoryForeign, match="--force-new-cluster"):
        await force_new_cluster(str(tmp_path / "empty"), DOMAINS, random.Random(1).getrandbits)
