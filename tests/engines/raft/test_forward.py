"""Commands forwarded to the leader: applied once, answered once, and never reported as refused when
in doubt."""

from __future__ import annotations

from coordinator.engines.raft import forward
from coordinator.replica.effects import VALID_MS
from coordinator.state.machine.requests import Outcome
from coordinator.wire.etcd_texts import NOT_READY
from coordinator.wire.peer import Forward, Placed
from coordinator_sdk.errors import (
    Conflict,
    Exhausted,
    NoLeader,
    OutcomeUnknown,
    Unavailable,
    UnknownOperation,
)
from coordinator_sdk.protocol.cluster import ClientRegister, MemberAdd, MemberPromote
from coordinator_sdk.protocol.kv import Put
from tests.node.exchange import PATIENCE_MS, Exchange, Thing
from tests.node.replicas import TICK_MS
from tests.replica.cores import core_of, forget_leader

PATIENCE_TICKS = PATIENCE_MS // TICK_MS
PUT = Put(b"a", b"1")


def code(outcomes: list[Outcome]) -> str:
    """Give the code of the one outcome, empty if it went well."""
    [outcome] = outcomes
    return "" if outcome.error is None else outcome.error[0]


def registered(voters: int = 3) -> Exchange:
    """Give a group that knows client 5."""
    group = Exchange(voters)
    group.execute(ClientRegister(5))
    return group


def loses_answers(sender: int, to: int, thing: Thing) -> bool:
    return type(thing) is Placed


def revisions(group: Exchange) -> set[int]:
    """Give the revisions of all members that can be reached."""
    found = [one for member, one in group.by_id.items() if member not in group.down]
    return {one.machine.keyspace.revision for one in found}


def test_a_follower_forwards_a_command():
    """A command submitted to a follower is proposed by the leader, applied, and answered by the
    follower."""
    group = Exchange()
    outcomes = group.submit(2, PUT)
    assert code(outcomes) == ""
    assert outcomes[0].revision == 2
    assert revisions(group) == {2}


def test_a_command_waits_for_a_leader():
    """Without a leader a command waits, and is sent once there is one."""
    group = Exchange()
    forget_leader(group.by_id[2])
    outcomes = group.submit(2, PUT)
    assert (outcomes, group.count(Forward)) == ([], 0)
    group.tick()
    assert code(outcomes) == ""


def test_a_command_without_a_leader_is_refused_in_time():
    """A command that was never sent is refused when it has waited long enough."""
    group = Exchange()
    group.down = {1, 3}
    group.tick(30)
    assert group.by_id[2].status.lead == 0
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.tick(PATIENCE_TICKS)
    assert outcomes == []
    group.tick(2)
    assert code(outcomes) == NoLeader.code


def test_a_command_waits_for_the_link():
    """A command is not sent, nor in doubt, while the link to the leader is down."""
    group = Exchange()
    group.unlinked = {(2, 1)}
    outcomes = group.submit(2, PUT)
    assert (outcomes, group.count(Forward)) == ([], 0)
    group.unlinked.clear()
    group.settle()
    assert code(outcomes) == ""


def test_a_command_with_a_request_id_is_resent():
    """A command with a request id is resent if no answer arrives, and applied once."""
    group = registered()
    group.loses = loses_answers
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.loses = lambda *_: False
    group.tick(PATIENCE_TICKS)
    assert code(outcomes) == ""
    assert group.count(Forward) == 2
    assert (outcomes[0].revision, revisions(group)) == (2, {2})


def test_a_command_without_a_request_id_is_never_resent():
    """When its answer is lost, a command without a request id is not resent: its outcome is
    reported as unknown."""
    group = Exchange()
    group.loses = loses_answers
    outcomes = group.submit(2, PUT)
    group.tick(PATIENCE_TICKS + 2)
    assert code(outcomes) == OutcomeUnknown.code
    assert group.count(Forward) == 1


def test_a_broken_link_resends_only_commands_with_a_request_id():
    """When the link breaks, an unanswered command is resent only if it has a request id."""
    group = registered()
    group.loses = lambda *_: True
    with_id = group.submit(2, PUT, client=5, sequence=1)
    without = group.submit(2, PUT)
    group.loses = lambda *_: False
    group.forwardings[2].lost(1)
    group.settle()
    assert (code(with_id), code(without)) == ("", OutcomeUnknown.code)
    assert group.count(Forward) == 3


def test_a_broken_link_to_another_member_affects_no_command():
    """When a link other than the leader's breaks, no command is in doubt."""
    group = Exchange()
    group.loses = lambda *_: True
    outcomes = group.submit(2, PUT)
    group.forwardings[2].lost(3)
    assert outcomes == []


