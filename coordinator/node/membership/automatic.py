"""Decides between creating and joining a cluster, for ``--initial-cluster-state auto``.

All pods of a StatefulSet get the same flags, so the flags cannot say which of the two is meant. An
empty data directory cannot either: it may be new, or have replaced one that was lost. So the member
asks the others, and waits for as long as their answers leave any doubt.

A listed member creates the cluster if all other listed members report having no data. A member that
was added but has never run joins; a voter first waits for other voters to confirm that. A member
waits if it has not been added, if it has run before and lost its data, or if too few members
respond.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, Final

from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello
from coordinator.net.peers.limits import TransportLimits
from coordinator.node.membership.bootstrap import (
    PAUSE_SECONDS,
    founder,
    initial_cluster,
    inquire_all,
    joiner,
    own_peer_urls,
    parse_initial_cluster,
)
from coordinator.raft import is_majority
from coordinator.wire.peer_description import FORMAT, PeerDescription, encode_description

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from coordinator.config import Config
    from coordinator.net.peers.interfaces import SnapshotSink
    from coordinator.node.environment import Environment
    from coordinator.node.membership.bootstrap import Inquire, Origin

_log = logging.getLogger("coordinator.node")

QUIET_SECONDS: Final = TransportLimits().handshake_s + 2 * TransportLimits().backoff_s_max
"""How long all initial members must answer that they know no cluster before they create one.

