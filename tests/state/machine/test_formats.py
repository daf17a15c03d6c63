"""The cluster's format: what all members understand, derived from the log."""

from typing import Any, ClassVar

import pytest
from msgspec import Struct

from coordinator.state.domain import Domain, DomainCommand
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine import formats
from coordinator.state.permissions.rules import OPEN
from coordinator.wire.command import FORMAT, AlarmSet, MemberPublish
from coordinator_sdk.errors import UpgradeNeeded
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove
from coordinator_sdk.protocol.kv import Put, Txn
from tests.support.formats import publish
from tests.support.stepped import MEMBER, SteppedMember

OLD = FORMAT - 1


class Ring(Struct, array_like=True, tag="bells.ring"):
    """A command that came later, with a field that came later still."""

    fields_since: ClassVar = {"loud": FORMAT + 1, "also": FORMAT + 1}

    name: str
    loud: bool = False
    also: list[str] = []


def ring(txn: Any, command: Ring) -> None:
    txn.put(b"bell", str(txn.format).encode())


BELLS = Domain("bells", {Ring: DomainCommand(ring, OPEN, since=FORMAT)})


def bell(member: SteppedMember) -> int:
    """Give the format with which the bell was rung last."""
    record = member.machine.keyspace.get(SYSTEM, b"bell")
    assert record is not None
    return int(record.value)


def test_the_format_is_that_of_the_oldest_member():
    """A cluster uses what all its members understand: it switches when the last one, voter or
    learner, has been upgraded or removed, including one that was added and has not started yet."""
    member = SteppedMember(format=1)
    assert member.machine.format == 1
    member.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
    assert publish(member, MEMBER, FORMAT) == 1
    assert publish(member, 8, OLD) == OLD
    assert publish(member, 8, FORMAT) == FORMAT
    other = SteppedMember(format=1)
    other.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
    publish(other, MEMBER, FORMAT)
    other.execute(MemberRemove(8))
    assert other.machine.format == FORMAT


def test_the_format_never_decreases():
    """Once in use, a format stays: no later member and no restart takes it back."""
    member = SteppedMember(format=1)
    assert publish(member, MEMBER, FORMAT) == FORMAT
    member.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
    assert publish(member, 8, OLD) == FORMAT
    for saves in (False, True):
        member.restart(saves=saves)
        assert member.machine.format == FORMAT


def test_an_old_alarm_ends_with_the_last_upgrade():
    """NOSPACE rejected nothing before format 5: left over from then, it does not stop all writes
    once the last member is upgraded, however that happens. CORRUPT stays."""
    for last in (MemberPublish(8, "m8", [], 8, FORMAT), MemberRemove(8)):
        member = SteppedMember(format=1)
        member.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
        publish(member, 8, 4)
        publish(member, MEMBER, FORMAT)
        for alarm in ("NOSPACE", "CORRUPT"):
            member.execute(AlarmSet(MEMBER, alarm, True))
        member.execute(Put(b"a", b"1"))
        member.execute(last)
        assert (member.machine.format, [*member.machine.alarms]) == (FORMAT, [(MEMBER, "CORRUPT")])
        member.execute(Put(b"a", b"2"))
        member.restart(saves=False)
        assert [*member.machine.alarms] == [(MEMBER, "CORRUPT")]


def test_commands_see_the_format_of_their_place_in_the_log():
    """A command behaves by the format that held when it was applied, also when it is replayed."""
    member = SteppedMember([BELLS], format=1)
    member.execute(Ring("a"))
    assert bell(member) == 1
    publish(member, MEMBER, FORMAT)
    member.execute(Ring("a"))
    member.restart(saves=False)
    assert bell(member) == FORMAT


def test_newer_commands_wait_for_the_last_upgrade():
    """A newer command, or a newer field that is used, is rejected while a member would not know it,
    with the names of the members to upgrade; older commands are not."""
    member = SteppedMember([BELLS], format=1)
    machine = member.machine
    member.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
    publish(member, MEMBER, FORMAT)
    publish(member, 8, OLD)
    refused = formats.refusal(machine, Ring("a"))
    assert isinstance(refused, UpgradeNeeded)
    assert refused.details == {"format": FORMAT, "members": ["m8"]}
    assert refused.message == (
        f"bells.ring needs format {FORMAT}, the cluster has format {OLD}: upgrade m8 first"
    )
    assert formats.refusal(machine, Put(b"a", b"b")) is None
    publish(member, 8, FORMAT)
    assert formats.refusal(machine, Ring("a")) is None
    assert formats.refusal(machine, Ring("a", loud=False)) is None
    assert formats.refusal(machine, Ring("a", also=["b"])) is not None
    louder = formats.refusal(machine, Ring("a", loud=True))
    assert louder is not None
    assert "bells.ring: loud needs" in louder.message


def test_later_fields_come_last():
    """A request names its later fields in their order, and none stands before an older one."""
    for kind in REQUESTS:
        fields = kind.__struct_fields__
        assert fields[len(fields) - kind.later_fields :] == (*kind.fields_since,), kind.__name__


def test_operations_inside_a_transaction_count(monkeypatch: pytest.MonkeyPatch):
    """A newer operation or field is found wherever it is nested in a command."""
    machine = SteppedMember(format=1).machine
    machine.since[(Put, "guard")] = FORMAT
    inner = Txn([], [Put(b"a", b"b")], [])
    assert formats.refusal(machine, Txn([], [inner], [])) is None
    machine.since[Put] = FORMAT
    assert formats.refusal(machine, Txn([], [], [inner])) is not None


def test_members_do_not_propose_what_others_cannot_read():
    """What a leader proposes on its own waits for the last upgrade, too."""
    member = SteppedMember([BELLS], format=1)
    before = member.replica.standing.last_index
    member.replica.propose_internal(Ring("a"), "test")
    member.settle()
    assert member.replica.standing.last_index == before
    publish(member, MEMBER, FORMAT)
    member.replica.propose_internal(Ring("a"), "test")
    member.settle()
    assert member.machine.keyspace.get(SYSTEM, b"bell") is not None
