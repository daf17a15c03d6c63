"""A program as people wrote it against the last release: every domain, by its SDK.

Run it with the packages of a release and the URL of a server. It prints its results, without what
differs from run to run, so that the answers of two servers can be compared.
"""

from __future__ import annotations

import asyncio
import sys
import time
from dataclasses import dataclass
from typing import Any

from coordinator_sdk import Client, errors, ops
from coordinator_sdk.probes import Tcp
from coordinator_sdk.sync import Client as SyncClient
from tests.releases.historical_reads import use_history
from tests.releases.messages import use_messages
from tests.releases.reporting import emit, failure, required


async def keys(client: Client) -> None:
    """Keys, their past, transactions, watches and leases."""
    first = await client.kv.put("k/a", b"1")
    await client.kv.put("k/b", b"2")
    emit("put", required((await client.kv.put("k/a", b"3", prev_kv=True)).prev_kv).value)
    found = required(await client.kv.get("k/a"))
    emit("get", found.value, found.version)
    past = required(await client.kv.get("k/a", revision=first.revision))
    emit("past", past.value)
    listed = await client.kv.range(prefix="k/")
    emit("range", [(one.key, one.value) for one in listed.kvs], listed.count)
    async with client.kv.watch(prefix="k/", start_revision=first.revision) as watch:
        seen = []
        async for event in watch:
            seen.append((event.kv.key, event.kv.value))
            if len(seen) == 3:
                break
        emit("watch", seen)
    emit("delete", (await client.kv.delete(prefix="k/")).deleted)
    emit("missing", await client.kv.get("k/a"))


async def held(client: Client) -> None:
    """Locks, elections and their fencing tokens."""
    async with client.locks.lock("job", timeout=5, ttl=30) as lock:
        await client.kv.put("guarded", b"1", guard=lock)
        emit("held", lock.held, lock.token > 0)
        async with client.locks.lock("other", timeout=5) as other:
            emit("tokens rise", other.token > lock.token)
        guard = lock
    try:
        await client.kv.put("guarded", b"2", guard=guard)
    except errors.CoordinatorError as error:
        emit("guard", type(error).__name__)
    async with client.elections.lead("boss", value=b"me") as term:
        leader = await client.elections.get("boss")
        assert leader.leader is not None
        emit("leader", leader.leader.value, leader.leader.token == term.token)


async def services(client: Client) -> None:
    """Registration, discovery, and messages."""
    async with client.services.register(
        "web", address="10.0.0.5", port=80, tags=["blue"], metadata={"v": "1"}, ttl=10
    ):
        found = await client.services.discover("web")
        emit("discover", [(one.address, one.port, one.tags, one.status) for one in found])
        emit("metadata", found[0].metadata)
    emit("gone", await client.services.discover("web"))


async def topics(client: Client) -> None:
    """Topics: publish, and subscribe from the beginning."""
    for number in range(3):
        await client.topics.publish(f"t.{number}", str(number).encode(), headers={"n": "1"})
    seen = []
    async for message in client.topics.subscribe("t.>", start="earliest"):
        seen.append((message.topic, message.sequence, message.payload, message.headers))
        if len(seen) == 3:
            break
    emit("messages", seen)


async def options(client: Client) -> None:
    """Transactions, and the options of reads, writes and watches."""
    for number, name in enumerate("bca"):
        await client.kv.put(f"o/{name}", str(number))
    found = await client.kv.range(
        prefix="o/", sort_by="value", descending=True, limit=2, keys_only=True
    )
    emit("sorted", [(one.key, one.value) for one in found.kvs], found.more, found.count)
    counted = await client.kv.range("o/a", range_end="o/c", count_only=True, serializable=True)
    emit("counted", counted.count, counted.kvs)
    done = await client.kv.txn(
        [ops.value("o/a") == "2", ops.version("o/none") == 0],
        [ops.put("o/a", "3", prev_kv=True), ops.get("o/a"), ops.delete(prefix="o/b")],
        [ops.get("o/b")],
    )
    emit("txn", done.succeeded, [type(one).__name__ for one in done.responses])
    lease = await client.leases.grant(60, keepalive=False)
    await client.kv.put("o/leased", "1", lease=lease)
    await client.kv.put("o/leased", ignore_value=True, ignore_lease=True)
    emit("leased", (await lease.info(keys=True)).keys, await lease.keepalive())
    async with client.kv.watch(prefix="o/", prev_kv=True, puts=False) as watch:
        await lease.revoke()
        event = await anext(watch)
        emit("expired", event.kv.key, event.prev_kv is not None and event.prev_kv.value)
    last = await client.kv.put("o/last", "1")
    moment = await client.cluster.revision_at(time.time())
    emit("past", 0 < moment.revision <= last.revision)
    emit("compacted", (await client.kv.compact(last.revision)).revision == last.revision)


