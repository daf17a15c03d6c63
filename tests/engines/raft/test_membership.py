"""Membership changes and leadership transfer, which the leader decides from who is reachable and
caught up."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from coordinator.engines.raft.membership_changes import CAUGHT_UP_ENTRIES, Membership
from coordinator.node.bootstrap.bootstrap import publication
from coordinator.node.cluster_view import MemberRemoved, MembershipEnded
from coordinator.state.machine.machine import Machine
from coordinator.storage.identity import MemberIdentity
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator.wire.etcd_texts import (
    BAD_TRANSFEREE,
    MEMBER_NOT_FOUND,
    NOT_ENOUGH_STARTED,
    NOT_LEARNER,
    NOT_READY,
    TOO_MANY_LEARNERS,
    TRANSFER_TOOK_TOO_LONG,
    UNHEALTHY,
)
from coordinator_sdk.errors import (
    Conflict,
    CoordinatorError,
    NoLeader,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.protocol.cluster import (
    ClientRegister,
    MemberAdd,
    MemberPromote,
    MemberRemove,
    MemberUpdate,
)
from coordinator_sdk.protocol.kv import Put
from tests.node.replicas import Replicas
from tests.node.running import config, running
from tests.replica.cores import core_of, forget_leader

URL = "http://127.0.0.1:2390"
LEARNER = MemberAdd([URL], member=4)
VOTER = MemberAdd([URL], is_learner=False, member=4)


def unstarted(group: Replicas, *members: int) -> None:
    """Let members be some that never came."""
    group.down.update(members)
    for replica in group.by_id.values():
        for member in members:
            replica.machine.members[member].data_directory = 0


# ---------------------------------------------------------------- before a change


def test_a_healthy_cluster_accepts_membership_changes():
    """With all members reachable, learners and voters may be added and members removed."""
    for body in (LEARNER, VOTER, MemberRemove(2)):
        assert Replicas(3).refusal(body) == ""


def test_a_single_voter_can_add_a_member_but_not_be_removed():
    """A lone voter may get a second one, and is never removed."""
    assert Replicas(1).refusal(VOTER) == ""
    assert Replicas(1).refusal(LEARNER) == ""
    assert Replicas(1).refusal(MemberRemove(1)) == NOT_ENOUGH_STARTED


def test_a_new_voter_does_not_count_as_reachable():
    """With one of three voters down, a fourth would cost the quorum, but a learner would not."""
    group = Replicas(3)
    group.down = {3}
    assert group.refusal(VOTER) == UNHEALTHY
    assert group.refusal(LEARNER) == ""


def test_adding_a_voter_needs_enough_started_members():
    """A new voter is refused if so few members have ever started that it would make a quorum
    impossible."""
    group = Replicas(3)
    unstarted(group, 3)
    group.execute(Put(b"a", b"1"))
    assert group.refusal(VOTER) == NOT_ENOUGH_STARTED
    assert group.refusal(LEARNER) == ""


def test_the_number_of_learners_is_limited():
    """There are never more learners than allowed."""
    group = Replicas(3)
    group.execute(LEARNER)
    assert group.refusal(MemberAdd(["http://127.0.0.1:1"], member=5)) == TOO_MANY_LEARNERS
    assert group.refusal(MemberAdd(["http://127.0.0.1:1"], is_learner=False, member=5)) == ""


def test_a_live_voter_is_not_removed_while_another_is_down():
    """The members left after a removal must have a quorum; a member that is down may be removed."""
    group = Replicas(3)
    group.down = {3}
    assert group.refusal(MemberRemove(2)) == UNHEALTHY
    unstarted(group, 3)
    assert group.refusal(MemberRemove(2)) == NOT_ENOUGH_STARTED
    assert group.refusal(MemberRemove(3)) == ""


def test_a_learner_can_always_be_removed():
    """Removing a learner never costs the quorum, whichever members are down."""
    group = Replicas(3)
    group.execute(LEARNER)
    group.down = {3}
    assert group.refusal(MemberRemove(4)) == ""


def test_the_strict_check_can_be_switched_off():
    """Without the strict check, only changes that every member would reject are refused."""
    for body, error in ((VOTER, ""), (MemberRemove(2), ""), (MemberRemove(9), MEMBER_NOT_FOUND)):
        group = Replicas(3, strict=False)
        group.down = {3}
        assert group.refusal(body) == error


def test_a_learner_must_catch_up_before_promotion():
    """A learner that is far behind is not promoted, even if the quorum does not need it."""
    group = Replicas(3, others=[4])
    group.down = {4}
    group.execute(LEARNER)
    assert group.refusal(MemberPromote(4)) == NOT_READY
    assert group.refusal(MemberPromote(2)) == NOT_LEARNER
    assert group.refusal(MemberPromote(9)) == MEMBER_NOT_FOUND
    group.down = set()
    group.tick(2)
    group.down = {4}
    core_of(group.leader).propose([b""] * (CAUGHT_UP_ENTRIES + 1))
    assert group.refusal(MemberPromote(4)) == NOT_READY
    group.down = set()
    assert group.refusal(MemberPromote(4)) == ""


def test_the_retry_of_an_applied_change_is_not_checked():
    """The retry of an applied change skips the check and gets the first outcome."""
    group = Replicas(3)
    group.execute(ClientRegister(11))
    who = {"client": 11, "sequence": 1}
    first = group.execute(MemberRemove(3), **who)
    assert group.refusal(MemberRemove(3)) == MEMBER_NOT_FOUND
    assert group.refusal(MemberRemove(3), **who) == ""
    assert group.execute(MemberRemove(3), **who) == first


def test_only_membership_changes_are_checked():
    """Commands that do not change the configuration are not checked."""
    assert Membership.concerns(MemberRemove(1))
    assert not Membership.concerns(MemberUpdate(1, [URL]))
    assert not Membership.concerns(Put(b"a", b"1"))


# ---------------------------------------------------------------- promotion


def test_a_learner_is_promoted_automatically():
    """A learner that asked for promotion becomes a voter once it has started and caught up."""
    group = Replicas(3, others=[4])
    group.down = {4}
    group.execute(MemberAdd([URL], promote_when_ready=True, member=4))
    group.tick(5)
    assert group.leader.machine.conf_state.learners == (4,)
    group.down = set()
    group.tick(3)
    assert group.leader.machine.conf_state.learners == (4,)
    group.execute(MemberPublish(4, "fourth", [], 44))
    group.tick(1)
    for replica in group.by_id.values():
        assert replica.machine.conf_state.voters == (1, 2, 3, 4)
    index = group.leader.machine.index
    group.tick(30)
    assert group.leader.machine.index == index


def test_a_learner_is_promoted_only_on_request():
    """A learner that did not ask for it is not promoted."""
    group = Replicas(3, others=[4])
    group.execute(LEARNER)
    group.execute(MemberPublish(4, "fourth", [], 44))
    group.tick(20)
    assert group.leader.machine.conf_state.learners == (4,)


# ---------------------------------------------------------------- transfer


def transfer(group: Replicas, to: int = 0, member: int = 1) -> list[int | CoordinatorError]:
    """Ask a member to hand leadership over; gives the list that the answer comes to."""
    answers: list[int | CoordinatorError] = []
    group.memberships[member].transfer(to, answers.append)
    group.settle()
    return answers


def test_leadership_moves_to_the_named_voter():
    """Leadership moves to the named voter, whether the leader or another member was asked."""
    group = Replicas(3)
    assert transfer(group, 3) == [3]
    assert group.leader.status.id == 3
    assert transfer(group, 2, member=1) == [2]
    assert transfer(group, 2, member=2) == [2]
    assert transfer(group, 0, member=3) == [3]


def test_leadership_moves_to_the_longest_log_by_default():
    """Without a named target, leadership moves to the reachable voter with the longest log."""
    group = Replicas(3)
    group.down = {2}
    group.execute(Put(b"a", b"1"))
    group.down = set()
    core = core_of(group.leader)
    lagging, current = core.match_of(2), core.match_of(3)
    assert lagging is not None
    assert current is not None
    assert lagging < current
    assert transfer(group) == [3]
    group.down = {1}
    assert transfer(group, member=3) == [2]


def test_a_transfer_without_a_successor_fails():
    """A leader without a possible successor reports that, and keeps leading."""
    group = Replicas(1)
    [error] = transfer(group)
    assert isinstance(error, Unavailable)
    group = Replicas(3)
    group.down = {2, 3}
    [error] = transfer(group)
    assert isinstance(error, Unavailable)
    group.down = set()
    group.execute(Put(b"a", b"1"))


def test_leadership_is_not_transferred_to_a_learner():
    """Only a voter can receive leadership."""
    group = Replicas(3, others=[4])
    group.execute(LEARNER)
    for to in (4, 9):
        [error] = transfer(group, to)
        assert isinstance(error, Conflict)
        assert error.message == BAD_TRANSFEREE


def test_a_transfer_to_a_silent_member_times_out():
    """A successor that does not answer costs one election timeout, and the leader keeps leading."""
    group = Replicas(3)
    group.down = {3}
    answers = transfer(group, 3)
    assert answers == []
    group.tick(12)
    [error] = answers
    assert isinstance(error, Unavailable)
    assert error.message == TRANSFER_TOOK_TOO_LONG
    assert group.leader.status.id == 1
    group.execute(Put(b"a", b"1"))


def test_a_transfer_to_the_leader_succeeds_at_once():
    assert transfer(Replicas(3), 1) == [1]


def test_a_transfer_without_a_leader_fails():
    """A member that knows no leader reports that."""
    group = Replicas(3)
    forget_leader(group.by_id[2])
    [error] = transfer(group, 3, member=2)
    assert isinstance(error, NoLeader)


# ---------------------------------------------------------------- admission


@pytest.mark.parametrize("body", [VOTER, MemberRemove(2)])
def test_the_retry_of_an_unapplied_change_is_checked(body: Any):
    """A retry whose first attempt was not applied cannot cost the quorum either; it fails as
    outcome unknown, not as refused."""
    group = Replicas(3)
    group.execute(ClientRegister(11))
    who: dict[str, Any] = {"client": 11, "sequence": 1, "in_doubt": True}
    group.down = {3}
    outcomes = group.request(body, **who)
    group.settle()
    [outcome] = outcomes
    assert outcome.error is not None
    assert outcome.error[0] == OutcomeUnknown.code
    assert UNHEALTHY in outcome.error[1]
    group.down = set()
    assert group.refusal(body, **who) == ""


def request_behind(group: Replicas, earlier: Any, change: Any, **who: Any) -> str:
    """Request a change while member 3 is down and an earlier entry is not committed yet."""
    group.down, group.hung = {3}, {2}
    group.propose(earlier)
    outcomes = group.request(change, client=11, sequence=1, **who)
    group.settle()
    group.hung = set()
    group.tick(50)
    [outcome] = outcomes
    return "" if outcome.error is None else outcome.error[1]


def test_a_change_is_checked_although_its_client_is_not_registered_yet():
    """The registration is in the log before the change, which would therefore be applied."""
    assert request_behind(Replicas(3), ClientRegister(11), MemberRemove(2)) == UNHEALTHY


def test_a_retry_is_checked_although_it_would_be_refused_now():
    """An earlier entry in the log frees the address that the new voter asks for."""
    group = Replicas(3)
    group.execute(ClientRegister(11))
    group.execute(MemberUpdate(1, [URL]))
    moved = MemberUpdate(1, ["http://127.0.0.1:2391"])
    assert UNHEALTHY in request_behind(group, moved, VOTER, in_doubt=True)


@pytest.mark.parametrize("in_doubt", [True, False])
def test_a_retry_waits_for_its_first_try(in_doubt: bool):
    """A retry is held back while its first attempt may be about to be applied; then it proceeds and
    gets the first attempt's outcome."""
    group = Replicas(3)
    group.execute(ClientRegister(11))
    who: dict[str, Any] = {"client": 11, "sequence": 1}
    group.down = {2, 3}
    first = group.propose(MemberRemove(3), **who)
    retry = group.request(MemberRemove(3), in_doubt=in_doubt, **who)
    group.settle()
    assert first == retry == []
    group.down = {3}
    group.tick(5)
    assert group.leader.machine.conf_state.voters == (1, 2)
    assert [outcome.result.member.member for outcome in first + retry] == [3, 3]


