"""No command grows the state unchecked, even if no namespace has a quota."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.domains.topics.consumers import backlog, holding, records
from coordinator.domains.topics.consumers.open_group import OVERFLOW_RETRY_MS
from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.commands import ScheduleDue
from coordinator.state import growth
from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM
from coordinator.state.machine import bounds
from coordinator.state.permissions.core_rules import MEMBERS_ONLY
from coordinator.wire.command import QuotaSet
from coordinator_sdk.errors import Exhausted, NoSpace, PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupSet,
    DeadLetterReplay,
    MessageTake,
)
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionProclaim
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import OUTCOME_BYTES_MAX, JobAbandon, JobFinish, JobStart
from coordinator_sdk.protocol.kv import Delete, Put, Txn
from coordinator_sdk.protocol.limits import LimitCharge, LimitResize, LimitTake
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease, LockTxn
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.schedules import ScheduleJoin, ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreCancel, SemaphoreResize
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import RetentionRuleDelete, RetentionRuleSet, TopicPublish
from tests.domains.fake_txn import FakeMachine
from tests.state.machine.small_quota import ANA, BOB, HOUR_MS, NS, QUOTA, Cluster
from tests.state.permissions.people import ROOT, allow, both
from tests.support.formats import new_machine
from tests.support.requests import body_of
from tests.support.stepped import SteppedMember

SHARE = growth.session_bytes(QUOTA, is_root=False)
CEILING = QUOTA + growth.reserve_bytes(QUOTA)
TEXT = "t" * 4000

MACHINE = new_machine()
DECLARED = {kind: command for domain in DOMAINS for kind, command in domain.commands.items()}
OF_CLIENTS = [kind for kind in MACHINE.applies if MACHINE.rules[kind] is not MEMBERS_ONLY]
NEVER_REFUSED = [kind for kind, each in DECLARED.items() if each.frees_space or each.is_reserved]
MAY_GROW = [kind for kind in OF_CLIENTS if kind in DECLARED and kind not in NEVER_REFUSED]

BOUNDED_OTHERWISE = {
    "kv.txn": "refused like a put if it has one",
    "leases.grant": "leases of each user, and of all",
    "clients.register": "the size of the request table",
    "members.update": "replaces the URLs of a member",
    "quotas.set": "one small record, for administrators",
    "role_rules.add": "the number of rules",
    **dict.fromkeys(
        ("auth.enable", "auth.disable", "auth.init", "users.change_password"), "replaces a value"
    ),
    **dict.fromkeys(
        (
            *("kv.delete", "kv.compact", "leases.revoke", "sessions.close", "quotas.remove"),
            *("users.delete", "users.revoke_role", "roles.delete", "roles.revoke"),
            *("api_keys.revoke", "role_rules.delete", "namespaces.remove"),
        ),
        "only removes",
    ),
}
"""The commands of the core that neither the quota, the reserve nor a share refuses."""


def tag_of(kind: Any) -> str:
    """Return the name of a command."""
    return str(kind.__struct_config__.tag)


@pytest.fixture
def cluster() -> Cluster:
    """A cluster with room."""
    return Cluster()


# ---------------------------------------------------------------- the command table


def test_every_command_of_the_core_has_a_bound():
    """A new one must be refused at the quota, or be listed with what bounds it."""
    refused = {*MACHINE.consuming, *bounds.ADDING_ACCESS, SessionOpen}
    others = [kind for kind in OF_CLIENTS if kind not in DECLARED and kind not in refused]
    assert {tag_of(kind) for kind in others} - BOUNDED_OTHERWISE.keys() == set()


@pytest.mark.medium
@pytest.mark.parametrize("kind", MAY_GROW, ids=tag_of)
def test_every_command_of_a_domain_has_a_bound(cluster: Cluster, kind: Any):
    """Whatever a command writes, in the way that it declares, is refused beyond the bounds."""
    declared = DECLARED[kind]
    session = ANA if declared.is_session_bound else 0

    def write_much(txn: Any, command: Any) -> None:
        txn.put(records.key("group", NS, "large"), b"x" * SHARE, session)

    machine = cluster.member.machine
    machine.applies[kind] = bounds.bounded(replace(declared, apply=write_much))
    if not declared.is_session_bound:
        cluster.fill(QUOTA if declared.is_consuming else CEILING)
    size = cluster.size
    with pytest.raises(Exhausted if declared.is_session_bound else NoSpace):
        cluster.do(body_of(kind), "ana" if declared.is_session_bound else ROOT)
    assert cluster.size == size


# ---------------------------------------------------------------- the quota

CREATING: dict[str, Callable[[str], Any]] = {
    "consumer group": lambda name: ConsumerGroupSet(NS, name, "t"),
    "permanent instance": lambda name: ServiceRegister(NS, "s", 0, name, permanent=True),
    "semaphore": lambda name: SemaphoreResize(NS, name, 3),
    "rate limit": lambda name: LimitResize(NS, name, 1, 1000, 1),
}


@pytest.mark.parametrize("what", CREATING)
def test_a_used_up_quota_refuses_new_definitions_but_not_known_ones(cluster: Cluster, what: str):
    """Programs that declare their objects at every start can still start."""
    cluster.do(CREATING[what]("known"))
    cluster.fill()
    cluster.do(CREATING[what]("known"))
    with pytest.raises(NoSpace):
        cluster.do(CREATING[what]("new"))


@pytest.mark.parametrize("what", ["consumer group", "semaphore", "rate limit"])
def test_new_definitions_pass_the_quota_before_format_6(what: str):
    """Members of format 5 accept them, so all members must."""
    member = SteppedMember()
    member.machine.format = 5
    member.execute(QuotaSet(QUOTA))
    member.execute(Put(b"filler", b"f" * CEILING))
    member.execute(CREATING[what]("new"))
    member.execute(SessionOpen(HOUR_MS, ANA, metadata={"large": "x" * 2 * QUOTA}))


def test_a_used_up_quota_lets_no_definition_grow(cluster: Cluster):
    """It may still shrink."""

    def definitions(size: int) -> list[Any]:
        return [
            ConsumerGroupSet(NS, "g", "t", headers={"h": "x" * size}),
            ServiceRegister(NS, "s", 0, "i", metadata={"m": "x" * size}, permanent=True),
        ]

    for body in definitions(10):
        cluster.do(body)
    cluster.fill()
    for body in (*definitions(11), LockTxn(NS, "l", Txn(success=[Put(b"k", b"")]))):
        with pytest.raises(NoSpace):
            cluster.do(body)
    for body in definitions(9):
        cluster.do(body)


def test_only_root_adds_access_while_the_quota_is_used_up(cluster: Cluster):
    """Others can still withdraw it."""
    adding = [
        auth.UserAdd("eve", no_password=True),
        auth.UserSetCertificates("eve", ["eve.example"]),
        auth.RoleAdd("new"),
        auth.RoleGrant("new", key=both(b"k")),
        auth.UserGrantRole("eve", "new"),
        auth.ApiKeyCreate("eve", key=7, secret_hash=bytes(32)),
    ]
    cluster.fill()
    for body in adding:
        with pytest.raises(NoSpace):
            cluster.do(body)
        cluster.do(body, ROOT)
    cluster.do(auth.UserDelete("eve"))


def test_a_schedule_replaces_its_past_runs_while_the_quota_is_used_up(cluster: Cluster):
    """The leader's own commands are never refused, so they must not add records."""
    since = cluster.do(ScheduleSet(NS, "s", "1s", keep=100)).revision
    cluster.fill()
    for time_ms in range(0, 21_000, 1000):
        due = ScheduleDue(NS, "s", since, time_ms, time_ms, True, time_ms + 1000)
        cluster.member.execute(due, cause="schedule")
    assert cluster.member.machine.keyspace.stores[SYSTEM].count(*model.runs(NS, "s")) == 1


