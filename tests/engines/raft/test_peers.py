"""Messages to and from other members, and which peers are admitted."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import cast

import pytest

from coordinator.engines.raft.exchange import (
    OTHER_CLUSTER,
    OTHER_DIRECTORY,
    REMOVED,
    REPLACED,
    RETURNS_MIN,
    TWO_PROCESSES,
)
from coordinator.node.peers import outbox as outbox_module
from coordinator.raft import LogInconsistent
from coordinator.state.machine.members import Member
from coordinator.storage.identity import MemberIdentity
from coordinator.wire.peer import (
    Forward,
    PeerFrame,
    Placed,
    Renew,
    Renewed,
    encode_frame,
)
from coordinator.wire.raft import ConfState, Entry, Message, MessageType
from coordinator_sdk.protocol.kv import Put
from tests.engines.raft.fake_peers import CLUSTER, One
from tests.replica.cores import core_of

# ---------------------------------------------------------------- who is who


async def test_a_joining_member_dials_a_leader_that_was_added_after_it():
    """It has no state yet, and gets none until it can answer that leader."""
    one = One()
    one.peers.follow_members()
    one.replica.machine.index = 0
    one.replica.machine.members.clear()
    known = one.network.peers[-1]
    urls = ("http://10.0.0.9:2380",)
    assert one.peers.admit(one.hello(member=9, directory=9, urls=urls)) == ""
    await asyncio.sleep(0)
    assert one.network.peers[-1] == {**known, 9: urls}


async def test_an_unknown_member_is_dialled_at_its_advertised_address():
    """A member that this one does not know yet, and that may be the leader, is dialled at the
    address it advertises, until it is known or known to be removed."""
    one = One()
    stranger = one.hello(member=9, directory=9, urls=("http://10.0.0.9:2380",))
    assert one.peers.admit(stranger) == ""
    await asyncio.sleep(0)
    assert one.network.peers[-1][9] == ("http://10.0.0.9:2380",)
    assert set(one.network.peers[-1]) == {2, 3, 9}
    machine = one.replica.machine
    machine.members[9] = Member(9, "m9", [], 9, 1, ["http://10.0.0.9:2390"])
    one.peers.follow_members()
    assert one.network.peers[-1][9] == ("http://10.0.0.9:2390",)
    del machine.members[9]
    machine.removed[9] = None
    one.peers.follow_members()
    assert set(one.network.peers[-1]) == {2, 3}
    assert one.peers.admit(stranger)
    one.peers.follow_members()
    await asyncio.sleep(0)
    assert set(one.network.peers[-1]) == {2, 3}


def test_members_of_two_restores_of_one_backup_do_not_mix():
    """A member left over from an earlier restore of the same backup, with the same names and token,
    is refused as belonging to another cluster, and the refusal stops no member."""
    one = One()
    one.replica.machine.restore_revision = 1_800_000_000_000_000
    assert one.peers.hello().life == one.replica.machine.restore_revision
    reason = one.peers.admit(one.hello(life=1_700_000_000_000_000, directory=99))
    assert reason.startswith(OTHER_CLUSTER)
    one.peers.refused(2, reason)
    assert one.refusals == []
    assert one.peers.admit(one.hello(life=one.replica.machine.restore_revision)) == ""
    assert one.peers.admit(one.hello()) == "", "it has not heard yet when its cluster began"


def test_the_hello_carries_the_members_peer_addresses():
    """A member advertises its peer addresses as the cluster knows them."""
    one = One()
    assert one.peers.hello().urls == ("http://h1:1",)
    del one.replica.machine.members[1]
    assert one.peers.hello().urls == ("http://127.0.0.1:1",)


# ---------------------------------------------------------------- what leaves


def test_one_frame_for_each_member():
    """All messages for one member are sent in one frame, at the end of the turn."""
    one = One()
    assert one.outbox.forward(2, Forward(1, b"x"))
    one.outbox.place(2, Placed(2, 3, 4))
    one.outbox.renewed(3, Renewed(5, [6]))
    assert one.outbox.renew(2, Renew(6, [7]))
    assert one.outbox.frames
    assert one.network.sent == []
    beat = Message(MessageType.MSG_HEARTBEAT, 2, 1, 2)
    one.peers.send([beat])
    first = PeerFrame([Placed(2, 3, 4)], [Forward(1, b"x")], [Renew(6, [7])], [], [beat])
    second = PeerFrame(renewed=[Renewed(5, [6])])
    for frame in (first, second):
        frame.clocks.append(one.replica.now_ms)
    assert one.network.sent == [(2, first), (3, second)]
    assert not one.outbox.frames


def test_nothing_is_forwarded_over_a_link_that_is_down():
    """Commands and renewals stay queued while there is no link."""
    one = One()
    one.network.linked = set()
    assert not one.outbox.forward(2, Forward(1, b"x"))
    assert not one.outbox.renew(2, Renew(6, [7]))
    assert not one.outbox.frames


def test_a_large_turn_is_split_into_frames(monkeypatch: pytest.MonkeyPatch):
    """A turn too large for one frame is sent in several, complete and in order."""
    monkeypatch.setattr(outbox_module, "FRAME_BYTES", 2000)
    one = One()
    forwards = [Forward(number, bytes(300)) for number in range(20)]
    renewed = [Renewed(number, list(range(50))) for number in range(9)]
    placed = [Placed(number, 1, 1) for number in range(9)]
    messages = [
        Message(MessageType.MSG_APP, 2, 1, 2, index=number, entries=[Entry(2, number, data=b"x")])
        for number in range(40)
    ]
    large = Message(MessageType.MSG_APP, 2, 1, 2, entries=[Entry(2, 99, data=bytes(5000))])
    for forward in forwards:
        one.outbox.forward(2, forward)
    for each in renewed:
        one.outbox.renewed(2, each)
    for answer in placed:
        one.outbox.place(2, answer)
    one.peers.send([*messages, large])
    frames = [frame for _, frame in one.network.sent]
    assert [each for frame in frames for each in frame.forwards] == forwards
    assert [each for frame in frames for each in frame.renewed] == renewed
    assert [each for frame in frames for each in frame.placed] == placed
    assert [each for frame in frames for each in frame.messages] == [*messages, large]
    sizes = [len(encode_frame(frame)) for frame in frames]
    assert all(size <= 2000 for size in sizes[:-1])
    first = next(at for at, frame in enumerate(frames) if frame.messages)
    assert not any(frame.placed for frame in frames[first:]), "whose an entry is comes first"


@pytest.mark.medium
def test_a_follower_far_behind_gets_frames_that_fit():
    """However far behind a follower is, one turn's messages for it fit into frames and into a
    link."""
    one = One()
    group, leader = one.group, one.replica
    group.down = {3}
    for number in range(40):
        group.execute(Put(b"%d" % number, bytes(1 << 20)))
    group.down = set()
    core_of(leader).report_unreachable(3)
    leader.tick()
    follower = group.by_id[3]
    found: list[Message] = []
    while len(found) < 2:
        found = [message for message in leader.turn().messages if message.to == 3]
        for message in found:
            core_of(follower).receive(message)
        answers = follower.turn()
        for append in answers.appends:
            follower.sequencer.persisted(append)
        for message in [*answers.messages, *follower.turn().messages]:
            core_of(leader).receive(message)
    assert len(found) > 4
    one.peers.send(found)
    sizes = [len(encode_frame(frame)) for _, frame in one.network.sent]
    assert len(sizes) > 1
    assert max(sizes) <= outbox_module.FRAME_BYTES
    assert sum(sizes) < 32 << 20


def test_drops_by_a_full_link_are_reported():
    """The sender of a dropped item is notified that it was never sent, and so is Raft."""
    one = One()
    one.network.room = 0
    one.outbox.forward(2, Forward(4, b"x"))
    one.outbox.renew(2, Renew(5, [1]))
    core = core_of(one.replica)
    core.propose([b"x"])
    messages = one.replica.turn().messages
    assert core.is_streaming_to(2)
    one.peers.send(messages)
    assert one.book.calls == [("unsent", [4]), ("unsent", [5])]
    assert not core.is_streaming_to(2)


def test_a_full_link_drops_the_rest_of_the_turn(monkeypatch: pytest.MonkeyPatch):
    """When a link is full in the middle of a turn, the rest of the turn is not sent either."""
    monkeypatch.setattr(outbox_module, "FRAME_BYTES", 1000)
    one = One()
    one.network.room = 2
    for number in range(16):
        one.outbox.forward(2, Forward(number, bytes(300)))
    one.peers.send([])
    arrived = [each.call for _, frame in one.network.sent for each in frame.forwards]
    lost = [call for _, calls in one.book.calls for call in calls]
    assert arrived + lost == list(range(16))
    assert arrived
    assert lost


def test_a_snapshot_is_sent_outside_of_frames():
    """A snapshot is never part of a frame, so heartbeats do not wait behind it."""
    one = One()
    one.peers.send([Message(MessageType.MSG_SNAP, 2, 1, 2)])
    assert one.network.sent == []
    [(name, message, done)] = one.book.calls
    assert (name, message.to) == ("send", 2)
    done(False)
    assert one.turns == [None]


# ---------------------------------------------------------------- what comes in


def test_placements_are_handled_before_the_entries_are_applied():
    """The parts of a frame are handled in an order in which no answer arrives too late."""
    one = One()
    one.peers.core = one.book  # type: ignore[assignment]
    message = Message(MessageType.MSG_HEARTBEAT_RESP, 1, 2, 2)
    frame = PeerFrame(
        [Placed(1, 2, 3)], [Forward(2, b"")], [Renew(3, [])], [Renewed(4, [])], [message]
    )
    one.peers.received(2, encode_frame(frame))
    names = [(call[0], type(call[-1])) for call in one.book.calls]
    assert names == [
        ("resume", int),
        ("placed", Placed),
        ("take", Forward),
        ("take", Renew),
        ("take_answer", Renewed),
        ("receive", Message),
    ]
    assert one.turns == [None]


def test_an_unreadable_frame_is_ignored():
    """An unreadable frame changes nothing and does not stop the member."""
    one = One()
    one.peers.received(2, b"\xc1garbage")
    assert (one.book.calls, one.failures, one.turns) == ([], [], [])


@pytest.mark.parametrize(
    "message",
    [
        Message(MessageType.MSG_HEARTBEAT, 1, 3, 9),
        Message(MessageType.MSG_HEARTBEAT, 3, 2, 9),
        Message(MessageType.MSG_SNAP, 1, 2, 9),
        # These types have no name here, because members never send them.
        Message(cast("MessageType", 2), 1, 2, 0, entries=[Entry(data=b"x")]),
        Message(cast("MessageType", 0), 1, 2),
        Message(cast("MessageType", 10), 1, 2),
        Message(MessageType.MSG_APP_RESP, 1, 9, 2),
    ],
)
def test_forbidden_raft_messages_are_ignored(message: Message):
    """Messages for or from another member, snapshots, and types that are never sent are skipped."""
    one = One()
    term, last = one.replica.status.term, one.replica.status.last_index
    sender = 9 if message.from_ == 9 else 2
    one.peers.received(sender, encode_frame(PeerFrame(messages=[message])))
    assert (one.replica.status.term, one.replica.status.last_index) == (term, last)
    assert one.replica.status.is_leader
    assert one.failures == []


def test_a_transfer_request_may_be_forwarded():
    """A follower sends a transfer request in the name of the intended leader."""
    one = One()
    wish = Message(MessageType.MSG_TRANSFER_LEADER, 1, 3, one.replica.status.term)
    one.peers.received(2, encode_frame(PeerFrame(messages=[wish])))
    assert core_of(one.replica).successor == 3


def test_a_broken_invariant_stops_the_member():
    """An impossible message, such as a commit beyond this member's log, stops the member."""
    one = One()
    replica = one.group.by_id[2]
    one.peers.core = core_of(replica)
    one.peers.identity = MemberIdentity(member_id=2, directory_id=2, cluster_id=CLUSTER)
    beyond = Message(MessageType.MSG_HEARTBEAT, 2, 1, replica.status.term, commit=1000)
    one.peers.received(1, encode_frame(PeerFrame(messages=[beyond])))
    [failure] = one.failures
    assert isinstance(failure, LogInconsistent)


