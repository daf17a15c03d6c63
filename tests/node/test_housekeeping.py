"""What a leader proposes on its own: compaction and the quota."""

from pathlib import Path
from typing import Any

import pytest

from coordinator.config import Config
from coordinator.node.housekeeping import Housekeeping
from coordinator.state.keyspace.ages import RevisionAges
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import QuotaSet
from coordinator_sdk import NoSpace
from coordinator_sdk.protocol.kv import Compact, Put
from tests.replica.durations import HOUR_MS, YEAR_MS
from tests.support.formats import new_machine
from tests.support.member import running
from tests.support.retention import QUOTA, retention


def machine_with(puts: int, clock_step_ms: int = 1000) -> Machine:
    """Return a machine whose one key was written that often, so many milliseconds apart."""
    machine = new_machine()
    for number in range(puts):
        machine.clock_ms = 1_000_000 + number * clock_step_ms
        txn = machine.keyspace.begin(machine.clock_ms)
        txn.put(0, b"key", b"v" * 1000)
        txn.commit()
    machine.quota_bytes = QUOTA
    return machine


def due(machine: Machine, config: Config) -> list[object]:
    return [body for body, _ in Housekeeping(machine, config).due(1)]


def test_automatic_compaction_by_age() -> None:
    """Revisions older than the retention are compacted, younger ones are kept."""
    machine = machine_with(100)
    [compact] = due(machine, retention(age_ms=30_000, history_bytes=0))
    assert isinstance(compact, Compact)
    assert machine.keyspace.revision - compact.revision == 30


def test_automatic_compaction_by_number() -> None:
    """With a number of revisions to keep, that many are kept."""
    machine = machine_with(100)
    [compact] = due(machine, retention(age_ms=0, revisions=10, history_bytes=0))
    assert compact == Compact(machine.keyspace.revision - 10)


def test_automatic_compaction_by_size() -> None:
    """History beyond its size is compacted whatever its age, and not before."""
    machine = machine_with(100, clock_step_ms=1)
    assert due(machine, retention(history_bytes=10_000_000)) == []
    [compact] = due(machine, retention(history_bytes=50_000))
    assert isinstance(compact, Compact)
    assert 40 < compact.revision < 60


def test_a_full_keyspace_triggers_compaction() -> None:
    """At the quota, compaction is proposed whatever the retention says."""
    machine = machine_with(100, clock_step_ms=1)
    machine.quota_bytes = 1000
    assert any(
        isinstance(body, Compact)
        for body in due(machine, retention(age_ms=0, history_bytes=0, quota=1000))
    )


def test_the_leader_replicates_its_configured_quota() -> None:
    """A leader proposes its configured quota when that differs from the cluster's."""
    machine = machine_with(1)
    assert due(machine, retention(quota=5_000_000)) == [QuotaSet(5_000_000)]
    assert due(machine, retention(quota=QUOTA)) == []


def test_compaction_at_the_quota_reaches_the_last_revision() -> None:
    """At the quota all history is eventually compacted, up to the last revision: a deletion frees
    nothing until compaction reaches it."""
    machine = machine_with(50, clock_step_ms=1)
    txn = machine.keyspace.begin(machine.clock_ms)
    txn.delete(0, b"key")
    txn.commit()
    machine.quota_bytes = 20_000
    keeping = Housekeeping(machine, retention(age_ms=0, history_bytes=0, quota=20_000))
    now_ms = 0
    while machine.is_at_quota:
        now_ms += Housekeeping.PAUSE_WHEN_FULL_MS
        assert now_ms <= 10 * Housekeeping.PAUSE_WHEN_FULL_MS
        for body, _ in keeping.due(now_ms):
            assert isinstance(body, Compact)
            machine.keyspace.compact(body.revision)
            machine.keyspace.sweep(1000)


