"""Replicas that come and go, and outages of their log, in simulated time."""

import pytest

from coordinator.api.reading import NowView
from coordinator.engines.shared.core.liveness import ALIVE_MS, GONE_MS, HELLO_MS
from coordinator.recipes.latches import model as latches
from coordinator.replica.expiry.deadlines import GRACE_MS
from coordinator.wire.command import MemberPublish
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.latches import LatchArrive
from tests.engines.shared_core.replicas import WALL_MS, Cluster, HandReplica
from tests.replica.durations import HOUR_MS, YEAR_MS


def published(count, **options):
    cluster = Cluster(count, **options)
    for each in cluster.replicas:
        each.execute(MemberPublish(each.member, "", [], each.member, cluster.format))
    cluster.advance(3000)
    return cluster


def replace_all(cluster, member):
    """Kill all replicas, and start one with an empty directory."""
    new = HandReplica(cluster, member)
    cluster.replicas = [new]
    cluster.advance(300)
    new.execute(MemberPublish(member, "", [], member))
    return new


def outage(cluster, duration_ms):
    for each in cluster.replicas:
        each.is_away = True
    cluster.advance(duration_ms)
    for each in cluster.replicas:
        each.is_away = False


def test_replicas_that_stop_together_leave_no_member():
    cluster = published(3)
    for each in cluster.replicas:
        each.sequencer.leave()
    for each in cluster.replicas:
        each.settle()
    assert list(replace_all(cluster, 9).machine.members) == [9]


def test_the_format_waits_for_a_newcomer_when_the_last_old_voter_leaves():
    cluster = Cluster(2, format=7)
    cluster.advance(3000)
    canary, old = cluster.replicas
    old.execute(MemberPublish(old.member, "", [], old.member, 7))
    canary.execute(MemberPublish(canary.member, "", [], canary.member, 8))
    successor = HandReplica(cluster, 3)
    cluster.replicas.append(successor)
    cluster.advance(300)
    successor.execute(MemberPublish(3, "", [], 3, 7))
    assert (canary.machine.conf_state.voters, canary.machine.format) == ((1, 2), 7)
    old.sequencer.leave()
    old.settle()
    cluster.asleep.append(old)
    cluster.advance(5000)
    assert (canary.machine.conf_state.voters, canary.machine.format) == ((1, 3), 7)


def test_members_that_answer_no_hello_are_never_alive_and_soon_removed():
    cluster = published(2)
    cluster.replicas[0].execute(MemberPublish(5, "died before it was a voter", [], 5))
    new = replace_all(cluster, 9)
    assert new.sequencer.liveness.alive() == [9]
    cluster.advance(HELLO_MS + 5000)
    assert (list(new.machine.members), new.machine.conf_state.voters) == ([9], (9,))


@pytest.mark.medium
def test_only_silence_on_a_working_log_counts_against_a_replica():
    cluster = published(2)
    on_duty = cluster.duty_replica
    outage(cluster, 2 * GONE_MS)
    cluster.asleep += [each for each in cluster.replicas if each is not on_duty]
    cluster.advance(5000)
    assert sorted(on_duty.sequencer.liveness.alive()) == sorted(on_duty.machine.members) == [1, 2]
    cluster.advance(ALIVE_MS)
    assert on_duty.sequencer.liveness.alive() == [on_duty.member]
    cluster.advance(GONE_MS)
    assert list(on_duty.machine.members) == [on_duty.member]


@pytest.mark.parametrize("is_clean_stop", [True, False])
def test_a_backlog_does_not_set_the_time_back(is_clean_stop):
    cluster = published(2)
    other, paused = cluster.replicas
    cluster.asleep = [paused]
    other.execute(LeaseGrant(HOUR_MS, 1))
    if is_clean_stop:
        other.sequencer.leave()
        other.settle()
    cluster.now_ms += 20_000
    cluster.asleep = [other]
    cluster.advance(1000)
    assert abs(paused.replica.wall_ms - (WALL_MS + cluster.now_ms)) <= 200


def test_a_short_outage_restarts_only_the_leases_that_it_endangers():
    cluster = published(1)
    (one,) = cluster.replicas
    one.execute(LeaseGrant(HOUR_MS, 1))
    one.execute(LeaseGrant(20_000, 2))
    cluster.advance(15_000)
    outage(cluster, 6000)
    cluster.advance(1000)
    long, short = one.sequencer.remaining([1, 2])
    assert long == HOUR_MS - 22_000
    assert short >= 19_000


@pytest.mark.medium
@pytest.mark.parametrize("wrong_ms", [0, YEAR_MS, -YEAR_MS])
def test_a_timer_fires_although_no_replica_lives_as_long(wrong_ms):
    """Each new replica continues the timer, and its wall clock does not matter."""
    cluster = published(1)
    cluster.replicas[0].execute(LatchArrive("default", "l", "me", 2, expire_after_ms=150_000))
    arrived = []
    for member in (2, 3, 4, 5):  # The first count begins the timer's progress; each adds a minute.
        new = replace_all(cluster, member)
        new.wall_ahead_ms = member * wrong_ms
        cluster.advance(GRACE_MS + 10_000)
        arrived.append(latches.find(NowView(new.machine.keyspace), "default", "l").count > 0)
    assert arrived == [True, True, True, False]


@pytest.mark.medium
def test_several_replicas_count_elapsed_time_once():
    cluster = published(3)
    cluster.replicas[0].execute(LatchArrive("default", "l", "me", 2, expire_after_ms=HOUR_MS))
    cluster.advance(GRACE_MS + 10_000)
    assert GRACE_MS <= cluster.duty_replica.machine.timers.elapsed_ms <= cluster.now_ms
    assert len(cluster.chains) == 1
