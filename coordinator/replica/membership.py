"""Changes of the members: what is proposed for one, and what a committed one does.

A change is an entry of its own kind: the consensus core finds in it whose vote is to count,
and the state machine finds the command, as the envelope in its context. All members judge a
committed change alike, by the replicated state. One that is refused is taken up by the core as
a change of nobody, and its refusal is its outcome, as for any command: a retry gets the outcome
of the first try.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from msgspec.structs import replace

from coordinator.grpc.texts import (
    MEMBER_EXISTS,
    MEMBER_NOT_FOUND,
    NOT_ENOUGH_STARTED,
    NOT_LEARNER,
    URL_EXISTS,
)
from coordinator.keyspace.check import check_id
from coordinator.replica.members import Member
from coordinator.wire.raft import ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState
from coordinator_sdk.errors import AlreadyExists, Conflict, InvalidRequest, NotApplied, NotFound
from coordinator_sdk.protocol.cluster import (
    MemberAdd,
    MemberChangeResult,
    MemberInfo,
    MemberPromote,
    MemberRemove,
    MemberUpdate,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.replica.machine import Machine
    from coordinator.replica.requests import Outcome
    from coordinator.wire.command import Envelope
    from coordinator.wire.raft import AnyConfChange

CHANGES: Final[tuple[type[Any], ...]] = (MemberAdd, MemberRemove, MemberPromote)
"""Commands that travel as a configuration change."""

_NOBODY: Final = ConfChangeV2(changes=(ConfChangeSingle(ConfChangeType.ADD_NODE, 0),))


class Decision(NamedTuple):
    """What all members do with a committed change.

    Attributes:
        change: What the consensus core takes up.
        envelope: The command, unless it is void: a refusal of a retry, or a change without one.
        outcome: The refusal or the outcome of an earlier try; None for a change that holds.
    """

    change: AnyConfChange
    envelope: Envelope[Any] | None
    outcome: Outcome | None


def conf_change_of(body: Any) -> ConfChangeV2:
    """Give the configuration change that a command is proposed as, still without its context.

    Args:
        body: One of `CHANGES`.
    """
    if type(body) is MemberRemove:
        kind = ConfChangeType.REMOVE_NODE
    elif type(body) is MemberAdd and body.is_learner:
        kind = ConfChangeType.ADD_LEARNER_NODE
    else:
        kind = ConfChangeType.ADD_NODE
    return ConfChangeV2(changes=(ConfChangeSingle(kind, body.member),))


def decide(machine: Machine, change: AnyConfChange) -> Decision:
    """Judge a committed change by the replicated state.

    Returns:
        What to give to the consensus core; `Machine.apply_conf_change` takes the rest.

    Raises:
        UnknownCommand: This program is too old for the log.
    """
    if not change.context:
        return Decision(change, None, None)
    envelope = machine.codec.decode(change.context)
    machine.clock_ms = max(machine.clock_ms, envelope.clock_ms)
    if envelope.client and (outcome := machine.earlier_outcome(envelope)) is not None:
        return Decision(_NOBODY, None, outcome)
    if machine.auth.enabled and (refused := machine.refused(envelope)) is not None:
        return Decision(_NOBODY, envelope, refused)
    try:
        check(machine, envelope.body)
    except NotApplied as error:
        return Decision(_NOBODY, envelope, machine.refusal(error))
    return Decision(change, envelope, None)


def check(machine: Machine, body: Any) -> None:
    """Refuse what does not fit the members there are; what holds on all members alike.

    Raises:
        InvalidRequest: The id is none.
        AlreadyExists: The id or an address is taken, or the id was removed.
        NotFound: There is no such member.
        Conflict: It is no learner, or no voter would be left.
    """
    member = body.member
    if type(body) is MemberAdd:
        check_id(member, "member")
        if member in machine.members or member in configured(machine.conf_state):
            raise AlreadyExists(MEMBER_EXISTS, member=f"{member:016x}")
        if member in machine.removed:
            raise AlreadyExists(MEMBER_EXISTS, member=f"{member:016x}", removed=True)
        check_urls(machine, body.peer_urls)
        return
    if member not in machine.members and member not in configured(machine.conf_state):
        raise NotFound(MEMBER_NOT_FOUND, member=f"{member:016x}")
    if type(body) is MemberPromote and member not in machine.conf_state.learners:
        raise Conflict(NOT_LEARNER, member=f"{member:016x}")
    if type(body) is MemberRemove and machine.conf_state.voters == (member,):
        raise Conflict(NOT_ENOUGH_STARTED, member=f"{member:016x}")


def check_urls(machine: Machine, urls: Sequence[str], member: int = 0) -> None:
    """Refuse addresses at which another member is reached.

    Raises:
        AlreadyExists: One is taken. For a member that has not come yet, it is taken for the
            same one being added again.
    """
    for other in machine.members.values():
        if other.member == member:
            continue
        taken = [url for url in urls if url in other.peer_urls]
        if taken:
            text = URL_EXISTS if other.is_started or member else MEMBER_EXISTS
            raise AlreadyExists(text, peer_url=taken[0], member=f"{other.member:016x}")


def take_up(machine: Machine, body: Any, former: ConfState) -> MemberChangeResult:
    """Change the table of the members, after the configuration has changed from ``former``."""
    member = body.member
    if type(body) is MemberRemove:
        gone = member_info(machine, _record_of(machine, member))
        gone.is_learner = member in former.learners
        machine.members.pop(member, None)
        machine.removed[member] = None
        _clear_alarms(machine, member)
        machine.note_member(member)
        return MemberChangeResult(gone, member_infos(machine))
    if type(body) is MemberAdd:
        promote = body.is_learner and body.promote_when_ready
        return _store(machine, Member(member, body.name, [], 0, 0, sorted(body.peer_urls), promote))
    return _store(machine, replace(_record_of(machine, member), promote_when_ready=False))


def take_attendance(machine: Machine, here: Sequence[int], gone: Sequence[int]) -> None:
    """Change the replicas of a cluster whose log another system keeps.

    Nobody is asked for a vote there, so who is gone may come back under the same id.

    Raises:
        InvalidRequest: The members vote here, or no member can have such an id.
    """
    if not machine.has_shared_log:
        raise InvalidRequest("here members are added and removed by a vote")
    for member in here:
        check_id(member, "here")
    former = machine.conf_state
    voters = {*former.voters, *here}.difference(gone)
    machine.conf_state = ConfState(voters=tuple(sorted(voters)))
    for member in gone:
        _clear_alarms(machine, member)
        if machine.members.pop(member, None) is not None:
            machine.note_member(member)
    if machine.conf_state != former:
        machine.members_version += 1
        machine.note_effect(machine.conf_state)
    machine.raise_format()


def update(machine: Machine, body: MemberUpdate) -> MemberChangeResult:
    """Change the addresses of a member.

    Raises:
        NotFound: There is no such member.
        AlreadyExists: Another member is reached there.
    """
    member = body.member
    check(machine, body)
    check_urls(machine, body.peer_urls, member)
    return _store(machine, replace(_record_of(machine, member), peer_urls=sorted(body.peer_urls)))


def member_info(machine: Machine, member: Member) -> MemberInfo:
    """Describe a member to clients."""
    return MemberInfo(
        member.member,
        member.name,
        member.peer_urls,
        member.client_urls,
        member.member in machine.conf_state.learners,
        member.is_started,
        member.promote_when_ready,
    )


def member_infos(machine: Machine) -> list[MemberInfo]:
    """Describe all members to clients, by id."""
    return [member_info(machine, member) for _, member in sorted(machine.members.items())]


def peer_urls(machine: Machine, own: int) -> dict[int, tuple[str, ...]]:
    """Give the addresses of all members but ``own``, for the transport."""
    return {
        member: tuple(record.peer_urls)
        for member, record in sorted(machine.members.items())
        if member != own
    }


def configured(state: ConfState) -> tuple[int, ...]:
    """Give all members of a configuration, voters and learners."""
    return state.voters + state.learners + state.voters_outgoing


def _record_of(machine: Machine, member: int) -> Member:
    """Return a member's record; an empty one if it has never published itself."""
    return machine.members.get(member) or Member(member, "", [], 0, 0)


def _store(machine: Machine, record: Member) -> MemberChangeResult:
    machine.members[record.member] = record
    machine.note_member(record.member)
    return MemberChangeResult(member_info(machine, record), member_infos(machine))


def _clear_alarms(machine: Machine, member: int) -> None:
    for alarm in [alarm for alarm in machine.alarms if alarm[0] == member]:
        del machine.alarms[alarm]
