"""Membership changes on the leader: checks before a change, promotions, leadership transfer.

All members validate a committed change alike, against the replicated state. Checks that need the
leader's knowledge, such as which members are reachable and how far their logs reach, run here
before the change is proposed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.replica.effects import dropped, no_leader
from coordinator.state.machine import membership
from coordinator.state.permissions.authorize import authorize_command
from coordinator.wire.etcd_texts import (
    BAD_TRANSFEREE,
    NOT_ENOUGH_STARTED,
    NOT_READY,
    TOO_MANY_LEARNERS,
    TRANSFER_TOOK_TOO_LONG,
    UNHEALTHY,
)
from coordinator_sdk.errors import (
    Conflict,
    CoordinatorError,
    NotApplied,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.protocol.cluster import MemberAdd, MemberPromote, MemberRemove

if TYPE_CHECKING:
    from coordinator.raft import RaftCore
    from coordinator.replica.effects import Proposal
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.machine import Machine

READY_SHARE: Final = 0.9
"""The fraction of the leader's log that a learner must have to be promoted."""
CAUGHT_UP_ENTRIES: Final = 1000
"""How many entries a learner may lag behind to be promoted automatically."""

Transferred = Callable[["int | CoordinatorError"], None]
"""Called with the new leader, or with the reason why the transfer failed."""


class _Transfer(Struct):
    former: int
    deadline_ms: int
    done: Transferred


