"""Each kind of background task raises for one record; the member keeps serving, and names it."""

import asyncio
import contextlib
import socket
from dataclasses import replace

import pytest

from coordinator.api.login.caller import Caller
from coordinator.domains.locks.stuck import StuckLocks
from coordinator.domains.services import probing
from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers.feed import FollowedGroup
from coordinator.domains.topics.delayed import commands as planned
from coordinator.domains.topics.totals import TopicTally
from coordinator.node.faults.serving import Cause
from coordinator.recipes.rate_limits.refills import Refills
from coordinator.recipes.schedules import due_runs
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine import machine as machine_module
from coordinator.testing import EmbeddedMember
from coordinator.wire import systemkey
from coordinator_sdk import Client
from coordinator_sdk.errors import Internal, InvalidRequest
from coordinator_sdk.protocol.kv import Put, Watch
from coordinator_sdk.protocol.limits import LimitSettle, LimitTake
from coordinator_sdk.protocol.locks import LockAcquire, LockGet
from coordinator_sdk.protocol.publishing import PlannedMessageList
from coordinator_sdk.protocol.schedules import ScheduleGet, ScheduleRemove, ScheduleSet
from coordinator_sdk.protocol.services import Probe, ServiceDiscover, ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish, TopicRead

pytestmark = pytest.mark.medium

NS = "default"
DAY_MS = 86_400_000


class Rig:
    """A member whose time the test advances, and a client."""

    def __init__(self, member, client, caplog):
        self.member, self.node, self.client, self.caplog = member, member.node, client, caplog

    async def call(self, request):
        return (await self.member._serving.dispatcher.call(request, Caller()))[1]

    async def session(self, ttl_ms=DAY_MS):
        return (await self.call(SessionOpen(ttl_ms))).session

    async def pass_seconds(self, seconds):
        for _ in range(seconds):
            await self.node.pass_time(1000, ())
            await self.call(Put(b"tick"))  # A shared log has answered by then, too.

    async def failures(self):
        await self.pass_seconds(1)
        findings = await self.client.cluster.findings()
        return {(each.domain, each.name): each for each in findings if each.kind == "task_failed"}

    async def assert_reported(self, domain, name="bad"):
        """The failure is a finding, retries have not logged it again, and writes work."""
        await self.pass_seconds(12)
        failures = await self.failures()
        assert list(failures) == [(domain, name)]
        assert name in failures[domain, name].found
        assert "RuntimeError: planted" in failures[domain, name].found
        assert len(self.caplog.messages) == len(self.node.containment.failures)
        assert self.node.failure is None
        await self.client.kv.put("still", "serving")

    def break_hook(self, domain, hook):
        """Make a domain's ``on_timer`` or ``on_lease_end`` raise; return the repair."""
        domains = self.node.machine.domains
        original = domains[domain]
        domains[domain] = replace(original, **{hook: failing(getattr(original, hook))})
        return lambda: domains.update({domain: original})


def failing(function):
    """Wrap a function so that it raises if an argument mentions the name ``bad``."""

    def wrapper(*arguments, **keywords):
        for argument in arguments:
            shown = getattr(argument, "key", None) or getattr(argument, "name", argument)
            if shown == "bad" or (isinstance(shown, bytes) and b"\x02bad\0" in shown):
                raise RuntimeError("planted")
        return function(*arguments, **keywords)

    return wrapper


@pytest.fixture
def plant(monkeypatch):
    """Make an attribute of a module or class raise for the object named ``bad``."""
    return lambda owner, name: monkeypatch.setattr(owner, name, failing(getattr(owner, name)))


@pytest.fixture
async def rig(tmp_path, caplog):
    """Start the member."""
    member = EmbeddedMember(
        [
            *("--data-dir", str(tmp_path), "--listen-client-urls", "http://127.0.0.1:0"),
            *("--listen-peer-urls", "http://127.0.0.1:0", "--probe-networks", "127.0.0.1/32"),
        ]
    )
    port = await member.start()
    caplog.set_level("ERROR")
    caplog.clear()
    async with Client(f"http://127.0.0.1:{port}") as client:
        yield Rig(member, client, caplog)
    await member.stop()


async def test_any_periodic_callback(rig):
    """A callback of the tick that always raises keeps no later one from running."""

    def broken():
        raise RuntimeError("planted")

    rig.node.on_tick.insert(0, broken)
    await rig.assert_reported("", f"The background task {broken.__qualname__}")