async def queues(client: Client) -> None:
    """Sessions and waiting: who has what, who is next, and what an operator sees and does."""
    session = await client.sessions.open(30, metadata={"job": "nightly"})
    held = client.locks.lock("q", session=session, owner="me", reason="why not")
    await held.acquire(timeout=5)
    other = client.locks.lock("q", owner="another")
    emit("tried", await other.try_acquire(), other.held)
    seen = await client.locks.get("q")
    assert seen.holder is not None
    emit("holder", seen.holder.owner, seen.holder.reason, len(seen.queue))
    emit("session", (await client.sessions.get(session.id)).metadata, session.alive)
    waiting = asyncio.ensure_future(other.acquire())
    while not (await client.locks.get("q")).queue:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)
    await client.locks.force_release("q", "it hangs")
    emit("next", (await waiting).held, (await client.locks.get("q")).queue)
    await held.lost.wait()
    emit("taken away", held.held, type(await failure(held.release())).__name__)
    await other.release()
    await session.close()
    emit("ended", session.state, [one.name for one in await client.locks.list()])
    async with client.elections.lead("q", value="1", ttl=20) as term:
        await term.proclaim(b"2")
        info = await client.elections.get("q")
        emit("proclaimed", info.leader is not None and info.leader.value)


async def instances(client: Client) -> None:
    """Everything that instances say of themselves, and what others see of it."""
    one = await client.services.register(
        "api", instance="i1", address="db.internal", port=5432, zone="a", version="2", weight=3
    )
    pairs: Any = [("team", "a")]
    two = await client.services.register(
        "api", instance="i2", address="http://10.0.0.2:80/v2", metadata=pairs
    )
    emit("zone", [each.instance for each in await client.services.discover("api", zone="a")])
    async with client.services.watch("api") as watch:
        emit("seen", sorted(each.instance for each in await anext(watch)))
        await one.drain()
        emit("drained", [each.instance for each in await anext(watch)])
    await two.maintenance("disk")
    everybody = await client.services.discover("api", statuses=["*"])
    emit("all", sorted((one.address, one.status, one.status_reason) for one in everybody))
    await two.passing()
    await client.services.set_status("api", "i1", "warning", "slow")
    emit("list", [(each.service, each.instances) for each in await client.services.list("a")])
    await one.deregister()
    await two.deregister()
    emit("left", await client.services.discover("api", statuses=["*"]), one.state)


async def mistakes(client: Client) -> None:
    """What people are told who ask for what can't be."""
    locks, kv = client.locks, client.kv
    last = (await kv.put("m", "1")).revision
    for what, work in (
        ("no lease", kv.put("m", lease=12345)),
        ("future", kv.get("m", revision=last + 10_000)),
        ("compacted", kv.get("m", revision=1)),
        ("too large", kv.put("m", bytes(3_000_000))),
        ("empty key", kv.put("", "1")),
        ("no value to keep", kv.put("none", ignore_value=True)),
        ("twice in a txn", kv.txn([], [ops.put("m", "1"), ops.put("m", "2")])),
        ("not held", locks.lock("m").release()),
        ("nobody holds it", locks.force_release("m", "why")),
        ("bad name", locks.lock("").acquire(timeout=1)),
        ("bad status", client.services.set_status("none", "none", "passing")),
        ("bad topic", client.topics.publish("a b", b"")),
        ("no topic", client.topics.get("none")),
        ("no session", client.sessions.get(4711)),
        ("no member", client.cluster.remove_member(4711)),
        ("no user", client.auth.user("nobody")),
        ("no such token", client.discovery.get("nonsense")),
    ):
        error = await failure(work)
        applied = not isinstance(error, errors.NotApplied)
        emit(what, type(error).__name__, applied, getattr(error, "code", ""))


