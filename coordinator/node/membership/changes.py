"""Membership changes on the leader: checks before a change, promotions, leadership transfer.

All members judge a committed change alike, by the replicated state. What only the leader knows
comes before: who can be reached, and how far each one's log reaches. That is asked here, before
the change is proposed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.access.authorize import authorize_command
from coordinator.grpc.texts import (
    BAD_TRANSFEREE,
    NOT_ENOUGH_STARTED,
    NOT_READY,
    TOO_MANY_LEARNERS,
    TRANSFER_TOOK_TOO_LONG,
    UNHEALTHY,
)
from coordinator.node.membership.bootstrap import own_peer_urls
from coordinator.raft import ProgressState
from coordinator.replica import membership
from coordinator.replica.effects import dropped, no_leader
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator_sdk.errors import (
    Conflict,
    CoordinatorError,
    NotApplied,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.protocol.cluster import MemberAdd, MemberPromote, MemberRemove

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.raft import RawNode
    from coordinator.replica.effects import Proposal
    from coordinator.replica.machine import Machine
    from coordinator.replica.replica import Replica
    from coordinator.storage.identity import MemberIdentity

READY_SHARE: Final = 0.9
"""The part of the leader's log that a learner must have to be promoted."""
CAUGHT_UP_ENTRIES: Final = 1000
"""How far a learner that is promoted by itself may lag behind."""

Transferred = Callable[["int | CoordinatorError"], None]
"""Told who leads now, or why the former leader still does."""


class _Transfer(Struct):
    former: int
    deadline_ms: int
    done: Transferred