async def test_the_leader_task_of_schedules(rig, plant):
    """Other schedules are planned, and deleting the broken one ends the finding."""
    plant(due_runs, "_schedule_of")
    for name in ("bad", "good"):
        await rig.call(ScheduleSet(NS, name, "1h"))
    await rig.assert_reported("schedules")
    assert (await rig.call(ScheduleGet(NS, "good"))).next_ms
    await rig.call(ScheduleRemove(NS, "bad"))
    assert await rig.failures() == {}


@pytest.mark.parametrize(
    ("every", "zone"), [("*/15 2 * 3 0L", "Europe/Berlin"), ("* 2 * 3 SUN#2", "America/New_York")]
)
async def test_a_schedule_that_never_runs_in_its_zone_is_refused(rig, every, zone):
    """The same expression is accepted in a zone that does not skip its hour."""
    with pytest.raises(InvalidRequest, match=f"every: .* never runs in {zone}"):
        await rig.call(ScheduleSet(NS, "a", every, zone))
    await rig.call(ScheduleSet(NS, "a", every, "Asia/Tokyo"))


@pytest.mark.parametrize("zone", ["a/" * 500 + "b", "Europe", "../UTC", "a.b/c", "/", "é/é"])
async def test_a_malformed_zone_is_refused(rig, zone):
    """Whatever the lookup of the zone raises, the error names the field."""
    with pytest.raises(InvalidRequest, match=r"zone: .* is not a known time zone"):
        await rig.call(ScheduleSet(NS, "a", "0 3 * * *", zone))


async def test_the_leader_task_of_rate_limits(rig, plant):
    """The waiter of another limit is still served."""
    plant(Refills, "_needs_refill")
    session = await rig.session()
    for name in ("bad", "good"):
        taken = await rig.call(LimitTake(NS, name, session, "a", 1, 1000, 1))
        await rig.call(LimitSettle(NS, name, session, "a", taken.token, used=1))
        await rig.call(LimitTake(NS, name, session, "b", 1, 1000, 1))
    await rig.assert_reported("limits")
    waiting = [(await rig.client.limits.get(name)).waiting for name in ("bad", "good")]
    assert waiting == [1, 0]


async def test_a_planned_message(rig, plant, monkeypatch):
    """Messages behind a broken one are published, and it follows once it works."""
    plant(planned, "_try_publish")
    for topic in ("bad", "good"):
        await rig.call(TopicPublish(NS, topic, b"x", delay_ms=1000))
    await rig.assert_reported("topics")
    assert [each.topic for each in (await rig.call(PlannedMessageList(NS))).messages] == ["bad"]
    assert len((await rig.call(TopicRead(NS, "good"))).messages) == 1
    monkeypatch.undo()
    await rig.pass_seconds(7)
    assert len((await rig.call(TopicRead(NS, "bad"))).messages) == 1
    assert await rig.failures() == {}


async def test_a_timer_is_retried(rig):
    """A waiter whose timeout fails stays queued, and times out once its timer works."""
    repair, session = rig.break_hook("locks", "on_timer"), await rig.session()
    for name in ("bad", "good"):
        await rig.call(LockAcquire(NS, name, session, "holder"))
        await rig.call(LockAcquire(NS, name, session, "waiter", timeout_ms=1000))
    await rig.assert_reported("locks")
    assert [(await rig.call(LockGet(NS, name))).waiting for name in ("bad", "good")] == [1, 0]
    repair()
    await rig.pass_seconds(6)
    assert (await rig.call(LockGet(NS, "bad"))).waiting == 0
    assert await rig.failures() == {}


async def test_an_expiry_is_retried(rig):
    """A session whose expiry fails keeps its lock until it works; other sessions expire."""
    repair = rig.break_hook("locks", "on_lease_end")
    for name in ("bad", "good"):
        await rig.call(LockAcquire(NS, name, await rig.session(2000), "holder"))
    await rig.assert_reported("locks")
    assert [lock.name for lock in await rig.client.locks.list()] == ["bad"]
    repair()
    await rig.pass_seconds(6)
    assert list(await rig.client.locks.list()) == []


async def test_the_deferred_part_of_an_expiry_is_retried(rig):
    """Of a session with very many locks, all but the broken one are handed over, and it follows."""
    session, successor = await rig.session(), await rig.session()
    names = [f"a{number}" for number in range(machine_module.HOOKS_PER_ENTRY)] + ["bad", "good"]
    await asyncio.gather(*(rig.call(LockAcquire(NS, name, session, "o")) for name in names))
    for name in ("bad", "good"):
        await rig.call(LockAcquire(NS, name, successor, "next"))
    repair = rig.break_hook("locks", "on_lease_end")
    await rig.call(SessionClose(session))
    await rig.assert_reported("locks")
    assert [(await rig.call(LockGet(NS, name))).waiting for name in ("bad", "good")] == [1, 0]
    assert rig.node.containment.failures[0].count < 10
    repair()
    await rig.pass_seconds(7)
    assert (await rig.call(LockGet(NS, "bad"))).holder.owner == "next"
    assert not rig.node.machine.hooks