async def shared_work(client: Client) -> None:
    """Semaphores, jobs that run once, and schedules."""
    gpu = client.locks.semaphore("gpu", limit=4, permits=2, timeout=5)
    async with gpu as permit:
        await client.kv.put("guarded", b"1", guard=permit)
        info = await client.semaphores.get("gpu")
        emit("permits", info.limit, info.taken, [one.permits for one in info.holders])
    emit("resized", (await client.semaphores.resize("gpu", 2)).revision > 0)
    emit("too many", type(await failure(client.locks.semaphore("gpu", limit=4).acquire())).__name__)
    worked = []

    async def work() -> dict[str, int]:
        worked.append(1)
        return {"rows": 7}

    emit("once", [await client.jobs.once("schema", work) for _ in range(2)], len(worked))

    async def fail() -> None:
        raise ValueError("no such table")

    try:
        await client.jobs.once("broken", fail)
    except ValueError as error:
        emit("failed", str(error), (await client.jobs.get("broken")).state)
    ran = asyncio.Event()

    @client.schedules.every("7d", "weekly", late=60)
    async def weekly(run: Any) -> None:
        await client.kv.put("weekly", b"1", guard=run)
        ran.set()

    await client.schedules.ready()
    planned = await client.schedules.run("weekly")
    await ran.wait()
    emit("ran", planned.tzinfo is not None, required(await client.kv.get("weekly")).value)
    await client.schedules.pause("weekly")
    schedule = await client.schedules.get("weekly")
    emit("schedule", schedule.name, schedule.every, schedule.zone, schedule.paused)
    await client.schedules.remove("weekly")


async def turns(client: Client) -> None:
    """Shared locks, several at once, again, in a circle, and handed over."""
    locks = client.locks
    readers = [await locks.lock("read", shared=True).acquire(timeout=5) for _ in range(2)]
    emit("shared", [reader.held for reader in readers], len(await locks.list("read")))
    for reader in readers:
        await reader.release()
    async with locks.lock("read") as lock:
        await lock.share()
        async with asyncio.timeout(30):
            shared = await asyncio.create_task(locks.lock("read", shared=True).acquire())
        emit("went over", lock.held, shared.held)
        await shared.release()
    async with locks.all("anna", "ben", timeout=5) as both:
        await client.kv.put("guarded", b"1", guard=both)
        await client.kv.put("guarded", b"2", guard=both["ben"])
        emit("both", both.held, [one.name for one in await locks.list()])
    async with locks.lock("tree", reentrant=True) as outer:
        async with locks.lock("tree", reentrant=True) as inner:
            emit("again", inner.held)
        emit("still", outer.held)
    async with locks.lock("circle"):
        error = await failure(locks.lock("circle").acquire())
        emit("circle", type(error).__name__)

    async def work(owner: str) -> str:
        async with client.elections.lead("planned", owner=owner) as term:
            if owner == "second":
                return str(term.held)
            await term.asked_to_leave.wait()
            return str(term.asked_to_leave.reason)

    first = asyncio.create_task(work("first"))
    while not (await client.elections.get("planned")).leader:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)
    emit("nobody waits", type(await failure(client.elections.hand_over("planned"))).__name__)
    second = asyncio.create_task(work("second"))
    while not (await client.elections.get("planned")).waiting:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)
    await client.elections.hand_over("planned", within=30, reason="deploy")
    emit("handed over", await first, await second)


async def meeting(client: Client) -> None:
    """Groups, shares of work, latches and rate limits."""

    async def member() -> tuple[int, int]:
        async with client.groups.join("training", size=2, timeout=30) as member:
            await member.barrier("begun")
            await client.kv.put(f"rank/{member.rank}", b"1", guard=member)
            await member.barrier("done")
            return member.rank, member.size

    emit("ranks", sorted(await asyncio.gather(member(), member())))
    async with client.groups.share("shards", 3) as share:
        async for parts in share:
            emit("shares", sorted(parts))
            await client.kv.put("shard", b"1", guard=parts[0])
            break
    latch = client.groups.latch("warm", ["cache", "db"])
    await latch.arrive("cache")
    emit("missing", (await client.latches.get("warm")).missing)
    await latch.arrive("db")
    await latch.wait(timeout=30)
    await client.latches.reset("warm")
    emit("closed", await client.latches.list())
    budget = client.limits.rate("tokens", 90_000, per=60)
    async with budget.take(1_200) as used:
        used.actual(900)
    emit("used", used.units, (await client.limits.get("tokens")).rate)
    await client.limits.resize("tokens", 120_000, per=60)
    emit("resized", [limit.rate for limit in await client.limits.list()])
    emit("more than all", type(await failure(try_take(budget))).__name__)


@dataclass
class Checkout:
    """A configuration, as a type of the program."""

    max_items: int = 20


async def configuration(client: Client) -> None:
    """Documents that are followed, tried out, and taken back."""
    config = client.config
    async with config.follow("checkout", Checkout, instance="web-1") as live:
        emit("defaults", live.value.max_items, live.source, live.on_trial)
        written = await config.put("checkout", Checkout(max_items=30), reason="more")
        await live.reached(written.revision, timeout=30)
        emit("document", live.value)
        tried = await config.put("checkout", {"max_items": 40}, instances=["web-1"])
        await live.reached(tried.revision, timeout=30)
        emit("trial", live.value, live.on_trial, (await config.get("checkout")).value)
        await config.promote("checkout")
        taken_back = await config.rollback("checkout", reason="too many")
        await live.reached(taken_back.revision, timeout=30)
        emit("rolled back", live.value, live.on_trial)
    history = await config.history("checkout")
    emit("history", [(one.value, one.trial, one.reason) for one in history])
    error = await failure(config.put("checkout", {}, if_revision=written.revision))
    emit("conflict", type(error).__name__)
    await config.delete("checkout")
    emit("documents", await config.list())


