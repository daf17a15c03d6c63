"""What a namespace can still do at its quota, and what can't take it further."""

from typing import Any

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.topics.consumers import deferred
from coordinator.domains.topics.consumers.open_group import LETTERS_PER_ENTRY, OVERFLOW_RETRY_MS
from coordinator.domains.topics.consumers.records import group_record, is_stopped
from coordinator.domains.topics.delayed.commands import DelayedMessagesPublish
from coordinator.domains.topics.model import read_topic
from coordinator.recipes.schedules import model as schedules
from coordinator.state.quotas.accounts import KIND_ALLOWANCE_SHARE, Account
from coordinator.wire import features
from coordinator.wire.quota_limits import ALLOWANCE_BYTES_MIN
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupSet,
    DeadLetterReplay,
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.discovery import DiscoveryNew
from coordinator_sdk.protocol.jobs import OUTCOME_BYTES_MAX, JobFinish, JobForget, JobStart
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.limits import LimitResize
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.schedules import (
    ScheduleFinish,
    ScheduleJoin,
    ScheduleRun,
    ScheduleSet,
)
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreResize
from coordinator_sdk.protocol.services import (
    Probe,
    ServiceDeregister,
    ServiceRegister,
    ServiceSetStatus,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.topics import (
    EARLIEST,
    Retention,
    RetentionRuleDelete,
    RetentionRuleSet,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.support.stepped import SteppedMember
from tests.support.usage import counters, recount

NS, SESSION = "shop", 5


class Team(SteppedMember):
    """A member with a session, and a topic with three messages that does not yield to quotas."""

    def __init__(self) -> None:
        super().__init__()
        self.open_session(SESSION, 3_600_000)
        self.execute(TopicCreate(NS, "orders", Retention()))
        for _ in range(3):
            self.execute(TopicPublish(NS, "orders", b"x" * 1000))

    @property
    def account(self) -> Account:
        assert counters(self.machine) == recount(self.machine)
        return self.machine.usage.namespaces[NS]

    def fill(self) -> int:
        """Lower the quota far below the usage, which is returned."""
        self.execute(QuotaPut(NS, max_bytes=1, max_objects=1))
        return self.account.bytes

    def join(self, name: str, **settings: Any) -> None:
        self.execute(ConsumerGroupSet(NS, name, "orders", EARLIEST, **{"hold": False} | settings))

    def take(self, name: str, limit: int = 10, session: int = SESSION) -> Any:
        return self.execute(MessageTake(NS, name, session, limit))

    def reject_all(self, name: str) -> None:
        taken = self.take(name)
        back = [GivenBack(each.number, reason="bad", is_dead=True) for each in taken.deliveries]
        self.execute(MessageSettle(NS, name, SESSION, taken.token, back=back))

    def group(self, name: str) -> Any:
        return group_record(NowView(self.machine.keyspace), NS, name)

    def use_up_allowance(self, kind: str) -> None:
        """Pretend that other objects of this kind have a lot of overhead."""
        account = self.machine.usage.namespaces[NS]
        for counter in (account, account.kinds[kind]):
            counter.overhead_bytes += ALLOWANCE_BYTES_MIN


@pytest.fixture
def team() -> Team:
    return Team()


@pytest.mark.parametrize(
    "body",
    [
        TopicPublish(NS, "orders", b""),
        TopicPublish(NS, "orders", b"", delay_ms=1000),
        TopicPublishMany(NS, [MessageDraft("orders", b"")]),
        TopicCreate(NS, "new"),
        ConsumerGroupSet(NS, "new", "orders"),
        ConsumerGroupSet(NS, "workers", headers={"kind": "new"}),
        ScheduleSet(NS, "nightly", "1s"),
        SemaphoreResize(NS, "pool", 3),
        LimitResize(NS, "calls", 1, 1000, 1),
        ServiceRegister(NS, "api", 0, "a", permanent=True),
        LatchArrive(NS, "start", "me", 2),
        JobStart(NS, "migrate", SESSION, "me"),
        DiscoveryNew(NS, 3, token="0" * 32),
        Put(b"config/shop/flags", b"{}"),
    ],
    ids=lambda body: type(body).__name__,
)
def test_every_kind_of_growth_is_refused(team: Team, body: Any):
    """The error names the namespace, the limit and the largest kind, but no usage."""
    team.join("workers")
    team.fill()
    error = team.refusal(body)
    assert isinstance(error, NoSpace)
    assert error.message == (
        "namespace 'shop' has used up its quota of 1 bytes; most of it is taken by messages"
    )
    assert error.details == {
        "limit": "namespace",
        "namespace": NS,
        "max_bytes": 1,
        "kind": "messages",
    }
    team.execute(TopicPublish("other", "orders", b"x"))


def test_retention_rules_can_be_changed_at_a_full_quota(team: Team):
    """A rule is a way to free space, and adds nothing to what is counted."""
    used = team.fill()
    team.execute(RetentionRuleSet(NS, ">", max_messages=5))
    assert team.account.bytes == used
    team.use_up_allowance("topics")
    assert team.execute(RetentionRuleSet(NS, ">", max_idle_ms=1000)).changed
    assert team.execute(RetentionRuleDelete(NS, ">")).changed


def test_grants_statuses_and_deletions_go_on(team: Team):
    """None of them adds to what is counted."""
    team.join("workers")
    team.execute(ServiceRegister(NS, "api", SESSION, "a"))
    used = team.fill()
    held = team.execute(LockAcquire(NS, "x", SESSION, "me", "t1"))
    team.execute(LockRelease(NS, "x", SESSION, "me", held.token))
    team.execute(SemaphoreAcquire(NS, "x", session=SESSION, owner="me", ticket="t2", limit=2))
    team.execute(ServiceSetStatus(NS, "api", "a", "maintenance", reason="x" * 1000))
    team.execute(ServiceRegister(NS, "api", SESSION, "a"))
    assert team.account.bytes == used
    team.execute(ServiceDeregister(NS, "api", "a"))
    team.execute(ConsumerGroupRemove(NS, "workers"))
    team.execute(TopicDelete(NS, "orders"))
    team.execute(SessionClose(SESSION))
    assert (team.account.bytes, team.account.objects) == (0, 0)
    team.execute(TopicPublish(NS, "orders", b"again"))


def test_the_backlog_can_be_consumed(team: Team):
    """Only an acknowledgement that also stores something is refused, as a whole."""
    team.join("workers", hold=True)
    used = team.fill()
    taken = team.take("workers")
    assert len(taken.deliveries) == 3
    claim = NS, "workers", SESSION, taken.token
    storing = MessageComplete(*claim, 0, publishes=[TopicPublish(NS, "orders", b"")])
    assert isinstance(team.refusal(storing), NoSpace)
    team.execute(MessageComplete(*claim, 0))
    team.execute(MessageSettle(*claim, done=[1, 2]))
    assert team.account.bytes == used


def test_a_topic_at_its_retention_limit_takes_messages(team: Team):
    """A publish passes if it pushes out as much as it adds."""
    team.execute(TopicCreate(NS, "orders", Retention(0, 3, 0)))
    team.fill()
    team.execute(TopicPublish(NS, "orders", b"x" * 900))
    assert isinstance(team.refusal(TopicPublish(NS, "orders", b"x" * 1100)), NoSpace)


def test_dead_letters_stop_at_the_quota(team: Team):
    """Within one entry too; the rest wait. A replayed letter is never lost."""
    team.join("workers")
    team.execute(QuotaPut(NS, max_bytes=team.account.bytes + 1))
    team.reject_all("workers")
    assert (team.group("workers").dead, team.group("workers").overflow) == (1, 2)
    used = team.fill()
    team.execute(DeadLetterReplay(NS, "workers"))
    assert team.account.bytes == used
    team.reject_all("workers")
    assert (team.group("workers").dead, team.account.bytes) == (1, used)


def test_failed_messages_wait_for_room_while_the_group_goes_on(team: Team):
    """They become dead letters once there is room, even if no consumer is left."""
    for _ in range(LETTERS_PER_ENTRY + 1):
        team.execute(TopicPublish(NS, "orders", b""))
    team.join("workers")
    used = team.fill()
    for _ in range(11):
        team.reject_all("workers")
    group, failed = team.group("workers"), LETTERS_PER_ENTRY + 4
    assert (group.overflow, group.dropped, is_stopped(group)) == (failed, 0, False)
    assert team.account.bytes == used
    team.execute(QuotaPut(NS, max_bytes=0, max_objects=0))
    team.advance(2 * OVERFLOW_RETRY_MS + 1000)
    assert (team.group("workers").dead, team.group("workers").waiting) == (failed, 0)


def test_failed_messages_wait_only_within_the_allowance(team: Team):
    """Beyond it they are counted as dropped, and the group still goes on."""
    team.join("workers")
    team.fill()
    taken = team.take("workers", 1)
    team.execute(
        MessageSettle(NS, "workers", SESSION, taken.token, back=[GivenBack(0, is_dead=True)])
    )
    team.use_up_allowance("consumer groups")
    team.reject_all("workers")
    assert (team.group("workers").overflow, team.group("workers").dropped) == (0, 3)


def test_the_reasons_of_dead_letters_stay_within_the_allowance(team: Team):
    """They may be much larger than the messages, which alone are counted."""
    team.join("workers")
    team.execute(QuotaPut(NS, max_bytes=100_000))
    team.use_up_allowance("dead letters")
    team.reject_all("workers")
    assert (team.group("workers").dead, team.group("workers").overflow) == (0, 3)


def test_a_holding_group_waits_for_room(team: Team):
    """It drops nothing, and goes on by itself once the quota allows it."""
    team.join("workers", hold=True)
    used = team.fill()
    team.reject_all("workers")
    team.advance(OVERFLOW_RETRY_MS + 500)
    assert (team.group("workers").overflow, team.account.bytes) == (3, used)
    team.execute(QuotaPut(NS, max_bytes=0, max_objects=0))
    team.advance(OVERFLOW_RETRY_MS + 500)
    assert (team.group("workers").overflow, team.group("workers").dead) == (0, 3)


@pytest.mark.parametrize("id", ["", "i", "i" * 256])
def test_a_planned_message_is_published_and_adds_nothing(team: Team, id: str):
    """It was counted with its full size when it was accepted."""
    team.execute(TopicPublish(NS, "orders", b"x", {"a": "b"}, id=id, delay_ms=1000))
    used, objects = team.fill(), team.account.objects
    team.execute(DelayedMessagesPublish(team.wall_ms + 2000), cause="planned")
    assert team.account.kinds["messages"].objects == 4
    assert (team.account.bytes <= used, team.account.objects) == (True, objects)


def test_a_job_that_has_started_stores_its_outcome(team: Team):
    """So it does not run again. Beyond the quota, the outcome is overhead."""
    tokens = {name: team.execute(JobStart(NS, name, SESSION, "me")).token for name in "ab"}
    team.execute(JobFinish(NS, "a", SESSION, "me", tokens["a"], outcome=b"1"))
    used = team.fill()
    team.execute(JobFinish(NS, "b", SESSION, "me", tokens["b"], outcome=b"2"))
    assert team.execute(JobStart(NS, "b", SESSION, "me")).job.last.outcome == b"2"
    assert (team.account.bytes, team.account.kinds["jobs"].objects) == (used, 1)
    team.execute(JobForget(NS, "b"))
    assert team.account.kinds["jobs"].overhead_bytes == 0


def test_no_job_starts_while_its_outcome_might_find_no_room(team: Team):
    """That is so once the allowance is used up, even below the quota."""
    team.execute(QuotaPut(NS, max_bytes=100_000))
    team.use_up_allowance("jobs")
    assert isinstance(team.refusal(JobStart(NS, "migrate", SESSION, "me")), NoSpace)


def test_only_as_many_jobs_start_as_can_store_their_outcomes(team: Team):
    """Each stores it, whatever has used up the quota and the allowance meanwhile."""
    team.execute(QuotaPut(NS, max_bytes=100_000))
    names = map(str, range(ALLOWANCE_BYTES_MIN // OUTCOME_BYTES_MAX))
    tokens = {name: team.execute(JobStart(NS, name, SESSION, "me")).token for name in names}
    assert "too many running jobs" in team.refusal(JobStart(NS, "more", SESSION, "me")).message
    team.execute(JobStart("other", "more", SESSION, "me"))
    team.fill()
    team.use_up_allowance("jobs")
    outcome = bytes(OUTCOME_BYTES_MAX)
    for name, token in tokens.items():
        team.execute(JobFinish(NS, name, SESSION, "me", token, outcome=outcome))
        assert team.execute(JobStart(NS, name, SESSION, "me")).job.last.outcome == outcome


def test_a_service_restarts_at_the_quota(team: Team):
    """Instances with a session are overhead, and so are their probes."""
    used = team.fill()
    team.execute(ServiceRegister(NS, "api", SESSION, "a"))
    team.execute(ServiceRegister(NS, "api", SESSION, "b", "127.0.0.1", 1, probe=Probe("tcp")))
    assert team.account.bytes == used
    team.use_up_allowance("instances")
    assert isinstance(team.refusal(ServiceRegister(NS, "api", SESSION, "c")), NoSpace)


def test_a_status_changes_beyond_the_allowance_with_a_short_reason(team: Team):
    """A long one is many times the counted size of its instance."""
    team.execute(ServiceRegister(NS, "api", 0, "a", permanent=True))
    team.fill()
    team.use_up_allowance("instances")
    before = team.machine.keyspace.live_bytes
    team.execute(ServiceSetStatus(NS, "api", "a", "maintenance", reason="x" * 4000))
    assert 0 < team.machine.keyspace.live_bytes - before < 1000


def test_all_kinds_share_the_allowance(team: Team):
    """Each still has a small part of its own."""
    team.fill()
    team.use_up_allowance("schedules")
    metadata = {"m": "x" * (ALLOWANCE_BYTES_MIN // KIND_ALLOWANCE_SHARE)}
    team.execute(ServiceRegister(NS, "api", SESSION, "a", metadata=metadata))
    error = team.refusal(ServiceRegister(NS, "api", SESSION, "b"))
    assert error.message == (
        f"namespace 'shop' has used up the {ALLOWANCE_BYTES_MIN} bytes that its quota allows for "
        "overhead; most of it is taken by schedules"
    )


def test_schedules_run_and_their_history_yields(team: Team):
    """Runs are overhead; beyond its allowance, a new run replaces the past ones."""
    team.execute(ScheduleSet(NS, "nightly", "1d"))
    used = team.fill()

    def run(ticket: str) -> int:
        team.execute(ScheduleRun(NS, "nightly"))
        token = team.execute(ScheduleJoin(NS, "nightly", SESSION, "me", ticket)).token
        team.execute(ScheduleFinish(NS, "nightly", SESSION, "me", token))
        return NowView(team.machine.keyspace).count(*schedules.runs(NS, "nightly"))

    assert [run("a"), run("b"), run("c")] == [1, 2, 3]
    assert team.account.bytes == used
    team.use_up_allowance("schedules")
    assert run("d") == 1


def test_groups_beyond_their_allowance_take_one_batch_at_a_time(team: Team):
    """So deliveries can't pile up, but the backlog drains. Nothing may add an index."""
    team.join("workers")
    team.execute(QuotaPut(NS, max_bytes=100_000))
    team.use_up_allowance("consumer groups")
    other = team.open_session(6)
    taken = team.take("workers", 1)
    assert (len(taken.deliveries), team.take("workers", 1, other).deliveries) == (1, [])
    team.execute(MessageSettle(NS, "workers", SESSION, taken.token, done=[0]))
    assert len(team.take("workers", 5, other).deliveries) == 2
    for body in (
        ConsumerGroupSet(NS, "new", ">"),
        MessageTake(NS, "workers", SESSION, 1, pattern=">"),
    ):
        assert team.refusal(body).details["max_overhead_bytes"] == ALLOWANCE_BYTES_MIN


@pytest.mark.parametrize("format", [features.EARLY_FORGETTING - 1, features.EARLY_FORGETTING])
@pytest.mark.parametrize("scarce", ["", "allowance", "cluster"])
def test_a_deleted_topic_is_forgotten_early_if_space_is_short(format: int, scarce: str):
    """Its record frees its space, and a group still gets the next topic of that name."""
    member = SteppedMember(format=format)
    member.execute(QuotaPut(NS, max_bytes=100_000))
    member.execute(ConsumerGroupSet(NS, "workers", "order.*", EARLIEST))
    first = member.execute(TopicPublish(NS, "order.1", b"old"))
    if scarce == "allowance":
        member.machine.usage.namespaces[NS].overhead_bytes += ALLOWANCE_BYTES_MIN // 2
    elif scarce == "cluster":
        member.execute(Put(b"large", bytes(60_000)))
        member.machine.quota_bytes = 100_000
    member.execute(TopicDelete(NS, "order.1"))
    member.upgrade()  # No timer fires in an old format.
    member.advance(1000)
    is_forgotten = read_topic(NowView(member.machine.keyspace), NS, "order.1") is None
    assert is_forgotten == (bool(scarce) and format >= features.EARLY_FORGETTING)
    assert member.execute(TopicPublish(NS, "order.1", b"new")).sequence > first.sequence
    taken = member.execute(MessageTake(NS, "workers", member.open_session(SESSION), 10))
    assert len(taken.deliveries) == 1
    group = group_record(NowView(member.machine.keyspace), NS, "workers")
    assert group is not None
    assert group.missed == 1


def test_a_topic_is_not_forgotten_before_its_groups_know_of_its_messages(
    team: Team, monkeypatch: pytest.MonkeyPatch
):
    """Otherwise a group would not count them as missed, and would keep a cursor forever."""
    team.execute(QuotaPut(NS, max_bytes=100_000))
    team.execute(ConsumerGroupSet(NS, "workers", "order.*", EARLIEST))
    with monkeypatch.context() as patch:
        patch.setattr(deferred, "WRITES_PER_ENTRY", 0)
        team.execute(TopicPublish(NS, "order.1", b""))
        team.use_up_allowance("topics")
        team.execute(TopicDelete(NS, "order.1"))
        team.advance(500)
    team.advance(2000)
    assert team.group("workers").missed == 1
