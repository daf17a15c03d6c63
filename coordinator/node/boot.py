"""Opens a data directory and builds the member's replica from it."""

from __future__ import annotations

import asyncio
import logging
import random
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from coordinator.node.membership.bootstrap import (
    CannotJoin,
    Inquire,
    Origin,
    find_origin,
    parse_initial_cluster,
    rejoin,
    warn_of_changed_flags,
)
from coordinator.node.opened import OpenedMember
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.node.snapshots.restore import force_new_cluster, write_batch
from coordinator.raft import MemoryStorage, RaftConfig, RawNode
from coordinator.replica import membership
from coordinator.replica.log import ReplicaLog
from coordinator.replica.raft_order import RaftOrder
from coordinator.replica.replica import Replica
from coordinator.storage.errors import (
    REMEDY,
    DirectoryForeign,
    FactsDamaged,
    StateDamaged,
)
from coordinator.storage.record import LogBatch
from coordinator.storage.wal import LogWriter
from coordinator.wire.raft import ConfState, HardState, Snapshot, SnapshotMetadata

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config
    from coordinator.node.environment import Environment
    from coordinator.replica.domain import Domain
    from coordinator.replica.effects import OnEvents
    from coordinator.replica.machine import Machine
    from coordinator.replica.members import Member
    from coordinator.storage.identity import MemberIdentity
    from coordinator.storage.recovery import LogContents
    from coordinator.storage.state import StateStore

_log = logging.getLogger("coordinator.node")

FIRST_INDEX: Final = 1
"""A new group begins as if a snapshot at this index had named its members."""
FIRST_TERM: Final = 1
UNCOMMITTED_BYTES_MAX: Final = 64 << 20
"""Payload that a leader has proposed and no majority has yet; more is refused."""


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
        """Whether the group has no other voter."""
        return self.machine.conf_state.voters == (self.identity.member_id,)


async def boot(
    config: Config,
    domains: Sequence[Domain],
    environment: Environment,
    on_events: OnEvents,
    inquire: Inquire | None = None,
) -> Booted:
    """Open a data directory, or make one, and build the replica from it.

    Args:
        config: The settings. Those of the cluster count for the first start only.
        domains: The domains to serve.
        environment: The machine underneath.
        on_events: Takes the changes of each revision.
        inquire: Asks the member at a peer URL who is in its cluster; needed by one that joins.

    Raises:
        ConfigError: The settings of the cluster do not fit together.
        CannotJoin: The cluster can't be joined as they ask for.
        DirectoryRefused: It is in use, belongs to another program or a newer release.
        StorageDamaged: It can't be read back.
    """
    draw = environment.random.getrandbits
    if config.force_new_cluster:
        await force_new_cluster(config.data_dir, domains, draw)
    async with AsyncExitStack() as opened:
        directory = await environment.open_directory(config.data_dir)
        opened.callback(directory.close)
        log, contents = await directory.open_log(asyncio.get_running_loop().call_soon_threadsafe)
        opened.push_async_callback(asyncio.to_thread, log.close)
        for place in contents.strays:
            _log.error("the disk altered unused space of log segment %s: look after it", place)
        origin: Origin | None = None
        if directory.identity is None:
            origin = await find_origin(config, draw, inquire)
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
            origin = origin or await find_origin(config, draw, inquire)
            await _begin_group(machine, identity, origin.members, store, log, contents)
        elif machine.index > contents.last_index:
            await _drop_log(machine, log, contents)
        if machine.index:
            peers = membership.peer_urls(machine, identity.member_id)
            warn_of_changed_flags(config, machine.members.get(identity.member_id))
        memory = raft_storage(machine, contents)
        raw = RawNode(raft_config(config, identity.member_id, memory, machine.index, draw(64)))
        order = RaftOrder(raw, memory, incarnation=draw(63))
        replica = Replica(order, machine, on_events=on_events)
        opened.pop_all()
    return Booted(directory, identity, store, machine, replica, log, memory, order, peers)


async def _load(domains: Sequence[Domain], store: StateStore, identity: MemberIdentity) -> Machine:
    """Load the state. With a damaged one a member can vote until another has sent it a sound one.

    Raises:
        StateDamaged: It is damaged beyond that, or there is no other voter.
        FactsDamaged: The member can't even take part.
    """
    try:
        return await load_machine(domains, store)
    except FactsDamaged:
        raise
    except StateDamaged as error:
        try:
            machine = await load_machine(domains, store, verify=False)
        except Exception:  # What is not what was written may fail in any way.
            raise error from None
        if not any(voter != identity.member_id for voter in machine.conf_state.voters):
            raise
        _log.error("%s: this member is to be rebuilt from the others", error)
    machine.distrust()
    return machine