class Membership:
    """The leader's part in changes of the members, and the transfer of leadership.

    Args:
        replica: Whose members.
        raw: Its consensus core.
        is_linked: Whether another member can be reached at the moment.
        schedule: Asks for a turn of the loop.
        election_timeout_ms: How long the core tries to hand leadership over.
        strict: Whether changes that would cost the quorum are refused.
        learners_max: Learners there may be at a time.
    """

    def __init__(
        self,
        replica: Replica,
        raw: RawNode,
        *,
        is_linked: Callable[[int], bool],
        schedule: Callable[[], None],
        election_timeout_ms: int,
        strict: bool = True,
        learners_max: int = 1,
    ) -> None:
        self._replica = replica
        self._raw = raw
        self._is_linked = is_linked
        self._schedule = schedule
        self._election_timeout_ms = election_timeout_ms
        self._strict = strict
        self._learners_max = learners_max
        self._promoted_ms: dict[int, int] = {}
        self._transfers: list[_Transfer] = []

    # ------------------------------------------------------------ before a change

    @staticmethod
    def concerns(body: Any) -> bool:
        """Whether a command has to be given to `admit` on the leader."""
        return type(body) in membership.CHANGES

    def admit(self, proposal: Proposal, proceed: Callable[[Proposal], None]) -> None:
        """Look at a change of the members on the leader, before it is proposed.

        A leader that is to be removed hands leadership over first; the new one removes it. A retry
        waits until its first try can no longer be among the entries that are not applied yet.

        Args:
            proposal: The change. Refused, its ``done`` is told.
            proceed: Takes what may be proposed: by this member if it still leads, else by the
                one that leads then.
        """
        if proposal.in_doubt:
            if self._raw.raft.pending_conf_index > self._raw.applied:
                self._replica.refuse(proposal, dropped(), is_final=False)
                return
            if self._was_applied(proposal) or self._common_refusal(proposal) is not None:
                proceed(proposal)  # The log tells the outcome, and for certain.
                return
        error = self.refusal(proposal)
        if error is not None:
            self._replica.refuse(proposal, error)
        elif self._removes_leader(proposal.body):

            def transferred(answer: int | CoordinatorError) -> None:
                if isinstance(answer, CoordinatorError):
                    self._replica.refuse(proposal, answer)
                else:
                    proceed(proposal)

            self.transfer(0, transferred)
        else:
            proceed(proposal)

    def refusal(self, proposal: Proposal) -> CoordinatorError | None:
        """Say why a change must not be proposed now; None if it may."""
        if self._was_applied(proposal):
            return None  # The log gives the outcome of the first try.
        return self._common_refusal(proposal) or self._leader_refusal(proposal.body)

    def _common_refusal(self, proposal: Proposal) -> CoordinatorError | None:
        """Say why all members would refuse a change."""
        machine = self._replica.machine
        try:
            if machine.auth.enabled:
                authorize_command(machine, proposal)
            membership.check(machine, proposal.body)
        except NotApplied as error:
            return error
        return None

    def _leader_refusal(self, body: Any) -> CoordinatorError | None:
        """Say why the leader refuses a change that the others would make."""
        machine = self._replica.machine
        try:
            if type(body) is MemberAdd:
                self._check_add(machine, body)
            elif type(body) is MemberRemove:
                self._check_remove(machine, body.member)
            elif type(body) is MemberPromote:
                self._check_promote(machine, body.member)
        except NotApplied as error:
            return error
        return None

    def _was_applied(self, proposal: Proposal) -> bool:
        if not proposal.client:
            return False
        table = self._replica.machine.requests
        try:
            stored = table.find(proposal.client, proposal.sequence, proposal.body)
        except (NotApplied, OutcomeUnknown):
            return True
        return stored is not None

    def _check_add(self, machine: Machine, body: MemberAdd) -> None:
        voters, learners = machine.conf_state.voters, machine.conf_state.learners
        if body.is_learner and len(learners) >= self._learners_max:
            raise Conflict(TOO_MANY_LEARNERS, limit=self._learners_max)
        if not self._strict:
            return
        started = self._started(machine, voters)
        # One that is alone may get a second: there is no other way to grow.
        if not body.is_learner and started <= (len(voters) + 1) // 2 and len(voters) > 1:
            raise Conflict(NOT_ENOUGH_STARTED)
        if not all(map(self._is_active, voters)):
            raise self._unhealthy(voters)

    def _check_remove(self, machine: Machine, member: int) -> None:
        voters = machine.conf_state.voters
        if not self._strict or member not in voters:
            return
        left = [voter for voter in voters if voter != member]
        if self._started(machine, left) <= len(left) // 2:
            raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")
        if not self._is_active(member):
            return  # It is no part of the quorum that works.
        if sum(map(self._is_active, left)) <= len(left) // 2:
            raise self._unhealthy(left)

    def _unhealthy(self, voters: Sequence[int]) -> Unavailable:
        silent = [f"{voter:016x}" for voter in voters if not self._is_active(voter)]
        return Unavailable(UNHEALTHY, silent=silent)

    def _check_promote(self, machine: Machine, member: int) -> None:
        progress = self._raw.progress
        learner, own = progress.get(member), progress.get(self._raw.id)
        if learner is None or own is None or learner.match < own.match * READY_SHARE:
            raise Conflict(NOT_READY, member=f"{member:016x}")
        voters = machine.conf_state.voters
        # The learner counts as started: it could not have caught up otherwise.
        if self._strict and self._started(machine, voters) < (len(voters) + 1) // 2:
            raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")

    def _started(self, machine: Machine, members: Sequence[int]) -> int:
        """Count who has taken part; this member does, whatever the table says."""
        own, table = self._raw.id, machine.members
        return sum(
            member == own or (member in table and table[member].is_started) for member in members
        )

    def _is_active(self, member: int) -> bool:
        return member == self._raw.id or self._is_linked(member)

    def _removes_leader(self, body: Any) -> bool:
        raw = self._raw
        return type(body) is MemberRemove and body.member == raw.id and raw.is_leader

    # ------------------------------------------------------------ transfer

    def transfer(self, to: int, done: Transferred) -> None:
        """Hand leadership over. Works on any member: a follower asks its leader.

        Args:
            to: A voter; 0 for the one that is the most up to date, or for this member if it
                does not lead.
            done: Called once: with the new leader, or with the error for which there is none.
        """
        raw = self._raw
        former = raw.lead
        try:
            if former == 0:
                raise no_leader()
            to = to or self._successor()
            if to not in self._replica.machine.conf_state.voters:
                raise Conflict(BAD_TRANSFEREE, member=f"{to:016x}")
        except CoordinatorError as error:
            done(error)
            return
        if to == former:
            done(former)
            return
        deadline_ms = self._replica.now_ms + 2 * self._election_timeout_ms
        self._transfers.append(_Transfer(former, deadline_ms, done))
        raw.transfer_leader(to)
        self._schedule()

    async def transfer_leadership(self, to: int = 0) -> int:
        """Hand leadership over and wait until another member leads.

        Args:
            to: As for `transfer`.

        Returns:
            Who leads now.

        Raises:
            NoLeader: Nobody leads.
            Conflict: ``to`` is no voter.
            Unavailable: It took too long, or there is nobody to take over.
        """
        answer: asyncio.Future[int | CoordinatorError] = asyncio.get_running_loop().create_future()

        def done(outcome: int | CoordinatorError) -> None:
            if not answer.done():
                answer.set_result(outcome)

        self.transfer(to, done)
        outcome = await answer
        if isinstance(outcome, CoordinatorError):
            raise outcome
        return outcome

    def _successor(self) -> int:
        """Choose who is to lead: the reachable voter with the longest log.

        Raises:
            Unavailable: There is none.
        """
        raw = self._raw
        voters = self._replica.machine.conf_state.voters
        if not raw.is_leader and raw.id in voters:
            return raw.id
        progress = raw.progress
        candidates = [
            (progress[voter].match, -voter)
            for voter in voters
            if voter not in (raw.id, raw.lead) and voter in progress and self._is_linked(voter)
        ]
        if not candidates:
            raise Unavailable("no other voter can be reached: there is nobody to take over")
        return -max(candidates)[1]

    def observe(self) -> None:
        """See whether a transfer has come to its end; to be called after every turn."""
        if not self._transfers:
            return
        raw, now_ms = self._raw, self._replica.now_ms
        waiting, self._transfers = self._transfers, []
        for transfer in waiting:
            if raw.lead not in (0, transfer.former):
                transfer.done(raw.lead)
            elif now_ms >= transfer.deadline_ms or (
                raw.is_leader and raw.raft.lead_transferee == 0
            ):
                transfer.done(Unavailable(TRANSFER_TOOK_TOO_LONG))
            else:
                self._transfers.append(transfer)

    # ------------------------------------------------------------ on its own

    def tick(self) -> None:
        """Promote the learners that asked for it and have caught up; to be called every tick."""
        self.observe()
        replica = self._replica
        if not replica.is_leader:
            self._promoted_ms.clear()
            return
        learners = replica.machine.conf_state.learners
        for member in learners:
            record = replica.machine.members.get(member)
            if record is None or not (record.promote_when_ready and record.is_started):
                continue
            if replica.now_ms < self._promoted_ms.get(member, 0) or not self._is_caught_up(member):
                continue
            self._promoted_ms[member] = replica.now_ms + self._election_timeout_ms
            replica.propose_internal(MemberPromote(member), "the learner has caught up")

    def _is_caught_up(self, member: int) -> bool:
        raw = self._raw
        learner = raw.progress.get(member)
        return (
            learner is not None
            and learner.state == ProgressState.REPLICATE
            and learner.match + CAUGHT_UP_ENTRIES >= raw.last_index
            and self._is_linked(member)
        )


def publication(config: Config, identity: MemberIdentity, machine: Machine) -> MemberPublish | None:
    """Give what a member has to make known of itself; None if all know it already."""
    record = machine.members.get(identity.member_id)
    urls = list(config.advertise_client_urls or config.listen_client_urls)
    has_peers = config.engine == "raft"
    command = MemberPublish(
        identity.member_id,
        config.name,
        urls,
        identity.directory_id,
        FORMAT,
        sorted(own_peer_urls(config)) if has_peers else [],
    )
    # The first command puts a restored cluster above its former lives: no client comes before it.
    if record is not None and (record.peer_urls or not has_peers) and not machine.is_reborn:
        facts = (record.name, record.client_urls, record.data_directory, record.format)
        if facts == (command.name, command.client_urls, command.data_directory, command.format):
            return None
    return command
