"""After a crash, the stored commit index may lag behind the entries that were committed."""

from types import SimpleNamespace
from typing import Any

from coordinator.config import Config
from coordinator.engines.raft import boot
from coordinator.raft import RawNode
from coordinator.storage.identity import MemberIdentity
from coordinator.wire.peer import PeerFrame
from coordinator.wire.raft import Entry, EntryType, HardState, Message, MessageType
from coordinator_sdk.protocol.kv import Put
from tests.engines.raft.fake_peers import One
from tests.replica.raw import raw_of
from tests.support.formats import new_machine
from tests.support.stepped import MEMBER, SteppedMember


def test_all_but_the_last_membership_change_count_as_committed():
    """The core does not campaign until it has applied them, so it is at most one change behind."""
    machine = new_machine(voters=(1, 2, 3))
    change, command = EntryType.CONF_CHANGE_V2, EntryType.NORMAL
    types = (change, command, change, command, change)
    contents: Any = SimpleNamespace(
        boundary_index=1,
        boundary_term=1,
        hard_state=HardState(2, 0, 1),
        entries=[Entry(2, index, kind) for index, kind in enumerate(types, 2)],
    )
    storage = boot.raft_storage(machine, contents)
    assert RawNode(boot.raft_config(Config(), 1, storage, 1, 1)).committed == 4


def test_a_restarted_sole_voter_answers_no_learner_before_its_first_commit():
    member = SteppedMember()
    member.execute(Put(b"a", b"1"))
    acknowledged = member.machine.index
    member.crash()
    member.start(campaigns=False)
    replica, peers = member.replica, One().peers
    peers.replica, peers.raw = replica, raw_of(replica)
    peers.identity = MemberIdentity(member_id=MEMBER, directory_id=1, cluster_id=1)
    request = Message(MessageType.MSG_READ_INDEX, MEMBER, 2, entries=[Entry(data=b"read")])
    raw_of(replica).campaign()
    answers = []
    for _ in range(10):
        peers.take(2, PeerFrame(messages=[request]))
        effects = replica.turn()
        answers += [each.index for each in effects.messages if each.to == 2]
        for append in effects.appends:
            replica.order.persisted(append)
    assert min(answers) >= acknowledged
