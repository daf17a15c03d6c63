"""Every call of the asynchronous client with every argument, for type checkers: it is never run.

`synchronous.py` is written from it by `make fix`.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, TypedDict

import grpc
import httpx

from coordinator_sdk import NewMessage, PlannedMessage, ops, probes

if TYPE_CHECKING:
    from coordinator_sdk._grants.handover import LeaveRequest
    from coordinator_sdk.auth import Auth
    from coordinator_sdk.cache import Cache
    from coordinator_sdk.client import Client
    from coordinator_sdk.cluster import Cluster
    from coordinator_sdk.config import Configuration, LiveConfig
    from coordinator_sdk.consumers import Consumer, Consumers, ReceivedMessage
    from coordinator_sdk.discovery import Discovery
    from coordinator_sdk.elections import Elections, ElectionWatch, Leadership
    from coordinator_sdk.groups import GroupMember, Groups
    from coordinator_sdk.jobs import Jobs, Run
    from coordinator_sdk.kv import KV, KeyWatch
    from coordinator_sdk.latches import Latch, Latches
    from coordinator_sdk.leases import Lease, Leases
    from coordinator_sdk.limits import Budget, RateLimits, Used
    from coordinator_sdk.locks import Lock, Locks, LockSet, Semaphore
    from coordinator_sdk.namespaces import Namespaces
    from coordinator_sdk.protocol.namespaces import NamespaceAddResult, NamespaceInfo
    from coordinator_sdk.quotas import Quotas
    from coordinator_sdk.schedules import ScheduledRun, Schedules
    from coordinator_sdk.semaphores import Semaphores
    from coordinator_sdk.services import Registration, Services, ServiceWatch
    from coordinator_sdk.sessions import Session, Sessions
    from coordinator_sdk.shares import OwnParts, Part, Share
    from coordinator_sdk.signals import Listener, Question, Questions
    from coordinator_sdk.topics import Subscription, TopicReader, Topics


def show(*values: object) -> None:
    """Use some values."""


async def use_session(session: Session) -> None:
    show(
        session.alive,
        session.id,
        session.is_ended,
        session.lost,
        session.reason,
        session.state,
        session.ttl,
    )
    await session.close()


async def use_lease(lease: Lease) -> None:
    show(lease.id, lease.lost, lease.state, lease.ttl)
    show(await lease.info(keys=True))
    show(await lease.keepalive())
    show(await lease.revoke())


async def use_registration(registration: Registration) -> None:
    show(
        registration.gone,
        registration.instance,
        registration.reason_gone,
        registration.registrations,
        registration.revision,
        registration.service,
        registration.state,
        registration.status,
    )
    await registration.deregister()
    await registration.update(tags=["a"], metadata={"a": "b"}, weight=1)
    show(await registration.drain())
    show(await registration.maintenance("why"))
    show(await registration.passing())
    show(await registration.set_status("a", reason="why"))


async def use_leave_request(leave_request: LeaveRequest) -> None:
    show(leave_request.reason)
    show(leave_request.is_set())
    show(await leave_request.wait())


async def use_lock(lock: Lock) -> None:
    show(
        lock.asked_to_leave,
        lock.held,
        lock.lost,
        lock.name,
        lock.owner,
        lock.position,
        lock.reason_lost,
        lock.shared,
        lock.token,
    )
    show(await lock.acquire(timeout=1.5))
    lock.check()
    show(lock.guard())
    await lock.release(wait=False)
    await lock.share()
    show(await lock.try_acquire())
    await lock.extend(time_limit=30)
    show(
        await lock.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )


async def use_part(part: Part) -> None:
    show(
        part.asked_to_leave,
        part.held,
        part.lost,
        part.name,
        part.number,
        part.owner,
        part.position,
        part.reason_lost,
        part.shared,
        part.token,
    )
    show(await part.acquire(timeout=1.5))
    part.check()
    show(part.guard())
    await part.release(wait=False)
    await part.share()
    show(await part.try_acquire())
    await part.extend(time_limit=30)
    show(
        await part.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )
    await part.serve()


async def use_lock_set(lock_set: LockSet) -> None:
    show(
        lock_set.asked_to_leave,
        lock_set.held,
        lock_set.lost,
        lock_set.name,
        lock_set.names,
        lock_set.owner,
        lock_set.position,
        lock_set.reason_lost,
        lock_set.shared,
        lock_set.token,
    )
    show(await lock_set.acquire(timeout=1.5))
    lock_set.check()
    show(lock_set.guard())
    await lock_set.release(wait=False)
    await lock_set.share()
    show(await lock_set.try_acquire())
    await lock_set.extend(time_limit=30)
    show(
        await lock_set.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )


async def use_semaphore(semaphore: Semaphore) -> None:
    show(
        semaphore.held,
        semaphore.limit,
        semaphore.lost,
        semaphore.name,
        semaphore.owner,
        semaphore.permits,
        semaphore.position,
        semaphore.reason_lost,
        semaphore.token,
    )
    show(await semaphore.acquire(timeout=1.5))
    semaphore.check()
    show(semaphore.guard())
    await semaphore.release(wait=False)
    show(await semaphore.try_acquire())
    await semaphore.extend(time_limit=30)


async def use_leadership(leadership: Leadership) -> None:
    show(
        leadership.asked_to_leave,
        leadership.held,
        leadership.lost,
        leadership.name,
        leadership.owner,
        leadership.position,
        leadership.reason_lost,
        leadership.token,
        leadership.value,
    )
    show(await leadership.campaign(timeout=1.5))
    await leadership.serve()
    leadership.check()
    show(leadership.guard())
    show(await leadership.proclaim("a"))
    await leadership.resign()


async def use_group_member(group_member: GroupMember) -> None:
    show(
        group_member.changed,
        group_member.generation,
        group_member.held,
        group_member.lost,
        group_member.name,
        group_member.owner,
        group_member.position,
        group_member.rank,
        group_member.reason_lost,
        group_member.size,
        group_member.token,
    )
    await group_member.barrier(name="a", timeout=1.5)
    group_member.check()
    show(group_member.guard())
    await group_member.regroup(timeout=1.5)


async def use_latch(latch: Latch) -> None:
    show(latch.count, latch.name, latch.parties)
    show(await latch.arrive(party="a"))
    await latch.wait(timeout=1.5)


async def use_share(share: Share) -> None:
    await share.close()
    show(await share.open())


async def use_scheduled_run(scheduled_run: ScheduledRun) -> None:
    show(
        scheduled_run.held,
        scheduled_run.lost,
        scheduled_run.name,
        scheduled_run.owner,
        scheduled_run.planned,
        scheduled_run.position,
        scheduled_run.reason_lost,
        scheduled_run.token,
        scheduled_run.tries,
    )
    scheduled_run.check()
    show(scheduled_run.guard())


async def use_run(run: Run) -> None:
    show(run.held, run.lost, run.name, run.reason_lost, run.token)
    run.check()
    show(run.guard())


async def use_used(used: Used) -> None:
    show(used.units)
    used.actual(1)


async def use_budget(budget: Budget) -> None:
    show(budget.name)
    show(budget.take(units=1, timeout=1.5))


async def use_key_watch(key_watch: KeyWatch) -> None:
    show(
        key_watch.closed,
        key_watch.next_revision,
        key_watch.resumes,
        key_watch.resyncs,
        key_watch.stands_still,
        key_watch.unread,
    )
    await key_watch.close()
    show(await key_watch.open())
    show(await key_watch.receive(timeout=1.5))
    show(await key_watch.progress())


async def use_election_watch(election_watch: ElectionWatch) -> None:
    show(election_watch.closed, election_watch.resumes, election_watch.stands_still)
    await election_watch.close()
    show(await election_watch.open())
    show(await election_watch.receive(timeout=1.5))


async def use_service_watch(service_watch: ServiceWatch) -> None:
    show(
        service_watch.closed,
        service_watch.resumes,
        service_watch.revision,
        service_watch.stands_still,
    )
    await service_watch.close()
    show(await service_watch.open())
    show(await service_watch.receive(timeout=1.5))


async def use_subscription(subscription: Subscription) -> None:
    show(
        subscription.checkpoint,
        subscription.closed,
        subscription.gaps,
        subscription.resumes,
        subscription.stands_still,
    )
    await subscription.close()
    show(await subscription.open())
    show(await subscription.receive(timeout=1.5))


async def use_topic_reader(topics: Topics, topic_reader: TopicReader) -> None:
    show(topics.reader())
    show(topic_reader.checkpoints, topic_reader.closed, topic_reader.gaps, topic_reader.patterns)
    show(topic_reader.stands_still)
    show(await topic_reader.open())
    await topic_reader.add("a", start="sequence", position=1, after={"a": 1}, on_gap="continue")
    await topic_reader.add("a", name="a", since=timedelta(1), headers={"a": "b"})
    await topic_reader.add("a", checkpoint=await topic_reader.remove("a"))
    show(await topic_reader.receive(timeout=1.5))
    async for message in topic_reader:
        show(message.payload)
    await topic_reader.close()


async def use_cache(cache: Cache) -> None:
    show(cache.age, cache.restarts, cache.revision, cache.source)
    await cache.close()
    show(cache.get("a", max_age=1.5))
    show(cache.instances("a", statuses=["a"], max_age=1.5))
    show(await cache.open(may_be_empty=True))
    show(cache.picker("a", zone="a", tags=["a"], version="a"))
    show(cache.range(prefix="a", max_age=1.5))
    await cache.reached(1, timeout=1.5)


async def use_kv(kv: KV, lease: Lease, lock: Lock) -> None:
    show(await kv.compact(1, physical=True))
    show(await kv.delete(key=b"a", prefix=b"a", range_end=b"a", prev_kv=True, guard=lock))
    show(await kv.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(
        await kv.put(
            "a",
            value="a",
            lease=lease,
            prev_kv=True,
            ignore_value=True,
            ignore_lease=True,
            guard=lock,
        )
    )
    show(
        await kv.range(
            key=b"a",
            prefix=b"a",
            range_end=b"a",
            limit=1,
            revision=1,
            sort_by="version",
            descending=True,
            keys_only=True,
            count_only=True,
            min_mod_revision=1,
            max_mod_revision=1,
            min_create_revision=1,
            max_create_revision=1,
            serializable=True,
            max_staleness=1.5,
            system=True,
        )
    )
    show(
        await kv.txn(
            compare=[ops.version("a") == 1],
            success=[ops.put("a", "b")],
            failure=[ops.put("a", "b")],
            guard=lock,
        )
    )
    show(
        kv.watch(
            key=b"a",
            prefix=b"a",
            range_end=b"a",
            start_revision=1,
            prev_kv=True,
            puts=True,
            deletes=True,
            resync=True,
            system=True,
            credit=1,
        )
    )


class Checkout(TypedDict):
    max_items: int


async def use_configuration(configuration: Configuration) -> None:
    await configuration.delete("a")
    async with configuration.follow(
        "a", Checkout, disk=Path("a"), defaults=True, instance="a", on_change=show
    ) as live:
        show(live.value["max_items"])
    version = await configuration.get("a", revision=1)
    show(version, await configuration.history("a", limit=1))
    show(await configuration.list(prefix="a", revision=1))
    show(await configuration.promote("a", reason="why", if_revision=1))
    show(
        await configuration.put(
            "a", {"a": 1}, share=10, instances=["a"], reason="why", if_revision=1
        )
    )
    show(await configuration.rollback("a", revision=1, reason="why", if_revision=1))


async def use_live_config(live: LiveConfig[Checkout]) -> None:
    show(live.age, live.error, live.on_trial, live.revision, live.source, live.value["max_items"])
    async for checkout in live.changes():
        show(checkout["max_items"])
    await live.reached(1, timeout=1.5)
    await live.close()


async def use_leases(leases: Leases) -> None:
    show(await leases.grant(1.5, lease=1, keepalive=True))
    show(await leases.keepalive(1))
    show(await leases.list())
    show(await leases.revoke(1))
    show(await leases.ttl(1, keys=True))


async def use_sessions(sessions: Sessions) -> None:
    show(await sessions.end(1))
    show(await sessions.get(1))
    show(await sessions.list())
    show(await sessions.open(ttl=1.5, metadata={"a": "b"}))


async def use_services(services: Services) -> None:
    show(
        await services.discover(
            "a",
            tags=["a"],
            metadata={"a": "b"},
            zone="a",
            version="a",
            statuses=["a"],
            revision=1,
            serializable=True,
            max_staleness=1.5,
        )
    )
    show(await services.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(
        await services.register(
            "a",
            address="a",
            port=1,
            ttl=1.5,
            tags=["a"],
            metadata={"a": "b"},
            zone="a",
            version="a",
            weight=1,
            instance="a",
            status="a",
            check=healthy,
            every=1.5,
            failures=1,
            successes=1,
            probe=probes.Http("/a", every=1, failures=1),
        )
    )
    show(
        await services.register_permanent(
            "a",
            instance="a",
            address="a",
            port=1,
            tags=["a"],
            metadata={"a": "b"},
            zone="a",
            version="a",
            weight=1,
            status="a",
            probe=probes.Tcp(),
        )
    )
    show(await services.deregister("a", "a"))
    show(await services.set_status("a", "a", "a", reason="why"))
    show(services.transport(zone="a", disk=Path("a"), inner=httpx.AsyncHTTPTransport()))
    show(services.transport(tags=["a"], version="a", trust_env=False))
    show(services.transport(keep_expired=0))
    show(services.channel("a", tags=["a"], version="a", keep_expired=0))
    show(services.channel("a", zone="a", disk=Path("a"), connect=grpc.aio.insecure_channel))
    show(services.watch(service="a", statuses=["a"]))


async def use_locks(locks: Locks, session: Session) -> None:
    show(
        locks.all(
            "a",
            "a",
            shared=True,
            timeout=1.5,
            time_limit=1.5,
            ttl=1.5,
            owner="a",
            reason="why",
            session=session,
            check=healthy,
            every=1.5,
            failures=1,
        )
    )
    show(await locks.force_release("a", "why", token=1, ticket="a"))
    show(await locks.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await locks.hand_over("a", to="a", within=1.5, reason="why", token=1))
    show(await locks.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(
        locks.lock(
            "a",
            shared=True,
            reentrant=True,
            timeout=1.5,
            time_limit=1.5,
            ttl=1.5,
            owner="a",
            reason="why",
            session=session,
            check=healthy,
            every=1.5,
            failures=1,
        )
    )
    show(
        locks.semaphore(
            "a",
            limit=1,
            permits=1,
            timeout=1.5,
            time_limit=1.5,
            ttl=1.5,
            owner="a",
            reason="why",
            session=session,
        )
    )


async def use_semaphores(semaphores: Semaphores) -> None:
    show(await semaphores.force_release("a", "a", "why"))
    show(await semaphores.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await semaphores.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await semaphores.resize("a", 1))
    show(await semaphores.remove("a"))


async def use_elections(elections: Elections, session: Session) -> None:
    async with elections.term("a") as term:
        show(term.token)
    show(await elections.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await elections.hand_over("a", to="a", within=1.5, reason="why", token=1))
    show(
        elections.lead(
            "a",
            value="a",
            timeout=1.5,
            ttl=1.5,
            owner="a",
            session=session,
            check=healthy,
            every=1.5,
            failures=1,
        )
    )
    show(await elections.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(elections.observe("a", start_revision=1))

    async def work(term: Leadership) -> int:
        return term.token

    show(await elections.run("a", work, value="a", timeout=1.5, ttl=1.5, owner="a") + 1)
    show(await elections.run("a", work, session=session, check=healthy, every=1.5, failures=1))


async def healthy() -> bool:
    return True


async def work(run: Run) -> int:
    return run.token


async def use_jobs(jobs: Jobs) -> None:
    show(await jobs.forget("a", token=1))
    show(await jobs.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await jobs.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await jobs.once("a", work, timeout=1.5, ttl=1.5, time_limit=1.5, expire_after=1.5))


async def use_groups(groups: Groups, session: Session) -> None:
    show(await groups.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(groups.join("a", size=1, timeout=1.5, ttl=1.5, owner="a", reason="why", session=session))
    show(groups.latch("a", ["a", "b"], expire_after=1.5))
    show(await groups.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await groups.remove("a", "a", "why"))
    show(groups.share("a", 1, ttl=1.5, reason="why"))
    show(groups.shards("a", 1, ttl=1.5)(work))
    async with groups.part("a", "key") as part:
        show(part.number)


async def use_topics(topics: Topics, lock: Lock) -> None:
    show(await topics.create("a", max_age=1.5, max_messages=1, max_bytes=1))
    show(await topics.delete("a"))
    show(await topics.set_rule("a.>", max_age=60, max_messages=5, max_bytes=None, max_idle=60))
    show(await topics.rules(revision=1))
    show(await topics.delete_rule("a.>"))
    show(await topics.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await topics.list(pattern="a", revision=1, serializable=True, max_staleness=1.5))
    show(await topics.publish("a", "a", headers={"a": "b"}, guard=lock))
    show(await topics.publish("a", "a", id="a", expected_sequence=1, delay=1.5, at=None))
    draft = NewMessage(
        "a", "a", headers={}, id="a", expected_sequence=1, delay=1.5, at=datetime.now(UTC)
    )
    show(await topics.publish_many([draft, ("a", "a")], guard=lock))
    planned: list[PlannedMessage] = await topics.planned(pattern="a")
    show(await topics.cancel("a", planned[0].id))
    show(await topics.read("a", first=1, limit=1, serializable=True, max_staleness=1.5))
    show(await topics.read("a", since=timedelta(1), headers={"a": "b"}, on_gap="continue"))
    show(await topics.last("a", headers={"a": "b"}, serializable=True, max_staleness=1.5))
    show(topics.subscribe("a", start="last", headers={"a": "b"}))
    show(topics.subscribe("a", since=datetime.now(UTC), checkpoint=None))
    show(
        topics.subscribe(
            "a", start="earliest", position=1, after={"a": 1}, on_gap="continue", name="a", credit=1
        )
    )
    show(await topics.subscribers(topic="a"))
    show(
        topics.consume(
            "a",
            group="a",
            ack_within=1.5,
            tries=1,
            start="latest",
            ordered_by="a",
            ttl=1.5,
            headers={"a": "b"},
            hold=True,
            backoff=1.5,
            backoff_max=timedelta(1),
            time_limit=1.5,
            prefetch=1,
            prefetch_bytes=1,
        )
    )
    show(topics.consume("a", group="a", since=timedelta(1)))

    @topics.handler(
        "a",
        group="a",
        workers=1,
        ack_within=1.5,
        tries=1,
        start="latest",
        ordered_by="a",
        ttl=1.5,
        since=timedelta(1),
        headers={"a": "b"},
        hold=True,
        backoff=1.5,
        backoff_max=timedelta(1),
        time_limit=1.5,
        prefetch=1,
        prefetch_bytes=1,
    )
    async def bill(message: ReceivedMessage) -> None:
        show(message.topic)


async def use_listener(listener: Listener) -> None:
    show(listener.closed, listener.lost, listener.resumes, listener.stands_still)
    await listener.close()
    show(await listener.open())
    show(await listener.receive(timeout=1.5))


async def use_signals(topics: Topics, listener: Listener, questions: Questions) -> None:
    await topics.signal("a", "a", headers={"a": "b"})
    show(topics.listen("a", name="a", credit=1))
    async for signal in listener:
        show(signal.topic, signal.payload, signal.headers)
    answer = await topics.request("a", "a", timeout=1.5, headers={"a": "b"})
    show(answer.payload, answer.headers)
    show(topics.serve("a", name="a", credit=1))

    async def handle(question: Question) -> str:
        return question.topic

    show(questions.closed, questions.resumes, questions.stands_still)
    show(await questions.open())
    await questions.handle(handle, workers=1, time_limit=1.5)
    async for question in questions:
        async with question:
            await use_question(question)
    await questions.close(grace=1.5)


async def use_question(question: Question) -> None:
    show(question.topic, question.payload, question.headers)
    show(question.remaining, question.answered)
    await question.reply("a", headers={"a": "b"})
    await question.fail("why")


async def use_consumers(consumers: Consumers, consumer: Consumer, lock: Lock) -> None:
    show(await consumers.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await consumers.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await consumers.positions("a"), await consumers.dead_letters("a"))
    show(await consumers.replay("a", ["a"]), await consumers.drop("a", letters=["a"]))
    changed = await consumers.set(
        "a", "a", ack_within=1.5, tries=1, start="latest", ordered_by="a", headers={"a": "b"}
    )
    show(changed.differences, await consumers.set("a", since=timedelta(1), hold=True))
    show(await consumers.set("a", "a", backoff=1.5, backoff_max=timedelta(1), discard=True))
    show(await consumers.in_flight("a"), await consumers.oldest_waiting("a"))
    show(await consumers.rewind("a", start="latest"))
    show(await consumers.rewind("a", since=timedelta(1)), await consumers.remove("a"))
    show(consumer.group, consumer.gaps, consumer.stands_still)
    show(await consumer.receive(timeout=1.5))

    async def handle(message: ReceivedMessage) -> None:
        show(message.payload)

    await consumer.open()
    await consumer.handle(handle, workers=1)
    await consumer.close(grace=1.5)
    async with await anext(consumer) as message:
        show(message.topic, message.sequence, message.payload, message.headers)
        show(message.published_ms, message.tries, message.token, message.lost.is_set())
        message.put("a", "a", guard=lock)
        message.delete("a", guard=lock)
        message.publish("a", "a", headers={"a": "b"}, guard=lock)
        message.publish("a", "a", id="a", delay=1.5, at=None)
        await message.extend()
        await message.retry(delay=1.5, reason="a")
        await message.reject("a")
        await message.ack()


async def use_discovery(discovery: Discovery) -> None:
    show(await discovery.get("a", revision=1))
    show(await discovery.new(size=1))
    show(await discovery.register("a", 1, "a", ["a"]))


async def use_schedules(schedules: Schedules) -> None:
    @schedules.every(
        timedelta(hours=1),
        "a",
        zone="a",
        overlap="a",
        late=1.5,
        tries=1,
        keep=1,
        ttl=1.5,
        time_limit=1.5,
    )
    async def nightly(run: ScheduledRun) -> None:
        show(run.planned)

    show(await schedules.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await schedules.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await schedules.pause("a"))
    await schedules.ready()
    show(await schedules.remove("a"))
    show(await schedules.resume("a"))
    show(await schedules.run("a"))


async def use_namespaces(namespaces: Namespaces) -> None:
    added: NamespaceAddResult = await namespaces.add("a", prefix="a/", max_bytes=1, max_objects=1)
    info: NamespaceInfo = await namespaces.get("a")
    show(added.roles, info.usage)
    show(await namespaces.list(prefix="a"))
    show(await namespaces.remove("a", wait=False))


async def use_quotas(quotas: Quotas) -> None:
    show(await quotas.set(namespace="a", prefix="a/", max_bytes=1, max_objects=1))
    show(await quotas.remove(namespace="a", prefix=""))
    show((await quotas.usage("a")).kinds)
    show((await quotas.list(namespace="a")).prefixes)


async def use_latches(latches: Latches) -> None:
    show(await latches.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await latches.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await latches.remove("a"))
    show(await latches.reset("a"))


async def use_rate_limits(rate_limits: RateLimits) -> None:
    show(await rate_limits.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await rate_limits.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(rate_limits.rate("a", 1, per=1.5, burst=1, away="a"))
    show(await rate_limits.resize("a", 1, per=1.5, burst=1))
    show(await rate_limits.remove("a"))


async def use_cluster(cluster: Cluster) -> None:
    show(cluster.header)
    show(await cluster.add_member(["a"], name="a", learner=True, promote_when_ready=True))
    show(await cluster.alarms())
    show(await cluster.blame(key="a", domain="a", name="a", namespace="a", limit=1, before=1))
    show(await cluster.defragment())
    show(await cluster.events(after=1))
    show(await cluster.findings())
    show(await cluster.metrics(["a"], after=1.5))
    show(await cluster.disarm(member=1, alarm="a"))
    show(await cluster.grants("a", "a", namespace="a", limit=1, before=1))
    show(await cluster.hash_keys(revision=1))
    show(await cluster.members())
    show(await cluster.move_leader(to=1))
    show(await cluster.ping())
    show(await cluster.promote_member(1))
    show(await cluster.remove_member(1))
    show(await cluster.revision_at(moment=1.5))
    show(await cluster.search("a", namespace="a", limit=1))
    show(await cluster.snapshot(Path("a"), on_progress=show))
    show(await cluster.status())
    show(await cluster.update_member(1, ["a"]))
    show(await cluster.waits(namespace="a", limit=1))


async def use_auth(auth: Auth) -> None:
    show(await auth.add_role("a"))
    show(await auth.add_user("a", password="a", no_password=True, certificate_names=["a"]))
    show(await auth.allow("a", "a", namespace="a", name="a"))
    show(await auth.allow_keys("a", "a", key=b"a", prefix=b"a", range_end=b"a"))
    show(await auth.change_password("a", "a", current_password="a"))
    show(await auth.create_key("a", role="a", ttl=1.5, label="a"))
    show(await auth.add_role_rule("a", "a", "a"))
    show(await auth.role_rules())
    show(await auth.delete_role_rule("a", "kubernetes", "a*"))
    show(await auth.delete_role("a"))
    show(await auth.delete_user("a"))
    show(await auth.disable())
    show(await auth.disallow("a", "a", namespace="a", name="a"))
    show(await auth.disallow_keys("a", key=b"a", prefix=b"a", range_end=b"a"))
    show(await auth.enable())
    show(await auth.grant_role("a", "a"))
    show(await auth.init("a"))
    show(await auth.keys(user="a"))
    show(await auth.revoke_key(1))
    show(await auth.revoke_role("a", "a"))
    show(await auth.role("a"))
    show(await auth.roles())
    show(await auth.set_certificate_names("a", ["a"]))
    show(await auth.status())
    show(await auth.token())
    show(await auth.user("a"))
    show(await auth.users())
    show(await auth.whoami())


async def use_client(client: Client) -> None:
    show(
        client.age,
        client.closed,
        client.connected,
        client.endpoint,
        client.leaderless,
        client.namespace,
        client.revision,
    )
    show(client.cache("a", "a", services=["a"], disk=Path("a")))
    await client.close(grace=1.5)
    show(await client.connect())


async def enter(client: Client, own_parts: OwnParts) -> None:
    """What is awaited, entered and iterated over."""
    async with (
        client,
        client.services.register("a") as registration,
        client.sessions.open() as session,
        client.leases.grant(5) as lease,
        client.locks.lock("a") as lock,
        client.locks.all("a", "b") as locks,
        client.locks.semaphore("a", limit=2) as permit,
        client.elections.lead("a") as term,
        client.groups.join("a") as member,
        client.limits.rate("a", 1) as budget,
        budget.take(2) as used,
        client.cache("a") as near,
    ):
        await client.kv.put("a", f"{session.id}", lease=lease, guard=term)
        show(registration.state, lock.held, locks["a"], permit.limit, member.rank, used.units)
        show(near.picker("a").pick(), own_parts[1].held, own_parts.changed)
    async with client.kv.watch("a") as changes:
        async for event in changes:
            show(event.key)
    async for instances in client.services.watch():
        show(instances[0].port)
    async for change in client.elections.observe("a"):
        show(change.revision)
    async for message in client.topics.subscribe("a"):
        show(message.payload)
    async for parts in client.groups.share("a", 8):
        show(parts[0].token, parts.changed)

    @client.limits.rate("a", 1)
    async def limited(count: int) -> str:
        return str(count)

    show(len(await limited(1)))