class Membership:
    """Checks membership changes on the leader, promotes learners, and transfers leadership.

    Args:
        replica: This member's replica.
        core: Its Raft core.
        is_linked: Whether another member can be reached at the moment.
        schedule: Requests a turn of the node's loop.
        election_timeout_ms: How long the core attempts a leadership transfer.
        strict: Whether changes that would cost the quorum are refused.
        learners_max: Limit on the number of learners.
    """

    def __init__(
        self,
        replica: Replica,
        core: RaftCore,
        *,
        is_linked: Callable[[int], bool],
        schedule: Callable[[], None],
        election_timeout_ms: int,
        strict: bool = True,
        learners_max: int = 1,
    ) -> None:
        self._replica = replica
        self._core = core
        self._is_linked = is_linked
        self._schedule = schedule
        self._election_timeout_ms = election_timeout_ms
        self._strict = strict
        self._learners_max = learners_max
        self._promote_at_ms: dict[int, int] = {}
        self._transfers: list[_Transfer] = []

    # ------------------------------------------------------------ admission

    @staticmethod
    def concerns(body: Any) -> bool:
        """Return whether a command must pass `admit` on the leader."""
        return type(body) in membership.CHANGES

    def admit(self, proposal: Proposal, proceed: Callable[[Proposal], None]) -> None:
        """Check a membership change on the leader before it is proposed.

        A leader that is to be removed transfers leadership first, and the new leader removes it. A
        retry waits until its first attempt can no longer be among the unapplied entries.

        Args:
            proposal: The change. If it is refused, its ``done`` gets the error.
            proceed: Called with an admitted change, to propose it here or, if leadership has moved,
                at the new leader.
        """
        if proposal.in_doubt:
            if self._core.awaits_change:
                self._replica.refuse(proposal, dropped(), is_final=False)
                return
            if self._was_applied(proposal) or self._common_refusal(proposal) is not None:
                proceed(proposal)  # Applying the entry gives the definite outcome.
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
        """Return the error that refuses a change now; None if it may be proposed."""
        if self._was_applied(proposal):
            return None  # Applying the entry gives the outcome of the first attempt.
        return self._common_refusal(proposal) or self._leader_refusal(proposal.body)

    def _common_refusal(self, proposal: Proposal) -> CoordinatorError | None:
        """Return the error with which every member would refuse a change."""
        machine = self._replica.machine
        try:
            if machine.auth.enabled:
                authorize_command(machine, proposal)
            membership.check(machine, proposal.body)
        except NotApplied as error:
            return error.with_traceback(None)  # Its frames would form a cycle with the caller.
        return None

    def _leader_refusal(self, body: Any) -> CoordinatorError | None:
        """Return the error from the checks that only the leader can make."""
        machine = self._replica.machine
        try:
            if type(body) is MemberAdd:
                self._check_add(machine, body)
            elif type(body) is MemberRemove:
                self._check_remove(machine, body.member)
            elif type(body) is MemberPromote:
                self._check_promote(machine, body.member)
        except NotApplied as error:
            return error.with_traceback(None)  # Its frames would form a cycle with the caller.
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
        # A single voter may always add a second: there is no other way to grow.
        if not body.is_learner and started <= (len(voters) + 1) // 2 and len(voters) > 1:
            raise Conflict(NOT_ENOUGH_STARTED)
        if not all(map(self._is_active, voters)):
            raise self._unhealthy(voters)

    def _check_remove(self, machine: Machine, member: int) -> None:
        voters = machine.conf_state.voters
        if not self._strict or member not in voters:
            return
        others = [voter for voter in voters if voter != member]
        if self._started(machine, others) <= len(others) // 2:
            raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")
        if not self._is_active(member):
            return  # An unreachable member is not part of the working quorum.
        if sum(map(self._is_active, others)) <= len(others) // 2:
            raise self._unhealthy(others)

    def _unhealthy(self, voters: Sequence[int]) -> Unavailable:
        silent = [f"{voter:016x}" for voter in voters if not self._is_active(voter)]
        return Unavailable(UNHEALTHY, silent=silent)

    def _check_promote(self, machine: Machine, member: int) -> None:
        learner, own = self._core.match_of(member), self._core.match_of(self._core.id)
        if learner is None or own is None or learner < own * READY_SHARE:
            raise Conflict(NOT_READY, member=f"{member:016x}")
        voters = machine.conf_state.voters
        # The learner counts as started: it could not have caught up otherwise.
        if self._strict and self._started(machine, voters) < (len(voters) + 1) // 2:
            raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")

    def _started(self, machine: Machine, members: Sequence[int]) -> int:
        """Count the members that have ever started; this one always counts."""
        own, table = self._core.id, machine.members
        return sum(
            member == own or (member in table and table[member].is_started) for member in members
        )

    def _is_active(self, member: int) -> bool:
        return member == self._core.id or self._is_linked(member)

    def _removes_leader(self, body: Any) -> bool:
        core = self._core
        return type(body) is MemberRemove and body.member == core.id and core.is_leader

    # ------------------------------------------------------------ transfer

    def transfer(self, to: int, done: Transferred) -> None:
        """Transfer leadership. Works on any member: a follower asks its leader.

        Args:
            to: A voter; 0 for the most up-to-date one, or for this member if it does not lead.
            done: Called once, with the new leader or an error.
        """
        core = self._core
        former = core.lead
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
        core.transfer_leadership(to)
        self._schedule()

    async def transfer_leadership(self, to: int = 0) -> int:
        """Transfer leadership and wait until another member leads.

        Args:
            to: As for `transfer`.

        Returns:
            The new leader.

        Raises:
            NoLeader: There is no leader.
            Conflict: ``to`` is not a voter.
            Unavailable: The transfer timed out, or no voter can take over.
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
        """Choose the next leader: this voter, or else the reachable one with the longest log.

        Raises:
            Unavailable: There is none.
        """
        core = self._core
        voters = self._replica.machine.conf_state.voters
        if not core.is_leader and core.id in voters:
            return core.id
        candidates = [
            (core.match_of(voter) or 0, -voter)
            for voter in voters
            if voter not in (core.id, core.lead) and self._is_linked(voter)
        ]
        if not candidates:
            raise Unavailable("no other voter is reachable, so leadership cannot be transferred")
        return -max(candidates)[1]

    def observe(self) -> None:
        """Complete the transfers that have succeeded, failed or timed out."""
        if not self._transfers:
            return
        core, now_ms = self._core, self._replica.now_ms
        waiting, self._transfers = self._transfers, []
        for transfer in waiting:
            if core.lead not in (0, transfer.former):
                transfer.done(core.lead)
            elif now_ms >= transfer.deadline_ms or (core.is_leader and not core.successor):
                transfer.done(Unavailable(TRANSFER_TOOK_TOO_LONG))
            else:
                self._transfers.append(transfer)

    # ------------------------------------------------------------ automatic promotion

    def tick(self) -> None:
        """Check transfers, and promote the learners that asked for it and have caught up."""
        self.observe()
        replica = self._replica
        if not replica.is_leader:
            self._promote_at_ms.clear()
            return
        learners = replica.machine.conf_state.learners
        for member in learners:
            record = replica.machine.members.get(member)
            if record is None or not (record.promote_when_ready and record.is_started):
                continue
            if replica.now_ms < self._promote_at_ms.get(member, 0) or not self._is_caught_up(
                member
            ):
                continue
            self._promote_at_ms[member] = replica.now_ms + self._election_timeout_ms
            replica.propose_internal(MemberPromote(member), "the learner has caught up")

    def _is_caught_up(self, member: int) -> bool:
        core = self._core
        return (
            core.is_streaming_to(member)
            and (core.match_of(member) or 0) + CAUGHT_UP_ENTRIES >= core.last_index
            and self._is_linked(member)
        )
