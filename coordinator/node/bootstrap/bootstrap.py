"""The flags, inquiries and answers from which a member gets its identity at its first start.

The result is stored in the data directory, and later starts only check the cluster flags.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import msgspec

from coordinator.config import ConfigError
from coordinator.node.bootstrap.discovery import discover
from coordinator.node.bootstrap.initial_cluster import InitialCluster, peer_url
from coordinator.node.bootstrap.srv import advertised_peer_urls, count_srv_members
from coordinator.state.machine import membership
from coordinator.state.machine.members import Member
from coordinator.storage.errors import DirectoryForeign
from coordinator.wire.command import FORMAT as COMMAND_FORMAT
from coordinator.wire.command import MemberPublish, UnknownCommand
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    decode_description,
    encode_description,
)

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.raft import RaftCore
    from coordinator.state.machine.machine import Machine
    from coordinator.storage.identity import MemberIdentity

_log = logging.getLogger("coordinator.node")

Inquire = Callable[[str], Awaitable[bytes]]
"""Asks the member at a peer URL for its `PeerDescription`; raises if it does not answer."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The identity of a member at its first start.

    Attributes:
        member_id: Its id.
        cluster_id: Id of its cluster.
        members: The initial members of a new cluster; empty for a single server, or when joining.
        peers: When joining, the peer URLs of the other members by id.
        is_joining: Whether the cluster already exists.
    """

    member_id: int
    cluster_id: int
    members: tuple[Member, ...] = ()
    peers: Mapping[int, tuple[str, ...]] = field(default_factory=dict)
    is_joining: bool = False


def own_peer_urls(config: Config) -> tuple[str, ...]:
    """Return this member's advertised peer URLs in canonical form."""
    return tuple(map(peer_url, advertised_peer_urls(config)))


def has_default_port(config: Config) -> bool:
    """Return whether the operator has not chosen where this member listens for peers."""
    return config.origins.get("listen_peer_urls", "default") == "default"


def has_default_address(config: Config) -> bool:
    """Return whether the operator has chosen no peer URL at all for this member."""
    is_advertised = config.origins.get("initial_advertise_peer_urls", "default") != "default"
    return has_default_port(config) and not is_advertised


def parse_initial_cluster(config: Config) -> InitialCluster:
    """Parse ``--initial-cluster``.

    Raises:
        ConfigError: It is malformed.
    """
    try:
        return InitialCluster.parse(
            config.initial_cluster,
            config.initial_cluster_token,
            allows_unnamed=config.initial_cluster_state == "existing",
        )
    except ValueError as error:
        raise ConfigError([f"--initial-cluster {config.initial_cluster}: {error}"]) from None


def initial_cluster(config: Config) -> InitialCluster | None:
    """Parse ``--initial-cluster`` and check it against this member's name and peer URLs.

    Returns:
        The cluster; None for a member that is alone.

    Raises:
        ConfigError: The flags are inconsistent.
    """
    text = config.initial_cluster
    if not text:
        if config.initial_cluster_state == "existing":
            rule = "requires --initial-cluster, listing all members"
            raise ConfigError([f"--initial-cluster-state existing: {rule}"])
        return None
    cluster = parse_initial_cluster(config)
    named = cluster.names_to_urls.get(config.name)
    if named is None and config.initial_cluster_state == "auto":
        return cluster  # It waits until it is added.
    if named is None:
        rule = f"couldn't find local name {config.name!r} in the initial cluster configuration"
        raise ConfigError([f"--initial-cluster {text}: {rule}"])
    own = own_peer_urls(config)
    flag = (
        "--initial-advertise-peer-urls"
        if config.initial_advertise_peer_urls
        else "--listen-peer-urls"
    )
    problems = [
        f"--initial-cluster has {config.name}={url} but missing from {flag}={','.join(own)}"
        for url in named
        if url not in own
    ] + [
        f"{flag} has {url} but missing from --initial-cluster={text}"
        for url in own
        if url not in named
    ]
    if problems:
        raise ConfigError(problems)
    return cluster


async def listed_members(config: Config) -> InitialCluster | None:
    """Return the members that discovery or ``--initial-cluster`` lists; None for a single server.

    Raises:
        ConfigError: The settings are inconsistent.
    """
    return await discover(config) or initial_cluster(config)