# ---------------------------------------------------------------- the reserve


def test_accepted_work_is_finished_within_the_reserve(cluster: Cluster):
    """Beyond it, only what frees space goes on, and locks."""
    charges = [LimitCharge(NS, name, 1, 1000, 1, 1) for name in "ab"]
    cluster.do(ConsumerGroupSet(NS, "g", "t"))
    cluster.fill(CEILING - 10_000)
    cluster.do(charges[0])
    cluster.do(SessionOpen(HOUR_MS, 10, metadata={"m": "x" * 50_000}))
    for body in (charges[1], MessageTake(NS, "g", ANA)):
        with pytest.raises(NoSpace):
            cluster.do(body)
    token = cluster.do(LockAcquire(NS, "l", ANA, "o", "t")).token
    cluster.do(LockRelease(NS, "l", ANA, "o", token))
    cluster.do(Delete(b"filler"))
    cluster.do(charges[1])


def test_a_running_job_stores_its_outcome_beyond_the_reserve(cluster: Cluster):
    """It would otherwise run again."""
    start, outcome = JobStart(NS, "j", ANA, "o"), bytes(OUTCOME_BYTES_MAX)
    token = cluster.do(start).token
    cluster.fill(CEILING)
    cluster.do(JobFinish(NS, "j", ANA, "o", token, outcome))
    cluster.do(Delete(b"filler"))
    assert cluster.do(start).job.last.outcome == outcome