Members that were added later are not in ``--initial-cluster``. If only they have data left, their
attempts to connect are the only sign that the cluster exists. An attempt at a pod's former address
may have to time out before the next one starts.
"""
_CONTACTS_MAX: Final = 256
_EMPTY: Final = "the data directory at this address is empty"


class EmptyMember:
    """The `PeerHandler` of an initial member without data: it answers inquiries, and admits nobody.

    Args:
        member_id: The id that it would have in a new cluster.

    Attributes:
        contacts: The cluster and member ids of the members that it has been in contact with. They
            never expire, because a member that falls silent may only be restarting.
    """

    def __init__(self, member_id: int) -> None:
        self.member_id = member_id
        self.contacts: set[tuple[int, int]] = set()

    def record_contact(self, cluster: int, member: int) -> None:
        """Remember a member of an existing cluster."""
        if cluster and member and len(self.contacts) < _CONTACTS_MAX:
            self.contacts.add((cluster, member))

    def hello(self) -> PeerHello:
        """Return a hello without a cluster."""
        return PeerHello(PEER_FORMAT, 0, self.member_id, 0, 0)

    def admit(self, hello: PeerHello) -> str:
        """Refuse a member, and remember that there is one."""
        self.record_contact(hello.cluster, hello.member)
        return _EMPTY

    def describe(self) -> bytes:
        """Answer without a member id, but name a known cluster, so that nobody creates another."""
        cluster, _ = min(self.contacts, default=(0, 0))
        return encode_description(PeerDescription(FORMAT, cluster, 0, []))

    def open_snapshot(self, member: int, head: bytes) -> SnapshotSink:
        """Refuse a snapshot."""
        raise RuntimeError(_EMPTY)

    def received(self, member: int, frame: bytes) -> None:
        """Do nothing, as there are no links."""

    def linked(self, member: int) -> None:
        """Do nothing, as there are no links."""

    def unreachable(self, member: int) -> None:
        """Do nothing, as there are no links."""

    def process_died(self, member: int) -> None:
        """Do nothing, as there are no links."""

    def refused(self, member: int, reason: str) -> None:
        """Do nothing, as there are no links."""


async def create_or_join(config: Config, environment: Environment, inquire: Inquire) -> Origin:
    """Wait until a member with an empty data directory can safely create or join its cluster.

    It creates the cluster if it is an initial member and all other initial members answer that they
    have no data either, and none of them has been in contact with a member of an existing cluster.
    It joins an existing cluster as `join_if_safe` allows.

    Raises:
        ConfigError: The cluster flags are inconsistent.
        CannotListenForPeers: A peer address is in use.
    """
    cluster, own = parse_initial_cluster(config), own_peer_urls(config)
    others = [urls for name, urls in cluster.names_to_urls.items() if name != config.name]
    urls = dict.fromkeys(cluster.other_urls(config.name))
    async with AsyncExitStack() as listening:
        empty: EmptyMember | None = None
        if config.name in cluster.names_to_urls:
            initial_cluster(config)
            empty = EmptyMember(cluster.member_id(config.name))
            network = environment.open_network(config)
            listening.push_async_callback(network.close)
            await network.start(empty)
        now = asyncio.get_running_loop().time
        last_obstacle, quiet_since = "", 0.0
        while True:
            answers, failures = await inquire_all(list(urls), inquire)
            if empty:
                for answer in answers.values():
                    empty.record_contact(answer.cluster, answer.member)
            silent = [each for each in others if answers.keys().isdisjoint(each)]
            if any(answer.members for answer in answers.values()):
                outcome = join_if_safe(own, answers)
                if empty and not isinstance(outcome, str):
                    outcome = _sign_of_older_cluster(empty, outcome) or outcome
                if not isinstance(outcome, str):
                    return outcome
                obstacle = outcome
                urls |= dict.fromkeys(url for url in _listed_urls(answers) if url not in own)
            elif silent:
                reasons = "; ".join(
                    f"{url}: {failures[url].removeprefix(f'{url}: ')}"
                    for each in silent
                    for url in each
                )
                obstacle = f"not all initial members respond: {reasons}"
            elif empty and empty.contacts:
                obstacle = (
                    "no initial member has data, but a member of an existing cluster has "
                    "connected to this one: restore a backup, or stop that cluster's members and "
                    "restart this one to create an empty cluster"
                )
            elif empty is None or any(answer.cluster for answer in answers.values()):
                obstacle = "no initial member has the cluster's data yet"
            else:
                obstacle = "no initial member has data; listening for members that were added later"
                if obstacle != last_obstacle:
                    quiet_since = now()
                elif now() - quiet_since >= QUIET_SECONDS:
                    return founder(config, cluster)
            if obstacle != last_obstacle:
                last_obstacle = obstacle
                _log.warning("waiting to create or join a cluster: %s", obstacle)
            await asyncio.sleep(PAUSE_SECONDS)


def join_if_safe(own: Sequence[str], answers: Mapping[str, PeerDescription]) -> Origin | str:
    """Return the origin with which to join a cluster, or the reason to wait.

    A member may only take an id that has never run, because it would have forgotten that id's votes
    and entries. One answer is not enough for a voter: a member that lags behind may not know that
    the id has run, and would form a majority with it. So either all other voters must answer, or a
    majority of the voters must list the id as new. Such a majority overlaps any that has stored the
    id's first start, and it is also what the leader requires before it adds a voter. A member
    that has stored that start but not applied it yet refuses the new data directory afterwards.

    Args:
        own: This member's peer URLs.
        answers: The answers by peer URL; at least one lists members.
    """
    descriptions = [answer for answer in answers.values() if answer.members]
    if len({answer.cluster for answer in descriptions}) > 1:
        return "the members that respond belong to different clusters"
    records = [
        (member, answer)
        for answer in descriptions
        for member in answer.members
        if set(member.peer_urls) == set(own)
    ]
    if not records:
        return (
            f"no member of cluster {descriptions[0].cluster:016x} has the peer URLs "
            f"{','.join(own)}: add this member with coordctl member add"
        )
    # In doubt, only a learner's id may be taken: a learner does not vote.
    used = {
        member.member
        for member, _ in records
        if member.has_started or (member.has_started is None and not member.is_learner)
    }
    unused = [(member, answer) for member, answer in records if member.member not in used]
    if not unused:
        verb = "has" if any(member.has_started for member, _ in records) else "may have"
        return (
            f"member {records[0][0].member:016x} {verb} run at this address before, and its data "
            "is gone: remove it with coordctl member remove, then add it again with coordctl "
            "member add"
        )
    if len({member.member for member, _ in unused}) > 1:
        return "the members that respond disagree about this member's id"
    record, answer = unused[0]
    silent = [
        ",".join(member.peer_urls)
        for member in answer.members
        if not member.is_learner
        and member.member != record.member
        and answers.keys().isdisjoint(member.peer_urls)
    ]
    confirming = {each.member for member, each in unused if member.has_started is False}
    is_confirmed = all(is_majority(confirming, _voters(each)) for each in descriptions)
    if silent and not record.is_learner and not is_confirmed:
        return f"too few voters confirm that this voter is new; no answer from {', '.join(silent)}"
    return joiner(own, answer)


def _voters(answer: PeerDescription) -> set[int]:
    return {member.member for member in answer.members if not member.is_learner}


def _sign_of_older_cluster(empty: EmptyMember, origin: Origin) -> str:
    """Return why an initial member must not give its vote to a cluster that was just created.

    Another initial member may have created it just before a survivor of an older cluster made
    contact. Both clusters then have the same id, but the new one does not list the survivor.
    """
    listed = {(origin.cluster_id, member) for member in origin.peers}
    unlisted = empty.contacts - listed
    if origin.member_id != empty.member_id or not unlisted:
        return ""
    cluster, member = min(unlisted)
    return (
        f"member {member:016x} of cluster {cluster:016x} has made contact, but the other initial "
        "members do not list it: they may have created a second cluster"
    )


def _listed_urls(answers: Mapping[str, PeerDescription]) -> list[str]:
    """Return the peer URLs of all members that the answers list."""
    return [
        url for answer in answers.values() for member in answer.members for url in member.peer_urls
    ]