def test_a_leader_is_removed_by_its_successor():
    """A leader that is to be removed transfers leadership first, then forwards the change."""
    group = Replicas(3)
    outcomes = group.request(MemberRemove(1))
    group.settle()
    assert outcomes == []
    [proposal] = group.redirected
    assert group.leader.status.id != 1
    assert group.refusal(proposal.body) == ""
    assert group.leader.machine.conf_state.voters == (2, 3)
    group.execute(Put(b"a", b"1"))


def test_a_leader_without_successor_is_not_removed():
    """When the transfer fails, so does the removal, and the leader keeps leading."""
    group = Replicas(3, strict=False)
    group.down = {2, 3}
    assert "no other voter is reachable" in group.refusal(MemberRemove(1))
    assert group.redirected == []


# ---------------------------------------------------------------- publication


async def test_a_member_announces_itself_once(tmp_path: Path):
    """A member announces its name, addresses and directory, and repeats that only when they
    change."""
    settings = config(tmp_path, name="first", advertise_client_urls=("http://127.0.0.1:2379",))
    machine = Replicas(1).leader.machine
    identity = MemberIdentity(member_id=1, directory_id=1, cluster_id=5)
    outcomes = publication(settings, identity, machine)
    assert outcomes is not None
    assert outcomes.peer_urls == ["http://127.0.0.1:2380"]
    machine.members[1].name, machine.members[1].client_urls = outcomes.name, outcomes.client_urls
    machine.members[1].format = FORMAT
    assert publication(settings, identity, machine) is None
    machine.members[1].client_urls = []
    assert publication(settings, identity, machine) == outcomes
    other = MemberIdentity(member_id=1, directory_id=2, cluster_id=5)
    machine.members[1].client_urls = outcomes.client_urls
    assert publication(settings, other, machine) is not None


@pytest.mark.medium
async def test_a_single_member_is_in_its_own_member_table(tmp_path: Path):
    """A member that runs alone is listed in its own table with its addresses."""
    async with running(tmp_path) as node:
        [known] = node.machine.members.values()
        assert known.is_started
        assert (known.member, known.format) == (node.member_id, FORMAT)
        assert node.machine.conf_state.voters == (node.member_id,)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("change", "ending"),
    [
        (lambda machine, member: machine.removed.update({member: None}), MemberRemoved),
        (lambda machine, member: setattr(machine.members[member], "data_directory", 7), None),
    ],
    ids=["removed", "another directory"],
)
async def test_a_removed_member_reports_why_it_stops(
    tmp_path: Path, change: Callable[[Machine, int], object], ending: type[Exception] | None
):
    """A member whose announcement is refused stops and reports why."""
    async with running(tmp_path) as node:
        node.machine.members[node.member_id].name = "former"
        change(node.machine, node.member_id)
        with pytest.raises(ending or MembershipEnded):
            # A tick may find out first, and end the member.
            await node._unless_failed(node._publish_member())