def test_the_error_of_a_job_is_no_larger_than_an_outcome(cluster: Cluster):
    """Nothing refuses it, and only that much was reserved."""
    start = JobStart(NS, "j", ANA, "o")
    cluster.do(JobFinish(NS, "j", ANA, "o", cluster.do(start).token, error="€" * OUTCOME_BYTES_MAX))
    assert cluster.do(start).job.last.error == "€" * (OUTCOME_BYTES_MAX // 3)


def test_only_as_many_jobs_start_as_the_cluster_has_room_for(cluster: Cluster):
    """All namespaces count, also after a restart. A run makes room however it ends."""
    starts = [JobStart(f"n{number}", "j", ANA, "o") for number in range(100)]
    count = CEILING // OUTCOME_BYTES_MAX
    for start in starts[:count]:
        cluster.do(start)
    cluster.member.restart(saves=True)
    with pytest.raises(NoSpace, match="too many running jobs"):
        cluster.do(starts[count])
    assert cluster.do(starts[0]).token, "asking again is no new run"
    cluster.do(JobAbandon("n0", "j", ANA, "o"))
    assert cluster.do(JobStart("n0", "j", BOB, "o"), "bob").token
    cluster.do(SessionClose(BOB), "bob")
    assert cluster.do(starts[0]).token


def test_any_number_of_jobs_start_before_format_6():
    """Members of format 5 accept them, so all members must."""
    member = SteppedMember()
    member.machine.format = 5
    member.execute(QuotaSet(QUOTA))
    member.open_session(ANA, HOUR_MS)
    for number in range(CEILING // OUTCOME_BYTES_MAX + 1):
        assert member.execute(JobStart(NS, str(number), ANA, "o")).token


@pytest.mark.medium
@pytest.mark.parametrize("cause", ["lowered quota", "upgrade"])
def test_the_reserve_lies_above_records_that_the_quota_has_inherited(cause: str):
    """So the backlog can be consumed, also after a restart. It follows the records down."""
    member = SteppedMember()
    member.open_session(ANA, HOUR_MS)
    member.execute(TopicPublish(NS, "t", b""))
    for name in "gh":
        member.execute(ConsumerGroupSet(NS, name, "t", "earliest", hold=True))
    member.execute(Put(b"filler", b"f" * CEILING))
    if cause == "upgrade":
        member.machine.format = 5
    member.execute(QuotaSet(QUOTA))
    member.machine.raise_format()
    member.restart(saves=True)
    assert member.execute(MessageTake(NS, "g", ANA)).deliveries
    member.execute(Delete(b"filler"))
    assert member.execute(MessageTake(NS, "h", ANA)).deliveries
    member.execute(Put(b"filler", b"f" * CEILING))
    assert isinstance(member.refusal(MessageTake(NS, "g", ANA)), NoSpace)


@pytest.mark.medium
def test_no_index_is_built_while_the_reserve_is_used_up(cluster: Cluster):
    """Each group with a wildcard would add a record for each topic; it catches up afterwards."""
    for number in range(600):
        cluster.do(TopicPublish(NS, f"t.{number}", b""))
    cluster.do(ConsumerGroupSet(NS, "g", "t.>", "earliest"))
    cluster.fill(CEILING)
    size = cluster.size
    cluster.member.advance(1000)
    assert cluster.size == size
    cluster.do(Delete(b"filler"))
    cluster.member.advance(20_000)
    assert cluster.group("g").patterns[0].is_surveyed


@pytest.mark.medium
def test_deferred_indexing_waits_while_the_reserve_is_used_up(cluster: Cluster):
    """One batch of publishes would add a record for each of its topics and each group."""
    for number in range(20):
        cluster.do(ConsumerGroupSet(NS, f"g{number}", "t.>"))
    cluster.do(TopicPublishMany(NS, [MessageDraft(f"t.{number}", b"") for number in range(150)]))
    stored = cluster.member.machine.keyspace.stores[SYSTEM]
    count = stored.count(*backlog.all_deferred(NS))
    cluster.fill(CEILING)
    cluster.member.advance(1000)
    assert stored.count(*backlog.all_deferred(NS)) == count > 0
    cluster.do(Delete(b"filler"))
    cluster.member.advance(20_000)
    assert stored.count(*backlog.all_deferred(NS)) == 0


def test_history_is_bounded_for_commands_that_are_never_refused(cluster: Cluster):
    """The bound does not depend on how soon the leader compacts."""
    token = cluster.do(ElectionCampaign(NS, "e", ANA, "o", b"", "t")).token
    cluster.fill()
    for _ in range(60):
        cluster.do(ElectionProclaim(NS, "e", ANA, "o", token, b"v" * 60_000))
    assert cluster.member.machine.keyspace.bytes_used < CEILING


# ---------------------------------------------------------------- the share of each user

HOLDING: dict[str, Callable[[str, int], Any]] = {
    "lock": lambda name, session: LockAcquire(NS, name, session, "o", "t", reason=TEXT),
    "waiter": lambda name, session: LockAcquire(NS, "l", session, name, name, reason=TEXT),
    "leader": lambda name, session: ElectionCampaign(NS, name, session, "o", TEXT.encode(), "t"),
    "permit": lambda name, session: SemaphoreAcquire(
        NS, name, session, "o", 1, 1, "t", reason=TEXT
    ),
    "group": lambda name, session: GroupJoin(NS, name, session, "o", ticket="t", reason=TEXT),
    "job": lambda name, session: JobStart(NS, name, session, "o", TEXT * 2),
    "instance": lambda name, session: ServiceRegister(NS, "s", session, name, metadata={"m": TEXT}),
    "worker": lambda name, session: ScheduleJoin(NS, "s", session, name * 40, name * 40),
    "units": lambda name, session: LimitTake(
        NS, "l", session, name * 40, 1, HOUR_MS, 10**6, 1, name * 40
    ),
    "session": lambda name, session: SessionOpen(HOUR_MS, int(name), metadata={"m": TEXT}),
}


@pytest.mark.medium
@pytest.mark.parametrize("what", HOLDING)
def test_the_sessions_of_one_user_have_a_share_of_the_quota(cluster: Cluster, what: str):
    """Other users go on, and the count survives a restart and returns to zero."""
    cluster.do(ScheduleSet(NS, "s", "1h"))
    with pytest.raises(Exhausted) as refused:  # noqa: PT012
        for number in range(100_000, 102_000):
            cluster.do(HOLDING[what](str(number), ANA))
    assert refused.value.details["limit"] == "session_bytes_per_user"
    assert cluster.size < QUOTA // 2
    cluster.do(HOLDING[what]("200000", BOB), "bob")
    cluster.do(Put(b"key", b""), "bob")
    keyspace = cluster.member.machine.keyspace
    attached = [record for record in keyspace.stores[SYSTEM].live.values() if record.lease]
    size = sum(len(record.key) + len(record.value) + OVERHEAD_BYTES for record in attached)
    assert keyspace.leases.record_bytes == size
    assert cluster.member.reloaded().keyspace.leases.record_bytes == size
    for session in list(keyspace.leases.by_id):
        cluster.do(SessionClose(session), ROOT)
    assert keyspace.leases.record_bytes == 0


@pytest.mark.medium
def test_memberships_of_groups_stay_within_the_share(cluster: Cluster):
    """Most of their records are not attached to the session."""
    quota = 8 * QUOTA
    cluster.set_quota(quota)
    with pytest.raises(Exhausted):  # noqa: PT012
        for name in map(str, range(10_000)):
            cluster.do(GroupJoin(NS, name, ANA, "o", ticket="t"))
    assert cluster.size < growth.session_bytes(quota, is_root=False)


def test_a_value_that_grows_counts_and_a_release_makes_room(cluster: Cluster):
    """A user at its limit can still shrink values and release grants."""
    tokens = [cluster.do(ElectionCampaign(NS, name, ANA, "o", b"", "t")).token for name in "ab"]
    value = b"v" * (SHARE * 2 // 3)
    cluster.do(ElectionProclaim(NS, "a", ANA, "o", tokens[0], value))
    with pytest.raises(Exhausted):
        cluster.do(ElectionProclaim(NS, "b", ANA, "o", tokens[1], value))
    cluster.do(ElectionProclaim(NS, "a", ANA, "o", tokens[0], b""))
    cluster.do(ElectionProclaim(NS, "b", ANA, "o", tokens[1], value))


@pytest.mark.medium
def test_long_reasons_of_cancellations_count_too(cluster: Cluster):
    """A cancellation without one always passes."""
    names = [str(number) for number in range(200)]
    for name in names:
        cluster.do(SemaphoreAcquire(NS, name, ANA, "o", 1, 1, "t"))
    with pytest.raises(Exhausted):  # noqa: PT012
        for name in names:
            cluster.do(SemaphoreCancel(NS, name, "t", TEXT))
    assert cluster.do(SemaphoreCancel(NS, names[-1], "t")).changed


def test_the_sessions_of_root_may_use_the_whole_quota(cluster: Cluster):
    """They may not use more."""
    metadata = {"m": "x" * (QUOTA * 2 // 3)}
    cluster.do(SessionOpen(HOUR_MS, 10, metadata=metadata), ROOT)
    with pytest.raises(Exhausted):
        cluster.do(SessionOpen(HOUR_MS, 11, metadata=metadata), ROOT)


# ---------------------------------------------------------------- consumer groups


def test_one_large_message_is_not_copied_into_every_group(cluster: Cluster):
    """A group without room for its only letter counts it as dropped, and reports a gap."""
    cluster.do(TopicPublish(NS, "t", b"x" * (QUOTA // 5)))
    for name in "abcdef":
        cluster.do(ConsumerGroupSet(NS, name, "t", "earliest", hold=False))
        cluster.reject(name)
    groups = [cluster.group(name) for name in "abcdef"]
    assert [(each.dead, each.dropped, len(each.gaps)) for each in groups] == [
        *[(1, 0, 0)] * 2,
        *[(0, 1, 1)] * 4,
    ]
    assert not cluster.member.machine.is_full


def test_a_holding_group_waits_until_the_cluster_has_room_for_a_letter(cluster: Cluster):
    """Dead letters leave half of the reserve to consumers, and the message is not lost."""
    cluster.do(ConsumerGroupSet(NS, "g", "t", hold=True))
    cluster.do(TopicPublish(NS, "t", b"x" * 10_000))
    cluster.fill((QUOTA + CEILING) // 2)
    cluster.reject("g")
    assert (cluster.group("g").dead, cluster.group("g").overflow) == (0, 1)
    cluster.do(Delete(b"filler"))
    cluster.member.advance(OVERFLOW_RETRY_MS + 1000)
    assert (cluster.group("g").dead, cluster.group("g").overflow) == (1, 0)


def test_without_room_in_the_cluster_letters_only_replace_others(cluster: Cluster):
    """A replayed letter that fails again takes no more space, so it is kept."""
    cluster.do(ConsumerGroupSet(NS, "g", "t", hold=False))
    for _ in range(2):
        cluster.do(TopicPublish(NS, "t", b"x" * 10_000))
    cluster.reject("g")
    cluster.fill((QUOTA + CEILING) // 2)
    cluster.reject("g")
    assert (cluster.group("g").dead, cluster.group("g").dropped) == (1, 1)
    cluster.do(DeadLetterReplay(NS, "g"))
    cluster.reject("g")
    assert (cluster.group("g").dead, cluster.group("g").dropped) == (1, 1)


def test_a_subscriber_removes_the_groups_that_it_has_created(cluster: Cluster):
    """It removes neither those of others, nor one that an operator has made hold."""
    for user in ("cleo", "dan"):
        allow(cluster.member, user, "topic:subscribe")
    for name in ("own", "held"):
        cluster.do(ConsumerGroupSet(NS, name, "t"), "cleo")
    cluster.do(ConsumerGroupSet(NS, "own", "t", tries=2), "dan")
    cluster.do(ConsumerGroupSet(NS, "held", hold=True), ROOT)
    for name, user in (("own", "dan"), ("held", "cleo")):
        with pytest.raises(PermissionDenied):
            cluster.do(ConsumerGroupRemove(NS, name), user)
    cluster.do(ConsumerGroupRemove(NS, "own"), "cleo")


def test_a_publisher_takes_no_holds_from_others(cluster: Cluster):
    """Work queues count for the user who made them hold, until they get another pattern."""
    for user in ("cleo", "dan"):
        allow(cluster.member, user, "topic:publish")
    for number in range(holding.WORK_QUEUES_PER_USER_MAX):
        cluster.do(ConsumerGroupSet(NS, f"q{number}", f"q{number}", hold=True), "cleo")
    with pytest.raises(Exhausted):
        cluster.do(ConsumerGroupSet(NS, "more", "more", hold=True), "cleo")
    cluster.do(ConsumerGroupSet(NS, "more", "more", hold=True), "dan")
    cluster.do(ConsumerGroupSet(NS, "q0", "other", joins=True))
    cluster.do(ConsumerGroupSet(NS, "last", "last", hold=True), "cleo")


def test_an_unchanged_schedule_is_accepted_at_the_quota() -> None:
    """A worker that restarts defines its schedule again."""
    machine = FakeMachine(*DOMAINS)
    machine.apply(ScheduleSet("default", "cleanup", "1s"))
    machine.state.quota_bytes = 1
    assert not machine.apply(ScheduleSet("default", "cleanup", "1s")).changed
    with pytest.raises(NoSpace):
        machine.apply(ScheduleSet("default", "other", "1s"))


def test_a_used_up_reserve_refuses_only_new_retention_rules(cluster: Cluster):
    """An existing rule can always be tightened or deleted."""
    cluster.do(RetentionRuleSet(NS, "a.>"))
    cluster.fill(CEILING)
    with pytest.raises(NoSpace):
        cluster.do(RetentionRuleSet(NS, "b.>"))
    cluster.do(RetentionRuleSet(NS, "a.>", max_idle_ms=1000))
    cluster.do(RetentionRuleDelete(NS, "a.>"))
