"""Decides between creating and joining a cluster, for ``--initial-cluster-state auto``.

All pods of a StatefulSet get the same flags, so the flags cannot say which of the two is meant. An
empty data directory cannot either: it may be new, or have replaced one that was lost. So the member
asks the others, and waits for as long as their answers leave any doubt.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, Final

from coordinator.node.membership.bootstrap import (
    PAUSE_SECONDS,
    founder,
    initial_cluster,
    inquire_all,
    joiner,
    own_peer_urls,
    parse_initial_cluster,
)
from coordinator.transport.interfaces import PEER_FORMAT, PeerHello
from coordinator.transport.limits import TransportLimits
from coordinator.wire.peer_description import FORMAT, PeerDescription, encode_description

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from coordinator.config import Config
    from coordinator.node.environment import Environment
    from coordinator.node.membership.bootstrap import Inquire, Origin
    from coordinator.transport.interfaces import SnapshotSink

_log = logging.getLogger("coordinator.node")

QUIET_SECONDS: Final = 2 * TransportLimits().backoff_s_max
"""How long no member must have dialled this one before it creates a cluster.

Members that were added later are not in ``--initial-cluster``. If only they have data left, their
attempts to connect are the only sign that the cluster exists.
"""
_EMPTY: Final = "the data directory at this address is empty"


class EmptyMember:
    """The `PeerHandler` of an initial member without data: it answers inquiries, and admits nobody.

    Args:
        member_id: The id that it would have in a new cluster, under which other members dial it.
    """

    def __init__(self, member_id: int) -> None:
        self._member_id = member_id
        self._now = asyncio.get_running_loop().time
        self._quiet_since = self._now()
        self.was_dialled = False

    @property
    def is_quiet(self) -> bool:
        """Whether it has listened for `QUIET_SECONDS` without being dialled."""
        return self._now() - self._quiet_since >= QUIET_SECONDS

    def hello(self) -> PeerHello:
        """Return a hello without a cluster."""
        return PeerHello(PEER_FORMAT, 0, self._member_id, 0, 0)

    def admit(self, hello: PeerHello) -> str:
        """Refuse a member, and remember that there is one."""
        self._quiet_since, self.was_dialled = self._now(), True
        return _EMPTY

    def describe(self) -> bytes:
        """Answer that this member belongs to no cluster."""
        return encode_description(PeerDescription(FORMAT, 0, 0, []))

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
    have no data either. It joins an existing cluster as `join_if_safe` allows.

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
        last_obstacle = ""
        while True:
            answers, failures = await inquire_all(list(urls), inquire)
            silent = [each for each in others if answers.keys().isdisjoint(each)]
            if any(answer.members for answer in answers.values()):
                outcome = join_if_safe(own, answers)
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
                obstacle = f"not all initial members answer: {reasons}"
            elif empty is None or any(answer.cluster for answer in answers.values()):
                obstacle = "no initial member has the cluster's data yet"
            elif empty.is_quiet:
                return founder(config, cluster)
            elif empty.was_dialled:
                obstacle = "no initial member has data, but a member of an existing cluster dials"
            else:
                obstacle = "no initial member has data; listening for members that were added later"
            if obstacle != last_obstacle:
                last_obstacle = obstacle
                _log.warning("waiting to create or join a cluster: %s", obstacle)
            await asyncio.sleep(PAUSE_SECONDS)


def join_if_safe(own: Sequence[str], answers: Mapping[str, PeerDescription]) -> Origin | str:
    """Return the origin with which to join a cluster, or the reason to wait.

    A member may only take an id that has never run, because it would have forgotten that id's votes
    and entries. A voter needs every other voter's answer for that: one that lags behind may not
    know that the id has run, and would form a majority with it.

    Args:
        own: This member's peer URLs.
        answers: The answers by peer URL; at least one lists members.
    """
    descriptions = [answer for answer in answers.values() if answer.members]
    if len({answer.cluster for answer in descriptions}) > 1:
        return "the members that answer belong to different clusters"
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
        return "the members that answer disagree about this member's id"
    record, answer = unused[0]
    silent = [
        ",".join(member.peer_urls)
        for member in answer.members
        if not member.is_learner
        and member.member != record.member
        and answers.keys().isdisjoint(member.peer_urls)
    ]
    if silent and not record.is_learner:
        return f"all voters must confirm that this voter is new; no answer from {', '.join(silent)}"
    return joiner(own, answer)


def _listed_urls(answers: Mapping[str, PeerDescription]) -> list[str]:
    """Return the peer URLs of all members that the answers list."""
    return [
        url for answer in answers.values() for member in answer.members for url in member.peer_urls
    ]