def raft_config(
    config: Config, member_id: int, storage: MemoryStorage, applied: int, seed: int
) -> RaftConfig:
    """Give the settings of a member's consensus core."""
    return RaftConfig(
        id=member_id,
        storage=storage,
        rng=random.Random(seed),
        election_tick=max(2, config.election_timeout_ms // config.heartbeat_interval_ms),
        heartbeat_tick=1,
        applied=applied,
        async_storage_writes=True,
        max_size_per_msg=1 << 20,
        max_committed_size_per_ready=8 << 20,
        max_uncommitted_size=UNCOMMITTED_BYTES_MAX,
        max_inflight_bytes=16 << 20,
        check_quorum=True,
        pre_vote=True,
        disable_proposal_forwarding=True,
    )


async def _begin_group(
    machine: Machine,
    identity: MemberIdentity,
    members: Sequence[Member],
    store: StateStore,
    log: LogWriter,
    contents: LogContents,
) -> None:
    """Make a group, or go on with a start that was interrupted while it did.

    Args:
        machine: The empty state.
        identity: Who this member is.
        members: The first members; none for a group of one.
        store: The state database.
        log: The log.
        contents: What the log holds.

    Raises:
        StateDamaged: The state database is gone, and with it the members.
        DirectoryForeign: The directory belongs to a member that is none of them.
    """
    ids = tuple(sorted(member.member for member in members)) or (identity.member_id,)
    if identity.member_id not in ids:
        raise DirectoryForeign(
            f"the data directory belongs to member {identity.member_id:016x}, which is not among "
            "the first members of the cluster; point this member to its own directory"
        )
    metadata = first_snapshot(ids, contents)
    if metadata.conf_state.voters != ids:
        raise StateDamaged(f"the state database is empty, and so are the members; {REMEDY}")
    machine.begin(metadata.index, metadata.term, metadata.conf_state)
    if members:
        # Before the log: what is in the database counts, and the log is begun behind it.
        for member in members:
            machine.members[member.member] = member
            machine.note_member(member.member)
        await store.write(machine_batch(machine))
    if contents.install is None:
        await write_batch(log, LogBatch(install=metadata))
        contents.boundary_index, contents.boundary_term = metadata.index, metadata.term


async def _mark_joiner(log: LogWriter, contents: LogContents) -> None:
    """Note that the log is that of a joining member: it has a term and begins nowhere."""
    contents.hard_state = HardState(max(contents.hard_state.term, FIRST_TERM))
    await write_batch(log, LogBatch(hard_state=contents.hard_state))


def _is_joiner(contents: LogContents) -> bool:
    """Tell whether the log waits for its first snapshot; a new group's begins behind one."""
    is_empty = contents.install is None and contents.last_index == 0
    return is_empty and contents.hard_state.term > 0


async def _rejoin_peers(
    config: Config, identity: MemberIdentity, inquire: Inquire | None
) -> dict[int, tuple[str, ...]]:
    """Give the members of a cluster that is being joined, by another start than the first.

    Raises:
        CannotJoin: The flags do not say where they are, or they do not know this member.
    """
    if not config.initial_cluster or config.initial_cluster_state == "new":
        raise CannotJoin(
            f"member {identity.member_id:016x} has not caught up with its cluster yet: start it "
            "with --initial-cluster-state existing and --initial-cluster, as the first time"
        )
    cluster = parse_initial_cluster(config)
    assert inquire is not None, "nobody can be asked without a network"
    return await rejoin(cluster, config.name, identity, inquire)


async def _drop_log(machine: Machine, log: LogWriter, contents: LogContents) -> None:
    """Begin the log anew behind the state database, if it lags behind what it has fed."""
    metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
    hard = contents.hard_state
    contents.hard_state = HardState(max(hard.term, machine.term), hard.vote, machine.index)
    await write_batch(log, LogBatch(metadata, hard_state=contents.hard_state))
    contents.boundary_index, contents.boundary_term = machine.index, machine.term
    contents.entries = []


def first_snapshot(members: Sequence[int], contents: LogContents) -> SnapshotMetadata:
    """Give the snapshot that a group begins behind: it names its members, all of them voters.

    Raises:
        StateDamaged: The log is not new: what it led to was in a state database that is gone.
    """
    if contents.install is not None and contents.install.index == FIRST_INDEX:
        return contents.install
    if contents.last_index:
        raise StateDamaged(
            f"the state database is empty, but the log reaches up to {contents.last_index}; "
            f"{REMEDY}"
        )
    return SnapshotMetadata(ConfState(voters=tuple(sorted(members))), FIRST_INDEX, FIRST_TERM)


def raft_storage(machine: Machine, contents: LogContents) -> ReplicaLog:
    """Put the durable log before the core, beginning where the state database ends or earlier.

    Raises:
        StateDamaged: The log begins after the state database ends: entries are missing.
    """
    memory = ReplicaLog()
    memory.machine = machine
    index, term = contents.boundary_index, contents.boundary_term
    hard = contents.hard_state
    if index > machine.index:
        raise StateDamaged(
            f"the log begins at index {index + 1}, but the state database ends at {machine.index}; "
            f"{REMEDY}"
        )
    memory.apply_snapshot(Snapshot(b"", SnapshotMetadata(machine.conf_state, index, term)))
    memory.append(contents.entries)
    memory.set_hard_state(
        HardState(max(hard.term, machine.term), hard.vote, max(hard.commit, machine.index))
    )
    return memory