async def checks(client: Client) -> None:
    """Instances that a function of the program takes out of discovery, or the cluster itself."""
    is_well = True
    checked = client.services.register(
        "checked", address="10.0.0.7", port=80, check=lambda: is_well, every=0.1, failures=1
    )
    async with checked, client.services.watch("checked") as watch:
        emit("well", len(await anext(watch)))
        is_well = False
        emit("not well", len(await anext(watch)))
        all = await client.services.discover("checked", statuses=["*"])
        emit("why", [(one.status, one.status_reason) for one in all])
        is_well = True
        emit("well again", len(await anext(watch)))
    own = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    port = own.sockets[0].getsockname()[1]
    probe = Tcp(every=1, failures=1)
    async with (
        own,
        client.services.register(
            "probed", address="127.0.0.1", port=port, probe=probe, status="critical"
        ),
        client.services.watch("probed") as watch,
    ):
        while not (found := await anext(watch)):
            pass
        emit("answers", [(one.status, one.probe) for one in found])


async def shortcuts(client: Client) -> None:
    """A lock before a function, one given back without waiting, and a compaction that frees."""

    @client.locks.lock("report", timeout=5)
    async def report() -> bool:
        holder = (await client.locks.get("report")).holder
        return holder is not None

    emit("held for the call", await report(), await report())
    lock = await client.locks.lock("quick").acquire(timeout=5)
    await lock.release(wait=False)
    last = await client.kv.put("quick", "1")
    emit("given back", lock.held, (await client.locks.get("quick")).holder)
    emit("freed", (await client.kv.compact(last.revision, physical=True)).revision > 0)


async def time_limits(client: Client) -> None:
    """Extend a time limit, and lose a lock, a lock set and a permit by exceeding it."""
    for grant in (
        client.locks.lock("limited", time_limit=600),
        client.locks.all("limited/a", "limited/b", time_limit=600),
        client.locks.semaphore("limited", limit=2, time_limit=600),
    ):
        try:
            async with grant:
                await grant.extend()
                emit("extended", grant.held)
                await grant.extend(0.01)
                await asyncio.Event().wait()
        except errors.LockLost as error:
            emit("overrun", error.code, grant.held)


async def retention_rules(client: Client) -> None:
    """Set a rule, create a topic under it, and delete the rule."""
    await client.topics.set_rule("devices.>", max_messages=100, max_idle=86_400)
    await client.topics.publish("devices.17", "online")
    info = await client.topics.get("devices.17")
    emit("ruled", info.rule, info.retention.max_messages)
    emit("rules", [rule.pattern for rule in await client.topics.rules()])
    await client.topics.delete_rule("devices.>")
    emit("no rules", await client.topics.rules())


async def try_take(budget: Any) -> None:
    """Ask for more than there can be."""
    async with budget.take(500_000):
        pass


def without_connecting(url: str) -> None:
    """A client for threads that is used as it was made."""
    client = SyncClient(url)
    client.kv.put("lazy", b"1")
    emit("lazy", required(client.kv.get("lazy")).value)
    client.close()


def synchronous(url: str) -> None:
    """The same without an event loop."""
    with SyncClient(url) as client:
        with client.locks.lock("sync", timeout=5) as lock:
            lock.check()
            client.kv.put("sync", b"1", guard=lock)
        emit("sync", required(client.kv.get("sync")).value)
        with client.services.register("s", address="10.0.0.6", port=81):
            emit("sync discover", [one.port for one in client.services.discover("s")])
        by_hand = client.sessions.open(20).__enter__()
        by_hand.__exit__()
        emit("by hand", by_hand.state)
        lock = client.locks.lock("tried")
        emit("try", lock.try_acquire())
        lock.release()


async def main(url: str) -> None:
    """Use everything once."""
    async with Client(url) as client:
        for use in (
            *(keys, options, held, queues, services, instances, topics, mistakes, shared_work),
            *(turns, meeting, configuration, checks, shortcuts, use_messages, use_history),
            *(time_limits, retention_rules),
        ):
            await use(client)
        members = await client.cluster.members()
        status = await client.cluster.status()
        emit("cluster", len(members), status.role, status.alarms)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
    synchronous(sys.argv[1])
    without_connecting(sys.argv[1])