def test_a_broken_link_leaves_its_messages_in_doubt():
    """A broken link leaves the messages it carried in doubt; a full link does not."""
    one = One()
    one.peers.unreachable(2)
    assert one.book.calls == []
    one.network.linked = {3}
    one.peers.unreachable(2)
    assert one.book.calls == [("lost", 2)] * 3
    assert one.turns == [None, None]
    one.peers.linked(2)
    assert one.book.calls[-1] == ("linked", 2)


def test_the_death_of_the_leader_is_reported_to_the_core():
    """The follower forgets the leader, and gets a turn in which to schedule its campaign."""
    one = One()
    one.peers.core = core_of(one.group.by_id[2])
    one.peers.process_died(1)
    assert (one.peers.core.lead, one.turns) == (0, [None])


# ---------------------------------------------------------------- who is who


def test_known_and_new_members_are_accepted():
    """Members with their own data directories are admitted, and so are members not known yet."""
    one = One()
    assert one.peers.admit(one.hello()) == ""
    assert one.peers.admit(one.hello(member=9, directory=99)) == ""


def test_a_single_server_admits_nobody():
    """Its default peer port authenticates nobody, and it cannot lag behind an added member."""
    one = One()
    one.replica.machine.conf_state = ConfState(voters=(1,))
    assert one.peers.admit(one.hello(member=9, directory=99))