def test_commands_with_a_request_id_are_resent_to_a_new_leader():
    """When leadership moves, commands with a request id are sent to the new leader at once."""
    group = registered()
    group.loses = lambda sender, to, thing: 1 in (sender, to)
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.depose(3)
    assert code(outcomes) == ""
    assert revisions(group) == {2}


def test_a_newly_elected_member_proposes_its_pending_commands():
    """A member that is elected proposes the commands that it held for the former leader."""
    group = registered()
    group.loses = lambda *_: True
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.depose(2)
    assert code(outcomes) == ""


def test_a_command_in_doubt_is_not_refused():
    """A command that may have been applied is not refused for lack of a leader; it gets its true
    outcome."""
    group = registered()
    group.loses = loses_answers
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.forwardings[2].lost(1)
    group.down = {2}
    group.unlinked = {(2, 1)}
    group.tick(VALID_MS // TICK_MS - 2)
    group.unlinked.clear()
    assert group.by_id[2].status.lead == 0
    assert outcomes == []
    group.loses = lambda *_: False
    group.heal()
    assert code(outcomes) == ""
    assert (outcomes[0].revision, revisions(group)) == (2, {2})


def test_a_command_in_doubt_is_given_up_in_time():
    """A command in doubt that finds no leader in time is given up, and never sent again."""
    group = registered()
    group.loses = lambda *_: True
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.forwardings[2].lost(1)
    group.down = {2}
    group.tick(VALID_MS // TICK_MS + 2)
    assert code(outcomes) == OutcomeUnknown.code
    group.loses = lambda *_: False
    sent = group.count(Forward)
    group.heal()
    group.tick(PATIENCE_TICKS)
    assert (group.count(Forward), revisions(group)) == (sent, {1})


def test_a_paused_member_sends_no_expired_command():
    """Commands that waited through a pause of the member are refused before anything else is done
    with them."""
    group = registered()
    group.unlinked = {(2, 1)}
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.unlinked.clear()
    group.now_ms += VALID_MS + 1
    for replica in group.by_id.values():
        replica.set_time(group.now_ms, 0)
    group.settle()
    assert code(outcomes) == Unavailable.code
    assert (group.count(Forward), revisions(group)) == (0, {1})


def test_a_leader_does_not_propose_an_expired_command():
    """A leader does not propose a command that spent too long in a link or waiting for one; the
    members' clocks need not agree."""
    group = registered()
    group.forwardings[2].record_clock(1, group.now_ms + 5_000_000)
    group.loses = lambda *_: True
    group.submit(2, PUT, client=5, sequence=1)
    [late] = group.carried
    assert isinstance(late, Forward)
    group.loses = lambda *_: False
    leader = group.by_id[1]
    for passed_ms, revision in ((VALID_MS + 1, 1), (VALID_MS, 2)):
        leader.set_time(group.now_ms + 5_000_000 + passed_ms, 0)
        group.bring(2, 1, late)
        group.settle()
        assert revisions(group) == {revision}


def test_no_deadline_uses_a_clock_from_before_the_leaders_restart():
    """The command waits for the leader's next reading."""
    group = Exchange()
    follower = group.forwardings[2]
    follower.record_clock(1, group.now_ms + 5_000_000)

    follower.record_restart(1)
    outcomes = group.submit(2, PUT)
    assert (outcomes, group.carried) == ([], [])

    follower.resume(1)
    follower.record_clock(1, group.now_ms)
    group.settle()
    assert code(outcomes) == ""
    assert group.carried[0].until_ms == group.now_ms + VALID_MS


def test_a_leader_that_drops_proposals_is_retried_once_per_tick():
    """While the leader proposes nothing, as during a transfer, the command is retried once per
    tick."""
    group = Exchange()
    group.down = {3}
    core_of(group.leader).transfer_leadership(3)
    outcomes = group.submit(2, PUT)
    assert (outcomes, group.count(Forward)) == ([], 1)
    group.tick()
    assert group.count(Forward) == 2
    core_of(group.leader).transfer_leadership(1)
    group.tick()
    assert code(outcomes) == ""


def test_a_follower_refuses_forwarded_commands():
    """A member that does not lead reports that, and the command is retried."""
    group = Exchange()
    group.forwardings[3].take(2, Forward(9, b""))
    group.settle()
    assert group.carried == [Placed(9, 0, 0)]


def test_a_forwarded_membership_change_is_checked_by_the_leader():
    """A membership change from a follower goes through the leader's check, and a refusal is
    returned to the caller."""
    group = Exchange(3, others=(4,))
    group.down = {4}
    group.execute(MemberAdd(["http://127.0.0.1:1"], member=4))
    outcomes = group.submit(2, MemberPromote(4))
    assert code(outcomes) == Conflict.code
    assert outcomes[0].error is not None
    assert outcomes[0].error[1] == NOT_READY


def test_an_admissible_forwarded_membership_change_is_applied():
    """A membership change that passes the check is applied, whichever member was asked."""
    group = Exchange()
    assert code(group.submit(2, MemberAdd(["http://127.0.0.1:1"], member=4))) == ""
    assert group.leader.machine.conf_state.learners == (4,)


def test_a_command_unknown_to_the_leader_is_refused():
    """A command from a newer release is refused, and does not harm the leader."""
    group = Exchange()
    outcomes = group.submit(2, PUT)
    call = group.carried[0]
    assert isinstance(call, Forward)
    group.carried.clear()
    group.forwardings[1].take(2, Forward(77, b"\x93garbage"))
    group.settle()
    [answer] = group.carried
    assert isinstance(answer, Placed)
    assert answer.error is not None
    assert (answer.call, answer.index, answer.error[0]) == (77, 0, UnknownOperation.code)
    assert code(outcomes) == ""


def test_a_duplicated_command_is_proposed_once():
    """Should a command without a request id arrive twice, it is proposed once."""
    group = Exchange()
    group.submit(2, PUT)
    [call, _] = group.carried
    group.bring(2, 1, call)
    group.settle()
    assert revisions(group) == {2}
    group.bring(3, 1, call)  # The same number from another member is another command.
    group.settle()
    assert revisions(group) == {3}


def test_an_answer_to_an_earlier_incarnation_is_ignored():
    """An answer to a call that this run did not make is ignored."""
    group = Exchange()
    group.loses = loses_answers
    outcomes = group.submit(2, PUT)
    group.forwardings[2].placed(Placed(1, 3, 2))
    group.settle()
    assert outcomes == []


def test_an_answer_after_its_entry_was_applied_has_no_outcome():
    """An answer that arrives after its entry was applied yields no outcome, as that has been
    discarded."""
    group = registered()
    late: list[Placed] = []

    def loses(sender: int, to: int, thing: object) -> bool:
        if type(thing) is Placed:
            late.append(thing)
        return type(thing) is Placed

    group.loses = loses
    with_id = group.submit(2, PUT, client=5, sequence=1)
    without = group.submit(2, PUT)
    group.loses = lambda *_: False
    for answer in late:
        group.forwardings[2].placed(answer)
    group.settle()
    assert (code(with_id), with_id[0].revision) == ("", 2)
    assert code(without) == OutcomeUnknown.code


def test_a_command_dropped_by_a_full_link_is_retried():
    """A command that a full link dropped was not sent, so it is retried at the next tick."""
    group = Exchange()
    group.loses = lambda *_: True
    outcomes = group.submit(2, PUT)
    [call] = group.carried
    assert isinstance(call, Forward)
    group.loses = lambda *_: False
    group.forwardings[2].unsent([call.call])
    group.settle()
    assert outcomes == []
    group.tick()
    assert code(outcomes) == ""


def test_waiting_commands_are_bounded(monkeypatch):
    """Beyond a limit commands are refused at once."""
    monkeypatch.setattr(forward, "QUEUE_MAX", 3)
    group = Exchange()
    group.unlinked = {(2, 1)}
    waiting = [group.submit(2, PUT) for _ in range(3)]
    assert code(group.submit(2, PUT)) == Exhausted.code
    assert waiting == [[], [], []]


def test_a_leader_remembers_a_bounded_number_of_calls(monkeypatch):
    """A leader remembers a bounded number of calls without a request id."""
    monkeypatch.setattr(forward, "SEEN_CALLS_MAX", 3)
    group = Exchange()
    for _ in range(10):
        assert code(group.submit(2, PUT)) == ""
    assert len(group.forwardings[1]._seen_calls) == 3


def test_an_attempt_that_is_applied_after_a_retry_answers_the_caller():
    """The caller gets the outcome of a slow first attempt, without a reply to the retry."""
    group = registered()
    group.loses = lambda *_: True
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    group.tick(PATIENCE_TICKS // 2 + 2)
    first, _retry = group.carried
    group.bring(2, 1, first)
    group.tick(2)
    assert code(outcomes) == ""
    assert revisions(group) == {2}


def test_a_resent_command_of_a_forgotten_client_has_an_unknown_outcome():
    """The detail `client` would make the SDK repeat the applied command under a new id."""
    group = registered()
    group.loses = loses_answers
    outcomes = group.submit(2, PUT, client=5, sequence=1)
    assert revisions(group) == {2}
    for replica in group.by_id.values():
        replica.machine.requests.clear()
    group.loses = lambda *_: False
    group.tick(PATIENCE_TICKS)
    assert code(outcomes) == OutcomeUnknown.code
    assert outcomes[0].error is not None
    assert "client" not in outcomes[0].error[2]
