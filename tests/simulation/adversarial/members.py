"""Requests membership changes carelessly, and checks that no leader accepts a harmful one."""

from __future__ import annotations

import random
from itertools import count
from typing import Any

from coordinator.node.node import Node
from coordinator.replica.effects import VALID_MS
from coordinator.replica.replica import Replica
from coordinator.state.machine import membership
from coordinator.state.machine.machine import Machine
from coordinator.wire.raft import ConfState, decode_conf_change
from coordinator_sdk.errors import NotApplied
from coordinator_sdk.protocol.cluster import MemberAdd, MemberPromote, MemberRemove
from tests.simulation.administration import MEMBERS_MAX, member_of
from tests.simulation.adversarial.calls import Calls
from tests.simulation.adversarial.machines import BareCluster
from tests.simulation.adversarial.steps import Steps
from tests.simulation.cluster import Host

OPERATOR = 100
"""The client ID of the changes that have a request ID."""


class Members:
    """The operator, who is deterred neither by failed members nor by changes in progress.

    Args:
        keeps_founders: Whether the first members stay, with any others that a rebuild may need.
    """

    def __init__(
        self,
        cluster: BareCluster,
        rng: random.Random,
        calls: Calls,
        steps: Steps,
        *,
        keeps_founders: bool,
    ) -> None:
        self._cluster = cluster
        self._rng = rng
        self._calls = calls
        self._stored_at = steps.stored_at
        self._kept = list(cluster.hosts) if keeps_founders else []
        self._configuration = ConfState()
        self._waits_for_trouble = rng.random() < 0.5 and not keeps_founders
        """Whether a learner stays one until some member fails."""
        self._sequences = count(1)
        self._newcomer: Host | None = None
        steps.on_entry.append(self._follow)
        steps.on_change.append(self._check)

    def change(self, host: Host, node: Node) -> None:
        """Ask a member for any change that fits the current members."""
        if changes := self._possible_changes():
            done = self._calls.expect(host, "a change", lambda outcome: None, times_out=False)
            # The origin carries the time of the request to `_check`.
            origin, client = str(self._cluster.loop.now), self._rng.choice((0, OPERATOR))
            sequence = next(self._sequences) if client else 0
            change = self._rng.choice(changes)
            node.propose(change, done=done, origin=origin, client=client, sequence=sequence)

    def _possible_changes(self) -> list[Any]:
        wanted, rng = self._cluster.wanted, self._rng
        learners = self._configuration.learners
        if learners and self._waits_for_trouble:
            now = self._cluster.loop.now
            if not any(self._has_failed(member_of(host), now) for host in wanted):
                return []
        changes: list[Any] = [MemberPromote(each) for each in learners] * 3
        if removable := [host for host in wanted if host not in self._kept]:
            changes.append(MemberRemove(member_of(rng.choice(removable))))
        if len(wanted) < MEMBERS_MAX:
            add = self._addition(is_learner=rng.random() < 0.8, promotes=rng.random() < 0.3)
            changes += [add, add]
        return changes

    def add_learner(self, host: Host, node: Node) -> None:
        """Ask a member to add a learner."""
        node.propose(self._addition(is_learner=True, promotes=False), done=lambda outcome: None)

    def _addition(self, *, is_learner: bool, promotes: bool) -> MemberAdd:
        new = self._newcomer = self._newcomer or self._cluster.add_host()
        urls = list(new.config.initial_advertise_peer_urls)
        return MemberAdd(
            urls,
            new.name,
            is_learner=is_learner,
            promote_when_ready=promotes,
            member=member_of(new),
        )

    def _follow(self, machine: Machine) -> None:
        """Mark the machines that have to run, according to the latest state."""
        if machine.conf_state == self._configuration:
            return
        cluster = self._cluster
        cluster.counts["membership changes"] += bool(self._configuration.voters)
        self._configuration = machine.conf_state
        for host in cluster.hosts:
            host.is_removed = member_of(host) not in membership.configured(machine.conf_state)
            host.is_leaving = member_of(host) in machine.removed
        if self._newcomer is not None and not self._newcomer.is_removed:
            if self._kept and not self._keeps_enough_for_rebuilds():
                self._kept.append(self._newcomer)
            self._newcomer = None
        voters = [cluster.host_of(voter).name for voter in machine.conf_state.voters]
        cluster.note(f"members {[host.name for host in cluster.wanted]}, voters {sorted(voters)}")

    def _keeps_enough_for_rebuilds(self) -> bool:
        """Return whether the kept members suffice to rebuild one of them.

        A rebuild needs a majority of the other voters that the damaged member last knew, even if
        some have been removed since. docs/operating/cluster.md states this limit. Learners count
        here, because they may be promoted.
        """
        return 2 * (len(self._kept) - 1) > len(self._cluster.wanted) - 1

    def _check(self, leader: Replica, data: bytes) -> None:
        machine, change = leader.machine, decode_conf_change(data)
        envelope = machine.codec.decode(change.context)
        body = envelope.body
        try:
            membership.check(machine, body)
        except NotApplied:
            return  # Every member will refuse it.
        before = machine.conf_state
        if type(body) is MemberAdd and len(before.voters) == 1:
            return  # A single voter may add a second one, which cannot run before that.
        after = membership.changed(before, change.changes[0])
        # An automatic promotion has waited for at most `VALID_MS`.
        since = float(envelope.origin or self._cluster.loop.now - VALID_MS / 1000)
        if self._has_majority(before, since) and not self._has_majority(after, since):
            self._cluster.complain(f"{body} is proposed, but leaves no working majority")

    def _has_majority(self, configuration: ConfState, since: float) -> bool:
        failed = [voter for voter in configuration.voters if self._has_failed(voter, since)]
        return 2 * len(failed) < len(configuration.voters)

    def _has_failed(self, member: int, since: float) -> bool:
        """Return whether a member is down or its disk hangs, and it has stored nothing lately."""
        host = self._cluster.host_of(member)
        is_unable = host.life is None or host.disk.stall_seconds > 0
        return is_unable and self._stored_at.get(member, 0) < since
