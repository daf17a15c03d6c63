"""Which clusters begin their revisions at the time of day, and which keep counting from 1."""

import pytest

from coordinator.node.housekeeping import Housekeeping
from coordinator.wire.command import FORMAT, LOWEST, OLDEST, FormatRaise, MemberPublish
from coordinator_sdk.protocol.cluster import MemberAdd
from coordinator_sdk.protocol.kv import Put
from tests.support.retention import retention
from tests.support.stepped import MEMBER, SteppedMember

PUT = Put(b"key", b"value")


@pytest.mark.parametrize("saves", [False, True])
def test_a_replayed_log_gives_the_same_revisions(saves: bool) -> None:
    member = SteppedMember()
    first = member.execute(PUT).revision
    assert first == member.wall_ms * 1000 + 1
    member.advance(60_000)
    member.restart(saves=saves)
    assert member.execute(PUT).revision == first + 1
    assert member.machine.keyspace.origin == first - 1


@pytest.mark.parametrize("counts_from_one", [False, True])
def test_a_cluster_may_begin_without_an_absent_member(counts_from_one: bool) -> None:
    member = SteppedMember(format=OLDEST)
    member.execute(MemberAdd(["http://127.0.0.1:8"], member=8))
    member.execute(MemberPublish(MEMBER, "m", [], 1, counts_from_one=counts_from_one))
    member.execute(FormatRaise(FORMAT, counts_from_one))
    assert member.execute(PUT).revision == (2 if counts_from_one else member.wall_ms * 1000 + 1)


@pytest.mark.parametrize(("format", "writes"), [(LOWEST, 0), (LOWEST - 1, 0), (OLDEST, 1)])
def test_an_upgraded_cluster_keeps_its_numbering(format: int, writes: int) -> None:
    member = SteppedMember(format=format)
    for _ in range(writes):
        member.execute(PUT)
    member.upgrade()
    assert member.execute(PUT).revision == 2 + writes


def test_compaction_by_count_ignores_the_skipped_revisions() -> None:
    member = SteppedMember()
    first, _, _ = (member.execute(PUT).revision for _ in range(3))
    targets = [
        Housekeeping(member.machine, retention(0, revisions, quota=0)).target()
        for revisions in (2, 1000)
    ]
    assert targets == [first, 0]