def test_two_processes_of_one_member_are_detected():
    """A process that keeps reconnecting after a later one has connected as the same member is
    refused: both are running with that member's data."""
    one = One()
    for run in (1, 2, 2, 3, *(2, 3) * RETURNS_MIN):
        assert one.peers.admit(one.hello(incarnation=run)) == ""
    for _ in range(2):
        assert one.peers.admit(one.hello(incarnation=2)).startswith(TWO_PROCESSES)
        assert one.peers.admit(one.hello(incarnation=3)) == ""


def test_a_late_hello_does_not_replace_the_newer_process():
    """Several hellos of a process that has ended may arrive after its successor's."""
    one = One()
    for run in (2, 1, 2, 1, 1, 2, 1, 2, 2, 3, 3):
        assert one.peers.admit(one.hello(incarnation=run)) == ""


@pytest.mark.parametrize(
    "frame",
    [PeerFrame(clocks=[7]), PeerFrame(messages=[Message(MessageType.MSG_HEARTBEAT, 1, 2, 9)])],
    ids=["clock", "first release"],
)
def test_forwarding_waits_for_the_clock_of_a_restarted_member(frame: PeerFrame):
    """A reconnection is no restart, and the relay's frames have neither a clock nor messages."""
    one = One()
    for incarnation in (1, 1, 2, 2):
        one.peers.admit(one.hello(incarnation=incarnation))
    one.peers.take(2, PeerFrame())
    assert one.book.calls == [("record_restart", 2)]
    one.peers.take(2, frame)
    assert one.book.calls[1] == ("resume", 2)


