"""Decides whether a member with an empty data directory creates a cluster, joins one, or waits.

An empty directory may be new, or have replaced one that was lost, and the flags are the same in
both cases. So the member asks the listed members, listens for calls from unlisted ones, and waits
for as long as any doubt remains.

If all listed members have no data and nobody calls, one of them creates the cluster with a random
id. Every other member joins, under a member id that has never run.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello
from coordinator.node.bootstrap.bootstrap import (
    Origin,
    founder,
    has_default_address,
    has_default_port,
    inquire_all,
    own_peer_urls,
)
from coordinator.raft import is_majority
from coordinator.wire.peer_description import FORMAT, PeerDescription, encode_description

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from coordinator.config import Config
    from coordinator.net.peers.interfaces import PeerNetwork, SnapshotSink
    from coordinator.node.bootstrap.initial_cluster import InitialCluster
    from coordinator.node.environment import Environment

_log = logging.getLogger("coordinator.node")

EMPTY: Final = "the data directory at this address is empty"
"""The reason with which a member without data refuses every link."""
PATIENCE_SECONDS: Final = 2.0
"""How long an obstacle lasts before it is logged, because members never start exactly together."""
PAUSE_SECONDS_MAX: Final = 0.5
"""The longest time between two rounds of inquiries; it grows while nothing changes."""
_CONTACTS_MAX: Final = 256
_REPLACE: Final = (
    "remove it with coordctl member remove, then add it again with coordctl member add"
)
_RECOVER: Final = (
    "if most members have lost their data, stop all survivors, restart the most recent one with "
    "--force-new-cluster and add the others to it with empty directories, or restore a backup"
)


class EmptyMember:
    """The `PeerHandler` of a member without data: it answers inquiries, and admits nobody.

    Args:
        may_create: Whether its flags allow it to create a cluster.

    Attributes:
        contacts: The cluster and member ids of the members that it has been in contact with. They
            never expire, because a member that falls silent may only be restarting.
    """

    def __init__(self, *, may_create: bool) -> None:
        self.may_create = may_create
        self.contacts: set[tuple[int, int]] = set()

    def record_contact(self, cluster: int, member: int) -> None:
        """Remember a member of an existing cluster."""
        if cluster and member and len(self.contacts) < _CONTACTS_MAX:
            self.contacts.add((cluster, member))

    def hello(self) -> PeerHello:
        """Return a hello without a cluster."""
        return PeerHello(PEER_FORMAT, 0, 0, 0, 0)

    def admit(self, hello: PeerHello) -> str:
        """Refuse a member, and remember that there is one."""
        self.record_contact(hello.cluster, hello.member)
        return EMPTY

    def describe(self) -> bytes:
        """Answer without a member id, but name a known cluster, so that nobody creates another."""
        cluster, _ = min(self.contacts, default=(0, 0))
        return encode_description(PeerDescription(FORMAT, cluster, 0, [], self.may_create))

    def open_snapshot(self, member: int, head: bytes) -> SnapshotSink:
        """Refuse a snapshot."""
        raise RuntimeError(EMPTY)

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


async def create_or_join(
    config: Config, cluster: InitialCluster | None, environment: Environment
) -> Origin:
    """Wait until a member with an empty data directory can safely create or join its cluster.

    Args:
        config: Its settings.
        cluster: The listed members; None for a single server.
        environment: Provides the network and the ids.

    Raises:
        CannotListenForPeers: A peer address is in use.
    """
    is_alone = config.initial_cluster_state != "existing" and (
        cluster is None or [*cluster.names_to_urls] == [config.name]
    )
    # A default server must start at once. `AddressGuard` stops it if a cluster calls.
    if not (is_alone and has_default_address(config)):
        async with aclosing(
            _FirstStart(config, cluster, environment.open_network(config))
        ) as start:
            if origin := await start.decide():
                return origin
    return founder(config, cluster, environment.random.getrandbits)


class _FirstStart:
    """The rounds of inquiries of one member without data."""

    def __init__(
        self, config: Config, cluster: InitialCluster | None, network: PeerNetwork
    ) -> None:
        listed = cluster.names_to_urls if cluster else {config.name: ()}
        is_listed = config.name in listed
        self._empty = EmptyMember(
            may_create=is_listed and config.initial_cluster_state != "existing"
        )
        self._own = listed.get(config.name) or own_peer_urls(config)
        self._others = [urls for name, urls in listed.items() if name != config.name]
        self._urls = dict.fromkeys(url for urls in self._others for url in urls)
        self._network = network
        self._listens_until = 0.0
        self._is_port_optional = not self._others and has_default_port(config)
        self.aclose = network.close

    async def decide(self) -> Origin | None:
        """Return the origin with which to join a cluster; None if this member must create it."""
        await self._network.start(self._empty, is_optional=self._is_port_optional)
        now = asyncio.get_running_loop().time
        self._listens_until = now() + self._network.redial_s
        obstacle, since, logged = None, 0.0, ""
        while True:
            outcome = await self._ask()
            if isinstance(outcome, Origin):
                return outcome
            if outcome != obstacle:
                obstacle, since = outcome, now()
            if not obstacle and now() - since >= self._network.redial_s:
                return None
            if now() - since >= PATIENCE_SECONDS + self._network.redial_s and obstacle != logged:
                _log.warning("waiting to create or join a cluster: %s", obstacle)
                logged = obstacle
            await asyncio.sleep(min(0.02 + (now() - since) / 10, PAUSE_SECONDS_MAX))

    async def _ask(self) -> Origin | str:
        """Return an origin for joining, a reason to wait, or "" if this member may create."""
        answers, failures = await inquire_all(list(self._urls), self._network.inquire)
        for answer in answers.values():
            self._empty.record_contact(answer.cluster, answer.member)
        if not any(answer.members for answer in answers.values()):
            return self._obstacle_to_creating(answers, failures)
        self._urls |= dict.fromkeys(url for url in _listed_urls(answers) if url not in self._own)
        outcome = join_if_safe(self._own, answers)
        has_served = any(each.has_started for one in answers.values() for each in one.members)
        if isinstance(outcome, str) or has_served:
            return outcome
        if asyncio.get_running_loop().time() < self._listens_until:
            return "listening for the members of an older cluster"
        return _sign_of_older_cluster(self._empty, outcome) or outcome

    def _obstacle_to_creating(
        self, answers: Mapping[str, PeerDescription], failures: Mapping[str, str]
    ) -> str:
        if silent := [urls for urls in self._others if answers.keys().isdisjoint(urls)]:
            reasons = "; ".join(
                f"{url}: {failures[url].removeprefix(f'{url}: ')}"
                for urls in silent
                for url in urls
            )
            return (
                f"not all listed members respond ({reasons}): start them. If they are lost for "
                "good, restore a backup, or leave them out of the list to create an empty cluster"
            )
        if self._empty.contacts:
            cluster, member = min(self._empty.contacts)
            return (
                f"member {member:016x} of cluster {cluster:016x} knows this address, but no listed "
                f"member has that cluster's data. To return this member to it, {_REPLACE}, and "
                f"restart it with the printed flags; {_RECOVER}. To create an empty cluster, stop "
                "that cluster's members and restart this one"
            )
        if informed := [url for url, answer in answers.items() if answer.cluster]:
            return f"{informed[0]} has been in contact with an existing cluster: follow its log"
        # All listed URLs count, so that members agree even if only some of them answer.
        willing = {url for url, answer in answers.items() if answer.may_create}
        creators = [url for urls in self._others if willing.intersection(urls) for url in urls]
        if self._empty.may_create:
            creators += self._own
        if not creators:
            return (
                "no listed member has data: restore a backup, or restart them with "
                "--initial-cluster-state new to create an empty cluster"
            )
        if min(creators) not in self._own:
            return f"{min(creators)} has not created the cluster yet: follow its log"
        return ""


def join_if_safe(own: Sequence[str], answers: Mapping[str, PeerDescription]) -> Origin | str:
    """Return the origin with which to join a cluster, or the reason to wait.

    A member may only take an id that has never run, because it would have forgotten that id's votes
    and entries. One answer is not enough for a voter: a member that lags behind may not know that
    the id has run, and would form a majority with it. So either all other voters must answer with
    whatever data they ever had, or a majority of the voters must list the id as new. Such a
    majority overlaps any that has stored the id's first start, and it is also what the leader
    requires before it adds a voter.

    Args:
        own: This member's peer URLs.
        answers: The answers by peer URL; at least one lists members.
    """
    descriptions = [answer for answer in answers.values() if answer.members]
    if len({answer.cluster for answer in descriptions}) > 1:
        clusters = ", ".join(
            f"{url} to {answer.cluster:016x}" for url, answer in answers.items() if answer.members
        )
        return (
            f"the members belong to different clusters ({clusters}): stop those of the cluster "
            "that you do not want"
        )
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
    used = {member.member for member, _ in records if member.has_started}
    unused = [(member, answer) for member, answer in records if member.member not in used]
    if not unused:
        name = f"member {records[0][0].member:016x}"
        return (
            f"{name} has run at this address before, and its data is gone: {_REPLACE}; {_RECOVER}"
        )
    if len({member.member for member, _ in unused}) > 1:
        return "the members disagree about this member's id until all of them have caught up"
    record, answer = unused[0]
    have_data = {each.member for each in descriptions}
    started = {
        member.member for each in descriptions for member in each.members if member.has_started
    }
    silent = [
        ",".join(member.peer_urls)
        for member in answer.members
        if not member.is_learner and member.member not in (record.member, *have_data)
        if member.member in started or answers.keys().isdisjoint(member.peer_urls)
    ]
    confirming = {each.member for _, each in unused}
    is_confirmed = all(is_majority(confirming, each.voters) for each in descriptions)
    if silent and not record.is_learner and not is_confirmed:
        return (
            f"too few voters confirm that this voter is new: start {', '.join(silent)}; {_RECOVER}"
        )
    peers = {member.member: tuple(member.peer_urls) for member in answer.members}
    del peers[record.member]
    return Origin(record.member, answer.cluster, peers=peers, is_joining=True)


def _sign_of_older_cluster(empty: EmptyMember, origin: Origin) -> str:
    """Return why a member must not give its vote to a cluster that has never served.

    That cluster may have been restored, or created just before a survivor of an older one called.
    """
    others = [contact for contact in empty.contacts if contact[0] != origin.cluster_id]
    if not others:
        return ""
    cluster, member = min(others)
    return (
        f"member {member:016x} of cluster {cluster:016x} knows this address, so "
        f"{origin.cluster_id:016x} may be a second cluster: stop the members of the cluster that "
        "you do not want, and restart this one"
    )


def _listed_urls(answers: Mapping[str, PeerDescription]) -> list[str]:
    """Return the peer URLs of all members that the answers list."""
    return [
        url for answer in answers.values() for member in answer.members for url in member.peer_urls
    ]
