"""Opens a data directory and builds the member's replica from it."""

from __future__ import annotations

import asyncio
import logging
import random
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.engines.raft.order import RaftOrder
from coordinator.node.membership.automatic import create_or_join
from coordinator.node.membership.bootstrap import (
    CannotJoin,
    Inquire,
    Origin,
    find_origin,
    founder,
    parse_initial_cluster,
    rejoin,
    warn_of_changed_flags,
)
from coordinator.node.opened import OpenedMember
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.node.snapshots.restore import force_new_cluster, write_batch
from coordinator.raft import Log, RaftCore
from coordinator.replica.replica import Replica
from coordinator.state.machine import membership
from coordinator.storage.errors import (
    REMEDY,
    DirectoryForeign,
    MetadataDamaged,
    StateDamaged,
    StorageDamaged,
)
from coordinator.storage.record import LogBatch
from coordinator.storage.wal import LogWriter
from coordinator.wire.raft import ConfState, HardState, SnapshotMetadata

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config
    from coordinator.node.environment import Environment
    from coordinator.replica.effects import OnEvents
    from coordinator.state.domain import Domain
    from coordinator.state.machine.machine import Machine
    from coordinator.state.machine.members import Member
    from coordinator.storage.identity import MemberIdentity
    from coordinator.storage.recovery import LogContents
    from coordinator.storage.state import StateStore

_log = logging.getLogger("coordinator.node")

FIRST_INDEX: Final = 1
"""A new cluster starts as if from a snapshot at this index that lists its members."""
FIRST_TERM: Final = 1


@dataclass
class Booted(OpenedMember):
    """An opened member of a Raft cluster.

    Attributes:
        order: Gives access to the Raft core, for membership, elections and snapshots.
        peers: The peer URLs of the other members by id, as far as known.
    """

    log: LogWriter
    order: RaftOrder
    peers: dict[int, tuple[str, ...]]

    @property
    def is_only_voter(self) -> bool:
        """Whether the cluster has no other voter."""
        return self.machine.conf_state.voters == (self.identity.member_id,)


async def boot(
    config: Config,
    domains: Sequence[Domain],
    environment: Environment,
    on_events: OnEvents,
    inquire: Inquire | None = None,
) -> Booted:
    """Open or create a data directory, and build the replica from it.

    Args:
        config: The settings. The cluster flags apply to the first start only.
        domains: The domains to serve.
        environment: Disk, network, clocks and randomness.
        on_events: Called with the changes of each revision.
        inquire: Asks the member at a peer URL for its cluster's members; needed to join.

    Raises:
        ConfigError: The cluster flags are inconsistent.
        CannotJoin: The cluster can't be joined with these flags.
        DirectoryRefused: The directory is in use, or belongs to another program or a newer release.
        StorageDamaged: The directory is damaged.
    """
    draw = environment.random.getrandbits
    if config.force_new_cluster:
        await force_new_cluster(config.data_dir, domains, draw)
    async with AsyncExitStack() as opened:
        directory = await environment.open_directory(config.data_dir)
        opened.callback(directory.close)
        log, contents = await directory.open_log(asyncio.get_running_loop().call_soon_threadsafe)
        opened.push_async_callback(asyncio.to_thread, log.close)
        for segment in contents.strays:
            _log.error(
                "corruption detected in the unused space of log segment %s: replace the disk",
                segment,
            )
        origin: Origin | None = None
        if directory.identity is None:
            origin = await _first_origin(config, environment, inquire)
            if origin.is_joining:
                await _mark_joiner(log, contents)
            directory.create_identity(member_id=origin.member_id, cluster_id=origin.cluster_id)
        identity = directory.identity
        assert identity is not None
        install = contents.install
        await directory.finish_install(install.index if install is not None else None)
        store = await directory.open_state()
        opened.push_async_callback(store.close)
        machine = await _load(domains, store, identity)
        peers: dict[int, tuple[str, ...]] = {}
        if machine.index == 0 and _is_joiner(contents):
            peers = dict(origin.peers) if origin else await _rejoin_peers(config, identity, inquire)
        elif machine.index == 0:
            origin = origin or await _former_origin(config, identity, environment, inquire)
            await _begin_cluster(machine, identity, origin.members, store, log, contents)
        elif machine.index > contents.last_index:
            _check_short_log(machine, identity, contents)
            await _drop_log(machine, log, contents)
        if machine.index:
            peers = membership.peer_urls(machine, identity.member_id)
            warn_of_changed_flags(config, machine.members.get(identity.member_id))
        recent_log = load_log(machine, contents)
        core = build_core(
            config, identity.member_id, machine, recent_log, contents.hard_state, seed=draw(64)
        )
        order = RaftOrder(core, incarnation=draw(63))
        replica = Replica(order, machine, on_events=on_events)
        opened.pop_all()
    return Booted(
        directory=directory,
        identity=identity,
        store=store,
        machine=machine,
        replica=replica,
        log=log,
        recent_log=recent_log,
        order=order,
        peers=peers,
    )