def founder(config: Config, cluster: InitialCluster | None, draw: Callable[[int], int]) -> Origin:
    """Return the origin of a member that creates a cluster; ``draw`` returns random bits."""
    if cluster is None:
        return Origin(draw(62) + 1, draw(62) + 1)
    members = tuple(
        Member(cluster.member_id(name), name if cluster.has_names else "", [], 0, 0, sorted(urls))
        for urls, name in sorted((urls, name) for name, urls in cluster.names_to_urls.items())
    )
    return Origin(cluster.member_id(config.name), draw(62) + 1, members)


async def refuse_listed_peers(config: Config) -> None:
    """Refuse to start a single server whose settings list other members.

    Each of them may be a single server too. They would never call each other, and grant the same
    locks.

    Raises:
        DirectoryForeign: The settings list several members.
    """
    flag, count = "--initial-cluster", 0
    if config.discovery_srv:
        flag, count = "--discovery-srv", await count_srv_members(config)
    with suppress(ConfigError):  # An empty or malformed list names no member.
        count = len(parse_initial_cluster(config).names_to_urls)
    if count > 1:
        raise DirectoryForeign(
            f"{config.data_dir} holds the data of a single server, but {flag} lists {count} "
            "members, so each could serve a cluster of its own. To restore a cluster, run "
            "coordctl snapshot restore for every member with --name, --initial-cluster and "
            "--initial-advertise-peer-urls. To keep this server's data, start it without "
            f"{flag}, and add the others with coordctl member add. If the others are already a "
            "cluster, empty this directory instead, and run coordctl member remove and coordctl "
            "member add there"
        )


def warn_of_changed_flags(config: Config, member: Member | None) -> None:
    """Warn if the peer URLs in the flags, which only the first start uses, have changed."""
    urls = sorted(own_peer_urls(config))
    if member is not None and member.peer_urls and member.peer_urls != urls:
        _log.warning(
            "the other members know this member at %s, but the flags specify %s; change it with "
            "coordctl member update",
            ",".join(member.peer_urls),
            ",".join(urls),
        )


def describe(identity: MemberIdentity, machine: Machine, core: RaftCore) -> bytes:
    """Answer the inquiry of a member that wants to join."""
    started = {member for member, record in machine.members.items() if record.is_started}
    if len(started) < len(machine.members):
        started |= {core.lead, *_publishers(machine, core)}
    members = [
        DescribedMember(
            info.member, info.name, info.peer_urls, info.is_learner, info.member in started
        )
        for info in membership.member_infos(machine)
    ]
    return encode_description(
        PeerDescription(FORMAT, identity.cluster_id, identity.member_id, members)
    )


def _publishers(machine: Machine, core: RaftCore) -> Iterator[int]:
    """Yield the members whose start is in the log, which is not applied while no member leads."""
    for entry in core.entries_after(machine.index):
        if entry.data and not entry.type:
            with suppress(UnknownCommand):
                if type(body := machine.codec.decode(entry.data).body) is MemberPublish:
                    yield body.member


async def inquire_all(
    urls: Sequence[str], inquire: Inquire
) -> tuple[dict[str, PeerDescription], dict[str, str]]:
    """Query all URLs at once; return the answers and the reasons for failures, both by URL."""
    answers: dict[str, PeerDescription] = {}
    failures: dict[str, str] = {}
    for url, answer in zip(
        urls, await asyncio.gather(*map(inquire, urls), return_exceptions=True), strict=True
    ):
        if isinstance(answer, asyncio.CancelledError):
            raise answer
        if isinstance(answer, BaseException):
            failures[url] = str(answer) or type(answer).__name__
            continue
        try:
            answers[url] = decode_description(answer)
        except msgspec.DecodeError as error:
            failures[url] = str(error)
    return answers, failures


def publication(config: Config, identity: MemberIdentity, machine: Machine) -> MemberPublish | None:
    """Return the command that publishes this member's attributes; None if they are current."""
    record = machine.members.get(identity.member_id)
    urls = list(config.advertise_client_urls or config.listen_client_urls)
    has_peers = config.engine == "raft"
    command = MemberPublish(
        identity.member_id,
        config.name,
        urls,
        identity.directory_id,
        COMMAND_FORMAT,
        sorted(own_peer_urls(config)) if has_peers else [],
        config.counts_from_one,
    )
    # After a restore, publish even if nothing changed: the first command raises the revision above
    # all that the cluster issued before, so it must come before any client's.
    if record is not None and (record.peer_urls or not has_peers) and not machine.is_just_restored:
        facts = (record.name, record.client_urls, record.data_directory, record.format)
        if facts == (command.name, command.client_urls, command.data_directory, command.format):
            return None
    return command
