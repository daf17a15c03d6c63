"""Determines a member's id and cluster at its first start.

The result is stored in the data directory, and later starts ignore the cluster flags.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.config import ConfigError
from coordinator.node.membership.discovery import discover
from coordinator.node.membership.initial_cluster import InitialCluster, peer_url
from coordinator.node.membership.srv import advertised_peer_urls
from coordinator.state.machine import membership
from coordinator.state.machine.members import Member
from coordinator.wire.command import FORMAT as COMMAND_FORMAT
from coordinator.wire.command import MemberPublish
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

TRIES_MAX: Final = 60
"""Rounds of inquiries before a joining member gives up."""
WRONG_ANSWERS_MAX: Final = 5
"""Rounds with mismatching answers before it gives up; a peer may lag behind a recent change."""
PAUSE_SECONDS: Final = 0.5


class CannotJoin(Exception):
    """The cluster can't be joined with the given flags; the message says why."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The identity of a member at its first start.

    Attributes:
        member_id: Its id.
        cluster_id: Id of its cluster.
        members: The initial members of a new cluster; empty if this member is alone or joins.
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


def may_run_without_peers(config: Config, peers: Mapping[int, object]) -> bool:
    """Return whether a member may run although another process has taken its peer port.

    That requires that it has no peers, and that the URLs are the defaults.
    """
    return not peers and config.origins.get("listen_peer_urls", "default") == "default"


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
            raise ConfigError(
                [
                    (
                        "--initial-cluster-state existing: requires --initial-cluster, listing all "
                        "members"
                    )
                ]
            )
        return None
    cluster = parse_initial_cluster(config)
    named = cluster.names_to_urls.get(config.name)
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


async def find_origin(
    config: Config, draw: Callable[[int], int], inquire: Inquire | None
) -> Origin:
    """Determine this member's identity at its first start.

    Args:
        config: Its settings.
        draw: Returns the given number of random bits.
        inquire: Queries the members of the cluster to join.

    Raises:
        ConfigError: The settings are inconsistent.
        CannotJoin: The cluster can't be joined with these settings.
    """
    cluster = await discover(config) or initial_cluster(config)
    if cluster is None:
        if os.environ.get("ETCD_INITIAL_CLUSTER"):
            _log.warning(
                "ETCD_INITIAL_CLUSTER is ignored, so this member creates a separate cluster; to "
                "join one, start with an empty data directory and --initial-cluster"
            )
        return Origin(draw(62) + 1, draw(62) + 1)
    if config.initial_cluster_state == "new":
        return founder(config, cluster)
    assert inquire is not None, "nobody can be asked without a network"
    return await join(cluster, config.name, inquire)


def founder(config: Config, cluster: InitialCluster) -> Origin:
    """Return the origin of one of the initial members of a cluster."""
    members = tuple(
        Member(cluster.member_id(name), name if cluster.has_names else "", [], 0, 0, sorted(urls))
        for urls, name in sorted((urls, name) for name, urls in cluster.names_to_urls.items())
    )
    return Origin(cluster.member_id(config.name), cluster.cluster_id, members)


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
    # After a restart the state lags behind the log until a leader commits it again, so the entry by
    # which a member has started may not be applied yet.
    is_current = core.last_index <= machine.index or (core.lead != 0 and machine.term == core.term)

    def has_started(member: int) -> bool | None:
        if machine.members[member].is_started or member == core.lead:
            return True
        return False if is_current else None

    members = [
        DescribedMember(
            info.member,
            info.name,
            info.peer_urls,
            info.is_learner,
            has_started(info.member),
        )
        for info in membership.member_infos(machine)
    ]
    return encode_description(
        PeerDescription(FORMAT, identity.cluster_id, identity.member_id, members)
    )


async def join(
    cluster: InitialCluster,
    name: str,
    inquire: Inquire,
    *,
    pause_s: float = PAUSE_SECONDS,
    tries_max: int = TRIES_MAX,
) -> Origin:
    """Ask the members of an existing cluster for this member's identity.

    Args:
        cluster: From ``--initial-cluster``: all members, including this one.
        name: This member's name.
        inquire: Queries one member.
        pause_s: Time between two rounds, in seconds.
        tries_max: Rounds before giving up.

    Raises:
        CannotJoin: No member answers, this member has not been added, or it may have run before and
            the flags list other peers than the cluster has.
    """
    own = cluster.names_to_urls[name]
    other_urls = cluster.other_urls(name)
    if not other_urls:
        raise CannotJoin("--initial-cluster lists no other member, so there is no cluster to join")
    problem, wrong_answers = "", 0
    for round_number in range(tries_max):
        if round_number:
            await asyncio.sleep(pause_s)
        answers, failure = await _ask(other_urls, inquire)
        if round_number == 0 and not answers:
            _log.info("waiting for an answer from one of %s", ", ".join(other_urls))
        for answer in answers:
            problem = _mismatch(cluster, own, answer)
            if not problem:
                return joiner(own, answer)
        # The members may have changed since `member add` printed the flags.
        if listing := _listing_as_new(own, answers):
            _log.warning("--initial-cluster differs from the cluster's members; using the latter")
            return joiner(own, listing)
        if not answers:
            problem = problem or failure
            continue
        wrong_answers += 1
        if wrong_answers == WRONG_ANSWERS_MAX:
            break
    raise CannotJoin(problem)