async def _first_origin(
    config: Config, environment: Environment, inquire: Inquire | None
) -> Origin:
    """Determine the identity of a member whose data directory is empty."""
    if config.initial_cluster_state != "auto":
        return await find_origin(config, environment.random.getrandbits, inquire)
    assert inquire is not None, "nobody can be asked without a network"
    return await create_or_join(config, environment, inquire)


async def _former_origin(
    config: Config, identity: MemberIdentity, environment: Environment, inquire: Inquire | None
) -> Origin:
    """Determine the origin of a member that has an identity but no state, and is not joining.

    Raises:
        StateDamaged: It is not an initial member, so it must have lost its state database.
    """
    if config.initial_cluster_state != "auto":
        return await find_origin(config, environment.random.getrandbits, inquire)
    cluster = parse_initial_cluster(config)
    if cluster.member_ids.get(config.name) != identity.member_id:
        raise StateDamaged(f"the state database is empty, so the member list is lost; {REMEDY}")
    return founder(config, cluster)


async def _load(domains: Sequence[Domain], store: StateStore, identity: MemberIdentity) -> Machine:
    """Load the state. If it is damaged, mark it: the member only votes until it is rebuilt.

    Raises:
        StateDamaged: It can't be loaded even unverified, or no other voter could rebuild it.
        MetadataDamaged: The metadata is damaged, so the member can't even vote.
    """
    try:
        return await load_machine(domains, store)
    except MetadataDamaged:
        raise
    except StateDamaged as error:
        try:
            machine = await load_machine(domains, store, verify=False)
        except Exception:  # Damaged data may fail in any way.
            raise error from None
        if not any(voter != identity.member_id for voter in machine.conf_state.voters):
            raise
        _log.error("%s: this member will be rebuilt from the others", error)
    machine.mark_damaged()
    return machine