def test_a_quota_that_fills_shortens_the_running_pause() -> None:
    """Writes are not refused for the rest of the long pause."""
    machine = machine_with(50, clock_step_ms=1)
    keeping = Housekeeping(machine, retention(age_ms=0, history_bytes=0, quota=20_000))
    assert keeping.due(0) == [(QuotaSet(20_000), "configuration")]
    machine.quota_bytes = 20_000
    assert keeping.due(Housekeeping.PAUSE_WHEN_FULL_MS - 1) == []
    [(compact, _)] = keeping.due(Housekeeping.PAUSE_WHEN_FULL_MS)
    assert isinstance(compact, Compact)


def test_halving_ignores_skipped_revisions() -> None:
    """After a failover, compaction by size drops half of the revisions that exist."""
    machine = machine_with(10, clock_step_ms=1)
    keyspace = machine.keyspace
    keyspace.raise_revision(1 << 50)
    for _ in range(89):
        txn = keyspace.begin(machine.clock_ms)
        txn.put(0, b"key", b"v" * 1000)
        txn.commit()
    assert due(machine, retention(history_bytes=50_000)) == [Compact(keyspace.revision - 50)]


@pytest.mark.medium
async def test_the_configured_quota_applies_to_the_first_writes(tmp_path: Path) -> None:
    """A member does not wait for its first tick, whether it is new or has a raised quota."""
    timing: dict[str, Any] = {"heartbeat_interval": 5000, "election_timeout": 50_000}
    async with running(tmp_path, quota_backend_bytes=1 << 20, **timing) as member:
        await member.node.execute(Put(b"first", bytes(1 << 20)))
        with pytest.raises(NoSpace):
            await member.node.execute(Put(b"second", b"value"))
    async with running(tmp_path, quota_backend_bytes=2 << 20, **timing) as member:
        await member.node.execute(Put(b"second", b"value"))


@pytest.mark.medium
def test_history_of_several_days_is_compacted_by_age():
    """With a write every second, the times of revisions are known for the whole retention."""
    machine, seconds = machine_with(0), 72 * 3600
    for second in range(1, seconds + 1):
        machine.keyspace.times.record(second * 1000, second)
    machine.keyspace.raise_revision(seconds)
    machine.clock_ms = seconds * 1000
    target = Housekeeping(machine, retention(48 * HOUR_MS)).target()
    assert 24 * 3600 - 60 < target <= 24 * 3600


def write_at(machine: Machine, wall_ms: int) -> None:
    machine.advance_clock(wall_ms)
    txn = machine.keyspace.begin(machine.clock_ms)
    txn.put(0, b"key", b"value")
    txn.commit()


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("wrong_ms", [YEAR_MS, -YEAR_MS, 0])
def test_a_clock_that_stays_wrong_compacts_nothing_early(wrong_ms, restarts):
    """From the fifth to the twentieth of 60 hourly writes, the clock is wrong."""
    machine, config = machine_with(0), retention(24 * HOUR_MS)
    keyspace, keeping = machine.keyspace, Housekeeping(machine, config)
    for hour in range(60):
        wall_ms = 56 * YEAR_MS + hour * HOUR_MS + (wrong_ms if 5 <= hour < 20 else 0)
        write_at(machine, wall_ms)
        keeping.due(hour * HOUR_MS, wall_ms)
        if restarts:
            keyspace.ages = RevisionAges(keyspace.ages.saved(1000))
            keeping = Housekeeping(machine, config)
            keeping.due(hour * HOUR_MS, wall_ms)
        assert keeping.target(wall_ms) <= max(0, keyspace.revision - 24)
    assert keeping.target(wall_ms) == keyspace.revision - 24


def test_history_ages_while_nobody_writes():
    """Between entries, history ages by the monotonic or the wall clock, whichever is slower."""
    machine = machine_with(10)
    keeping = Housekeeping(machine, retention(HOUR_MS))
    assert keeping.due(0, machine.clock_ms) == []
    assert keeping.due(HOUR_MS // 2, machine.clock_ms + YEAR_MS) == []
    assert keeping.due(2 * HOUR_MS, machine.clock_ms + HOUR_MS // 2) == []
    due_later = keeping.due(3 * HOUR_MS, machine.clock_ms + 3 * HOUR_MS)
    assert due_later == [(Compact(machine.keyspace.revision), "automatic")]