async def test_a_tally(rig, plant):
    """The metrics count all records but the broken one."""
    plant(TopicTally, "add")
    plant(TopicTally, "change")
    state = rig.member._server.config.app.state
    await state.totals.catch_up()
    for topic in ("bad", "good"):
        await rig.client.topics.publish(topic, "x")
    await rig.assert_reported("topics")
    await state.totals.catch_up()
    assert "\ncoordinator_topics 1\n" in state.metrics.render()


async def test_a_metric(rig):
    """The other metrics are still rendered."""
    metrics = rig.member._server.config.app.state.metrics
    metrics.gauge("bad", "Broken.", lambda: failing(len)("bad"))
    assert "\nprocess_open_fds " in metrics.render()
    await rig.assert_reported("", "Reading the metric bad")


@pytest.mark.parametrize("function", ["_read", "_probe"])
async def test_a_probe(rig, monkeypatch, function):
    """Another instance is still probed."""
    original = getattr(probing.Prober, function)

    async def probe(*arguments):
        await failing(original)(*arguments)

    monkeypatch.setattr(
        probing.Prober, function, probe if function == "_probe" else failing(original)
    )
    session = await rig.session()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address, port = closed.getsockname()
        for service in ("bad", "good"):
            probe_of = Probe("tcp", every_ms=1000, failures=1)
            await rig.call(
                ServiceRegister(NS, service, session, "i", address, port, probe=probe_of)
            )
        await rig.assert_reported("services")
        failed = ServiceDiscover(NS, "good", statuses=["critical"])
        while not (await rig.call(failed)).instances:
            await rig.pass_seconds(1)


async def test_the_feed_of_subscriptions(rig, plant):
    """A subscriber of the broken message gets an error, not a gap; others miss nothing."""
    async with (
        rig.client.topics.subscribe("bad") as broken,
        rig.client.topics.subscribe("good") as working,
    ):
        plant(topics, "message_view")
        for topic in ("good", "bad", "good"):
            await rig.client.topics.publish(topic, "x")
        assert [(await anext(working)).sequence for _ in range(2)] == [1, 2]
        with pytest.raises(Internal):
            await anext(broken)
    await rig.assert_reported("topics")


async def test_the_feed_of_consumer_groups(rig, plant):
    """Another group of the same topic is still notified."""
    plant(FollowedGroup, "_notify_by_pattern")
    async with contextlib.AsyncExitStack() as stack:
        _, working = [
            await stack.enter_async_context(rig.client.topics.consume("orders", group=group))
            for group in ("bad", "good")
        ]
        waiting = asyncio.ensure_future(anext(working))
        await rig.client.topics.publish("orders", "x")
        async with await waiting as message:
            assert message.sequence == 1
    await rig.assert_reported("topics")


async def test_a_listener_for_changes(rig):
    """It loses its watch and is notified of that; a watch of the same key gets the change."""

    lost: list[int] = []
    seen: list[int] = []
    watch = Watch(*systemkey.children(NS, "locks", "holder"), space=SYSTEM)
    rig.node.hub.watch_local(watch, lambda _, events: failing(len)(events[0].kv), lost.append)
    rig.node.hub.watch_local(watch, lambda revision, _: seen.append(revision))
    await rig.call(LockAcquire(NS, "bad", await rig.session(), "holder"))
    assert lost == seen == [rig.node.revision]
    await rig.assert_reported("locks")


async def test_a_listener_for_the_leader(rig):
    """The listeners after it are still called."""
    calls, watch = [], rig.node.cluster.leader_watch

    def broken():
        raise RuntimeError("planted")

    watch.on_found += [broken, lambda: calls.append(True)]
    watch._announce(Cause.NO_LEADER)
    watch._announce(None)
    assert calls == [True]
    await rig.assert_reported("", f"The background task {broken.__qualname__}")


async def test_a_search_for_problems(rig, plant):
    """A lock that can't be checked for being stuck is named."""
    plant(StuckLocks, "_check_lock")
    session = await rig.session()
    for owner in ("holder", "waiter"):
        await rig.call(LockAcquire(NS, "bad", session, owner))
    await rig.assert_reported("locks")