def build_core(
    config: Config, member_id: int, machine: Machine, log: Log, stored: HardState, *, seed: int
) -> RaftCore:
    """Return the Raft core of a member that continues from its stored state."""
    return RaftCore(
        member_id,
        log,
        # The snapshot that a cluster starts from has a term, but is stored without a hard state.
        HardState(max(stored.term, machine.term), stored.vote),
        machine.conf_state,
        timeout_ticks=max(2, config.election_timeout_ms // config.heartbeat_interval_ms),
        random=partial(draw_between, random.Random(seed)),
    )


def draw_between(generator: random.Random, low: int, high: int) -> int:
    """Return a random integer. Unlike `randint`, a seed gives the same ones on every Python."""
    return round(generator.uniform(low, high))


async def _begin_cluster(
    machine: Machine,
    identity: MemberIdentity,
    members: Sequence[Member],
    store: StateStore,
    log: LogWriter,
    contents: LogContents,
) -> None:
    """Bootstrap a new cluster, or finish a bootstrap that was interrupted.

    Args:
        machine: The empty state.
        identity: This member's identity.
        members: The initial members; empty for a cluster of one.
        store: The state database.
        log: The log.
        contents: The recovered contents of the log.

    Raises:
        StateDamaged: The state database is lost, and the member list with it.
        DirectoryForeign: The directory's member is not among the initial members.
    """
    ids = tuple(sorted(member.member for member in members)) or (identity.member_id,)
    if identity.member_id not in ids:
        raise DirectoryForeign(
            f"the data directory belongs to member {identity.member_id:016x}, which is not among "
            "the initial members of the cluster; point this member to its own directory"
        )
    metadata = first_snapshot(ids, contents)
    if metadata.conf_state.voters != ids:
        raise StateDamaged(f"the state database is empty, so the member list is lost; {REMEDY}")
    machine.begin(metadata.index, metadata.term, metadata.conf_state)
    if members:
        # The database is written first: it is authoritative, and the log starts after it.
        for member in members:
            machine.members[member.member] = member
            machine.record_member(member.member)
        await store.write(machine_batch(machine))
    if contents.install is None:
        await write_batch(log, LogBatch(install=metadata))
        contents.boundary_index, contents.boundary_term = metadata.index, metadata.term


async def _mark_joiner(log: LogWriter, contents: LogContents) -> None:
    """Mark the log as that of a joining member: it has a term, but no snapshot and no entries."""
    contents.hard_state = HardState(max(contents.hard_state.term, FIRST_TERM))
    await write_batch(log, LogBatch(hard_state=contents.hard_state))


def _is_joiner(contents: LogContents) -> bool:
    """Return whether the log waits for its first snapshot; a new cluster's log starts with one."""
    is_empty = contents.install is None and contents.last_index == 0
    return is_empty and contents.hard_state.term > 0


async def _rejoin_peers(
    config: Config, identity: MemberIdentity, inquire: Inquire | None
) -> dict[int, tuple[str, ...]]:
    """Return the peers of a member that restarts before it has finished joining.

    Raises:
        CannotJoin: The flags do not name the peers, or the peers do not know this member.
    """
    if not config.initial_cluster or config.initial_cluster_state == "new":
        raise CannotJoin(
            f"member {identity.member_id:016x} has not caught up with its cluster yet: start it "
            "with --initial-cluster-state existing and --initial-cluster, as you did the first "
            "time"
        )
    cluster = parse_initial_cluster(config)
    assert inquire is not None, "nobody can be asked without a network"
    return await rejoin(cluster, config.name, identity, inquire)


def _check_short_log(machine: Machine, identity: MemberIdentity, contents: LogContents) -> None:
    """Report a log that ends before the state database, unless a crash can explain it.

    Raises:
        StorageDamaged: The cluster has other members, which rely on the lost entries and votes.
    """
    # Only a new or restored cluster writes its database before its log.
    if machine.index == FIRST_INDEX or machine.is_just_restored:
        return
    # Learners count too, because the lost entries may have promoted them.
    members = {*machine.conf_state.voters, *machine.conf_state.learners}
    if members != {identity.member_id}:
        raise StorageDamaged(
            f"the end of the log is missing: it ends at index {contents.last_index}, but the "
            f"state database ends at {machine.index}; {REMEDY}"
        )
    _log.error(
        "the end of the log is missing, so this member continues from state.db. Any writes "
        "after revision %d are lost here, and their fencing tokens may be reused; %s",
        machine.keyspace.revision,
        REMEDY,
    )


async def _drop_log(machine: Machine, log: LogWriter, contents: LogContents) -> None:
    """Restart the log at the index of the state database, which is ahead of it."""
    metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
    hard = contents.hard_state
    contents.hard_state = HardState(max(hard.term, machine.term), hard.vote, machine.index)
    await write_batch(log, LogBatch(metadata, hard_state=contents.hard_state))
    contents.boundary_index, contents.boundary_term = machine.index, machine.term
    contents.entries = []


def first_snapshot(members: Sequence[int], contents: LogContents) -> SnapshotMetadata:
    """Return the snapshot that a new cluster starts from; it lists all members as voters.

    Raises:
        StateDamaged: The log is not new, so the state database must have been lost.
    """
    if contents.install is not None and contents.install.index == FIRST_INDEX:
        return contents.install
    if contents.last_index:
        raise StateDamaged(
            f"the state database is empty, but the log has entries up to {contents.last_index}; "
            f"{REMEDY}"
        )
    return SnapshotMetadata(ConfState(voters=tuple(sorted(members))), FIRST_INDEX, FIRST_TERM)


def load_log(machine: Machine, contents: LogContents) -> Log:
    """Load the durable log into memory for the Raft core.

    Raises:
        StateDamaged: The log begins after the state database ends: entries are missing.
    """
    index, term = contents.boundary_index, contents.boundary_term
    if index > machine.index:
        raise StateDamaged(
            f"the log begins at index {index + 1}, but the state database ends at {machine.index}; "
            f"{REMEDY}"
        )
    committed = contents.hard_state.commit
    return Log(index, term, contents.entries, committed=committed, applied=machine.index)