def test_foreign_and_removed_members_are_refused():
    """Other clusters, other directories, removed members and a peer with this member's own id are
    refused."""
    one = One()
    one.replica.machine.removed[9] = None
    assert one.peers.admit(one.hello(cluster=6)).startswith("other cluster")
    assert one.peers.admit(one.hello(directory=3)).startswith(OTHER_DIRECTORY)
    assert one.peers.admit(one.hello(member=9)).startswith(REMOVED)
    assert "member ids must be unique" in one.peers.admit(one.hello(member=1))


@pytest.mark.parametrize("reason", ["this is member 2, not 3", ""])
def test_a_cluster_mismatch_logs_how_to_join(caplog: pytest.LogCaptureFixture, reason: str) -> None:
    """When two members have bootstrapped separate clusters, the log explains how one joins the
    other."""
    one = One()
    one.peers.refused(2, reason or one.peers.admit(one.hello(cluster=6)))
    assert f"cannot connect to member {2:016x}: ID mismatch (" in caplog.text
    assert "empty its data directory, and start it with --initial-cluster-state exi" in caplog.text


@pytest.mark.parametrize("kind", [REMOVED, OTHER_DIRECTORY, TWO_PROCESSES])
def test_a_refusal_of_this_member_is_fatal(kind: str):
    """A member that is refused as removed, as having another data directory, or as running twice
    cannot continue."""
    one = One()
    one.peers.refused(2, f"{kind}: member {1:016x} …")
    assert len(one.refusals) == 1


def test_only_a_listed_member_can_report_a_recovery():
    """A caller that this member does not know has chosen the address that answers."""
    one = One()
    reason = f"{REPLACED}: member {1:016x} …"
    one.peers.refused(9, reason)
    assert one.refusals == []
    one.peers.refused(2, reason)
    assert one.refusals == [reason]


def test_other_refusals_are_only_logged():
    """A refusal about another member, or for another reason, is only logged."""
    one = One()
    one.peers.refused(2, f"{REMOVED}: member {2:016x} was removed")
    one.peers.refused(2, "other cluster")
    assert one.refusals == []


def test_the_hello_names_member_and_incarnation():
    """The hello identifies this member and its current run."""
    one = One()
    hello = one.peers.hello()
    assert (hello.cluster, hello.member, hello.directory, hello.incarnation) == (CLUSTER, 1, 11, 77)


def test_links_follow_the_replicated_membership():
    """The members in the replicated state are dialled; the network is notified only of changes."""
    one = One()
    one.peers.follow_members()
    one.peers.follow_members()
    assert one.network.peers == [{2: ("http://h2:1",), 3: ("http://h3:1",)}]
    del one.replica.machine.members[3]
    one.peers.follow_members()
    assert one.network.peers[1:] == [{2: ("http://h2:1",)}]


def test_an_incoming_snapshot_goes_to_the_receiver():
    """An incoming snapshot is passed to the snapshot receiver."""
    one = One()
    one.peers.receiver = SimpleNamespace(open=lambda member, head: (member, head))  # type: ignore[assignment]
    opened: object = one.peers.open_snapshot(2, b"head")
    assert opened == (2, b"head")