async def rejoin(
    cluster: InitialCluster,
    name: str,
    identity: MemberIdentity,
    inquire: Inquire,
    *,
    pause_s: float = PAUSE_SECONDS,
    tries_max: int = TRIES_MAX,
) -> dict[int, tuple[str, ...]]:
    """Find the peers of a member that was stopped before it received any state.

    Its identity was fixed at the first start. Membership may have changed since, so the flags only
    say which URLs to ask and are not checked against the answers.

    Args:
        cluster: From ``--initial-cluster``: the members to ask.
        name: This member's name.
        identity: Its stored identity.
        inquire: Queries one member.
        pause_s: Time between two rounds, in seconds.
        tries_max: Rounds before giving up.

    Returns:
        The peer URLs of the other members by id.

    Raises:
        CannotJoin: No member answers, or none that answers knows this member.
    """
    other_urls = cluster.other_urls(name)
    problem, wrong_answers = "", 0
    for round_number in range(tries_max):
        if round_number:
            await asyncio.sleep(pause_s)
        answers, problem = await _ask(other_urls, inquire)
        wrong_answers += bool(answers)
        for answer in answers:
            peers = _peer_urls(answer)
            if answer.cluster == identity.cluster_id and identity.member_id in peers:
                del peers[identity.member_id]
                return peers
            problem = (
                f"the data directory belongs to member {identity.member_id:016x} of cluster "
                f"{identity.cluster_id:016x}, which cluster {answer.cluster:016x} does not know: "
                "start with an empty data directory"
            )
        if wrong_answers == WRONG_ANSWERS_MAX:
            break
    raise CannotJoin(problem)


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


async def _ask(urls: Sequence[str], inquire: Inquire) -> tuple[list[PeerDescription], str]:
    """Return the answers that list members, and an error text in case there are none."""
    answers, failures = await inquire_all(urls, inquire)
    reasons = [
        f"{url}: {failures.get(url, 'has not joined the cluster yet either')}" for url in urls
    ]
    return [answer for answer in answers.values() if answer.members], (
        "could not retrieve cluster information from the given URLs: " + "; ".join(reasons)
    )


def _mismatch(cluster: InitialCluster, own: Iterable[str], answer: PeerDescription) -> str:
    """Describe how an answer contradicts the flags; empty if it does not."""
    given = {frozenset(urls) for urls in cluster.names_to_urls.values()}
    existing = {frozenset(member.peer_urls) for member in answer.members}
    if frozenset(own) not in existing:
        return (
            f"no member of cluster {answer.cluster:016x} has the peer URLs {','.join(own)}: add "
            "this member first, with coordctl member add"
        )
    if len(given) != len(existing):
        return (
            "error validating peerURLs: member count is unequal: --initial-cluster names "
            f"{len(given)}, cluster {answer.cluster:016x} has {len(existing)}"
        )
    if given != existing:
        unmatched = sorted(url for urls in given - existing for url in urls)
        return (
            "error validating peerURLs: unmatched member while checking PeerURLs: no member of "
            f"cluster {answer.cluster:016x} is reached at {','.join(unmatched)}"
        )
    return ""


def _listing_as_new(
    own: Sequence[str], answers: Sequence[PeerDescription]
) -> PeerDescription | None:
    """Return an answer that lists this member, if all that do agree that it has never run."""
    records = [
        (member, answer)
        for answer in answers
        for member in answer.members
        if set(member.peer_urls) == set(own)
    ]
    identities = {(answer.cluster, member.member) for member, answer in records}
    if len(identities) != 1 or any(member.has_started is not False for member, _ in records):
        return None
    _, answer = records[0]
    return answer


def joiner(own: Sequence[str], answer: PeerDescription) -> Origin:
    """Return the origin of the member that an answer lists with these peer URLs."""
    ours = next(member for member in answer.members if set(member.peer_urls) == set(own))
    peers = _peer_urls(answer)
    del peers[ours.member]
    return Origin(ours.member, answer.cluster, peers=peers, is_joining=True)


def _peer_urls(answer: PeerDescription) -> dict[int, tuple[str, ...]]:
    return {member.member: tuple(member.peer_urls) for member in answer.members}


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
    )
    # After a restore, publish even if nothing changed: the first command raises the revision above
    # all that the cluster issued before, so it must come before any client's.
    if record is not None and (record.peer_urls or not has_peers) and not machine.is_just_restored:
        facts = (record.name, record.client_urls, record.data_directory, record.format)
        if facts == (command.name, command.client_urls, command.data_directory, command.format):
            return None
    return command
