"""Every call of the client for threads with every argument; written by `make fix`."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, TypedDict

import grpc
import httpx

from coordinator_sdk import NewMessage, PlannedMessage, ops, probes

if TYPE_CHECKING:
    from coordinator_sdk._grants.handover import LeaveRequest
    from coordinator_sdk.protocol.namespaces import NamespaceAddResult, NamespaceInfo
    from coordinator_sdk.sync import (
        KV,
        Auth,
        Budget,
        Cache,
        Client,
        Cluster,
        Configuration,
        Consumer,
        Consumers,
        Discovery,
        Elections,
        ElectionWatch,
        GroupMember,
        Groups,
        Jobs,
        KeyWatch,
        Latch,
        Latches,
        Leadership,
        Lease,
        Leases,
        Listener,
        LiveConfig,
        Lock,
        Locks,
        LockSet,
        Namespaces,
        OwnParts,
        Part,
        Question,
        Questions,
        Quotas,
        RateLimits,
        ReceivedMessage,
        Registration,
        Run,
        ScheduledRun,
        Schedules,
        Semaphore,
        Semaphores,
        Services,
        ServiceWatch,
        Session,
        Sessions,
        Share,
        Subscription,
        TopicReader,
        Topics,
        Used,
    )


def show(*values: object) -> None:
    """Use some values."""


def use_session(session: Session) -> None:
    show(
        session.alive,
        session.id,
        session.is_ended,
        session.lost,
        session.reason,
        session.state,
        session.ttl,
    )
    session.close()


def use_lease(lease: Lease) -> None:
    show(lease.id, lease.lost, lease.state, lease.ttl)
    show(lease.info(keys=True))
    show(lease.keepalive())
    show(lease.revoke())


def use_registration(registration: Registration) -> None:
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
    registration.deregister()
    registration.update(tags=["a"], metadata={"a": "b"}, weight=1)
    show(registration.drain())
    show(registration.maintenance("why"))
    show(registration.passing())
    show(registration.set_status("a", reason="why"))


def use_leave_request(leave_request: LeaveRequest) -> None:
    show(leave_request.reason)
    show(leave_request.is_set())
    show(leave_request.wait())


def use_lock(lock: Lock) -> None:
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
    show(lock.acquire(timeout=1.5))
    lock.check()
    show(lock.guard())
    lock.release(wait=False)
    lock.share()
    show(lock.try_acquire())
    lock.extend(time_limit=30)
    show(
        lock.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )


def use_part(part: Part) -> None:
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
    show(part.acquire(timeout=1.5))
    part.check()
    show(part.guard())
    part.release(wait=False)
    part.share()
    show(part.try_acquire())
    part.extend(time_limit=30)
    show(
        part.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )
    part.serve()


def use_lock_set(lock_set: LockSet) -> None:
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
    show(lock_set.acquire(timeout=1.5))
    lock_set.check()
    show(lock_set.guard())
    lock_set.release(wait=False)
    lock_set.share()
    show(lock_set.try_acquire())
    lock_set.extend(time_limit=30)
    show(
        lock_set.txn(
            compare=[ops.version("a") == 1], success=[ops.put("a", "b")], failure=[ops.get("a")]
        )
    )


def use_semaphore(semaphore: Semaphore) -> None:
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
    show(semaphore.acquire(timeout=1.5))
    semaphore.check()
    show(semaphore.guard())
    semaphore.release(wait=False)
    show(semaphore.try_acquire())
    semaphore.extend(time_limit=30)


def use_leadership(leadership: Leadership) -> None:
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
    show(leadership.campaign(timeout=1.5))
    leadership.serve()
    leadership.check()
    show(leadership.guard())
    show(leadership.proclaim("a"))
    leadership.resign()


def use_group_member(group_member: GroupMember) -> None:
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
    group_member.barrier(name="a", timeout=1.5)
    group_member.check()
    show(group_member.guard())
    group_member.regroup(timeout=1.5)


def use_latch(latch: Latch) -> None:
    show(latch.count, latch.name, latch.parties)
    show(latch.arrive(party="a"))
    latch.wait(timeout=1.5)


def use_share(share: Share) -> None:
    share.close()
    show(share.open())


def use_scheduled_run(scheduled_run: ScheduledRun) -> None:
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


def use_run(run: Run) -> None:
    show(run.held, run.lost, run.name, run.reason_lost, run.token)
    run.check()
    show(run.guard())


def use_used(used: Used) -> None:
    show(used.units)
    used.actual(1)


def use_budget(budget: Budget) -> None:
    show(budget.name)
    show(budget.take(units=1, timeout=1.5))


def use_key_watch(key_watch: KeyWatch) -> None:
    show(
        key_watch.closed,
        key_watch.next_revision,
        key_watch.resumes,
        key_watch.resyncs,
        key_watch.stands_still,
        key_watch.unread,
    )
    key_watch.close()
    show(key_watch.open())
    show(key_watch.receive(timeout=1.5))
    show(key_watch.progress())


def use_election_watch(election_watch: ElectionWatch) -> None:
    show(election_watch.closed, election_watch.resumes, election_watch.stands_still)
    election_watch.close()
    show(election_watch.open())
    show(election_watch.receive(timeout=1.5))


def use_service_watch(service_watch: ServiceWatch) -> None:
    show(
        service_watch.closed,
        service_watch.resumes,
        service_watch.revision,
        service_watch.stands_still,
    )
    service_watch.close()
    show(service_watch.open())
    show(service_watch.receive(timeout=1.5))


def use_subscription(subscription: Subscription) -> None:
    show(
        subscription.checkpoint,
        subscription.closed,
        subscription.gaps,
        subscription.resumes,
        subscription.stands_still,
    )
    subscription.close()
    show(subscription.open())
    show(subscription.receive(timeout=1.5))


def use_topic_reader(topics: Topics, topic_reader: TopicReader) -> None:
    show(topics.reader())
    show(topic_reader.checkpoints, topic_reader.closed, topic_reader.gaps, topic_reader.patterns)
    show(topic_reader.stands_still)
    show(topic_reader.open())
    topic_reader.add("a", start="sequence", position=1, after={"a": 1}, on_gap="continue")
    topic_reader.add("a", name="a", since=timedelta(1), headers={"a": "b"})
    topic_reader.add("a", checkpoint=topic_reader.remove("a"))
    show(topic_reader.receive(timeout=1.5))
    for message in topic_reader:
        show(message.payload)
    topic_reader.close()


def use_cache(cache: Cache) -> None:
    show(cache.age, cache.restarts, cache.revision, cache.source)
    cache.close()
    show(cache.get("a", max_age=1.5))
    show(cache.instances("a", statuses=["a"], max_age=1.5))
    show(cache.open(may_be_empty=True))
    show(cache.picker("a", zone="a", tags=["a"], version="a"))
    show(cache.range(prefix="a", max_age=1.5))
    cache.reached(1, timeout=1.5)


def use_kv(kv: KV, lease: Lease, lock: Lock) -> None:
    show(kv.compact(1, physical=True))
    show(kv.delete(key=b"a", prefix=b"a", range_end=b"a", prev_kv=True, guard=lock))
    show(kv.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(
        kv.put(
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
        kv.range(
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
        kv.txn(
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


def use_configuration(configuration: Configuration) -> None:
    configuration.delete("a")
    with configuration.follow(
        "a", Checkout, disk=Path("a"), defaults=True, instance="a", on_change=show
    ) as live:
        show(live.value["max_items"])
    version = configuration.get("a", revision=1)
    show(version, configuration.history("a", limit=1))
    show(configuration.list(prefix="a", revision=1))
    show(configuration.promote("a", reason="why", if_revision=1))
    show(configuration.put("a", {"a": 1}, share=10, instances=["a"], reason="why", if_revision=1))
    show(configuration.rollback("a", revision=1, reason="why", if_revision=1))


def use_live_config(live: LiveConfig[Checkout]) -> None:
    show(live.age, live.error, live.on_trial, live.revision, live.source, live.value["max_items"])
    for checkout in live.changes():
        show(checkout["max_items"])
    live.reached(1, timeout=1.5)
    live.close()


def use_leases(leases: Leases) -> None:
    show(leases.grant(1.5, lease=1, keepalive=True))
    show(leases.keepalive(1))
    show(leases.list())
    show(leases.revoke(1))
    show(leases.ttl(1, keys=True))


def use_sessions(sessions: Sessions) -> None:
    show(sessions.end(1))
    show(sessions.get(1))
    show(sessions.list())
    show(sessions.open(ttl=1.5, metadata={"a": "b"}))


def use_services(services: Services) -> None:
    show(
        services.discover(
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
    show(services.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(
        services.register(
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
        services.register_permanent(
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
    show(services.deregister("a", "a"))
    show(services.set_status("a", "a", "a", reason="why"))
    show(services.transport(zone="a", disk=Path("a"), inner=httpx.HTTPTransport()))
    show(services.transport(tags=["a"], version="a", trust_env=False))
    show(services.transport(keep_expired=0))
    show(services.channel("a", tags=["a"], version="a", keep_expired=0))
    show(services.channel("a", zone="a", disk=Path("a"), connect=grpc.insecure_channel))
    show(services.watch(service="a", statuses=["a"]))


def use_locks(locks: Locks, session: Session) -> None:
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
    show(locks.force_release("a", "why", token=1, ticket="a"))
    show(locks.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(locks.hand_over("a", to="a", within=1.5, reason="why", token=1))
    show(locks.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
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


def use_semaphores(semaphores: Semaphores) -> None:
    show(semaphores.force_release("a", "a", "why"))
    show(semaphores.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(semaphores.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(semaphores.resize("a", 1))
    show(semaphores.remove("a"))


def use_elections(elections: Elections, session: Session) -> None:
    with elections.term("a") as term:
        show(term.token)
    show(elections.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(elections.hand_over("a", to="a", within=1.5, reason="why", token=1))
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
    show(elections.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(elections.observe("a", start_revision=1))

    def work(term: Leadership) -> int:
        return term.token

    show(elections.run("a", work, value="a", timeout=1.5, ttl=1.5, owner="a") + 1)
    show(elections.run("a", work, session=session, check=healthy, every=1.5, failures=1))


def healthy() -> bool:
    return True


def work(run: Run) -> int:
    return run.token


def use_jobs(jobs: Jobs) -> None:
    show(jobs.forget("a", token=1))
    show(jobs.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(jobs.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(jobs.once("a", work, timeout=1.5, ttl=1.5, time_limit=1.5, expire_after=1.5))


def use_groups(groups: Groups, session: Session) -> None:
    show(groups.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(groups.join("a", size=1, timeout=1.5, ttl=1.5, owner="a", reason="why", session=session))
    show(groups.latch("a", ["a", "b"], expire_after=1.5))
    show(groups.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(groups.remove("a", "a", "why"))
    show(groups.share("a", 1, ttl=1.5, reason="why"))
    show(groups.shards("a", 1, ttl=1.5)(work))
    with groups.part("a", "key") as part:
        show(part.number)


def use_topics(topics: Topics, lock: Lock) -> None:
    show(topics.create("a", max_age=1.5, max_messages=1, max_bytes=1))
    show(topics.delete("a"))
    show(topics.set_rule("a.>", max_age=60, max_messages=5, max_bytes=None, max_idle=60))
    show(topics.rules(revision=1))
    show(topics.delete_rule("a.>"))
    show(topics.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(topics.list(pattern="a", revision=1, serializable=True, max_staleness=1.5))
    show(topics.publish("a", "a", headers={"a": "b"}, guard=lock))
    show(topics.publish("a", "a", id="a", expected_sequence=1, delay=1.5, at=None))
    draft = NewMessage(
        "a", "a", headers={}, id="a", expected_sequence=1, delay=1.5, at=datetime.now(UTC)
    )
    show(topics.publish_many([draft, ("a", "a")], guard=lock))
    planned: list[PlannedMessage] = topics.planned(pattern="a")
    show(topics.cancel("a", planned[0].id))
    show(topics.read("a", first=1, limit=1, serializable=True, max_staleness=1.5))
    show(topics.read("a", since=timedelta(1), headers={"a": "b"}, on_gap="continue"))
    show(topics.last("a", headers={"a": "b"}, serializable=True, max_staleness=1.5))
    show(topics.subscribe("a", start="last", headers={"a": "b"}))
    show(topics.subscribe("a", since=datetime.now(UTC), checkpoint=None))
    show(
        topics.subscribe(
            "a", start="earliest", position=1, after={"a": 1}, on_gap="continue", name="a", credit=1
        )
    )
    show(topics.subscribers(topic="a"))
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
    def bill(message: ReceivedMessage) -> None:
        show(message.topic)


def use_listener(listener: Listener) -> None:
    show(listener.closed, listener.lost, listener.resumes, listener.stands_still)
    listener.close()
    show(listener.open())
    show(listener.receive(timeout=1.5))


def use_signals(topics: Topics, listener: Listener, questions: Questions) -> None:
    topics.signal("a", "a", headers={"a": "b"})
    show(topics.listen("a", name="a", credit=1))
    for signal in listener:
        show(signal.topic, signal.payload, signal.headers)
    answer = topics.request("a", "a", timeout=1.5, headers={"a": "b"})
    show(answer.payload, answer.headers)
    show(topics.serve("a", name="a", credit=1))

    def handle(question: Question) -> str:
        return question.topic

    show(questions.closed, questions.resumes, questions.stands_still)
    show(questions.open())
    questions.handle(handle, workers=1, time_limit=1.5)
    for question in questions:
        with question:
            use_question(question)
    questions.close(grace=1.5)


def use_question(question: Question) -> None:
    show(question.topic, question.payload, question.headers)
    show(question.remaining, question.answered)
    question.reply("a", headers={"a": "b"})
    question.fail("why")


def use_consumers(consumers: Consumers, consumer: Consumer, lock: Lock) -> None:
    show(consumers.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(consumers.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(consumers.positions("a"), consumers.dead_letters("a"))
    show(consumers.replay("a", ["a"]), consumers.drop("a", letters=["a"]))
    changed = consumers.set(
        "a", "a", ack_within=1.5, tries=1, start="latest", ordered_by="a", headers={"a": "b"}
    )
    show(changed.differences, consumers.set("a", since=timedelta(1), hold=True))
    show(consumers.set("a", "a", backoff=1.5, backoff_max=timedelta(1), discard=True))
    show(consumers.in_flight("a"), consumers.oldest_waiting("a"))
    show(consumers.rewind("a", start="latest"))
    show(consumers.rewind("a", since=timedelta(1)), consumers.remove("a"))
    show(consumer.group, consumer.gaps, consumer.stands_still)
    show(consumer.receive(timeout=1.5))

    def handle(message: ReceivedMessage) -> None:
        show(message.payload)

    consumer.open()
    consumer.handle(handle, workers=1)
    consumer.close(grace=1.5)
    with next(consumer) as message:
        show(message.topic, message.sequence, message.payload, message.headers)
        show(message.published_ms, message.tries, message.token, message.lost.is_set())
        message.put("a", "a", guard=lock)
        message.delete("a", guard=lock)
        message.publish("a", "a", headers={"a": "b"}, guard=lock)
        message.publish("a", "a", id="a", delay=1.5, at=None)
        message.extend()
        message.retry(delay=1.5, reason="a")
        message.reject("a")
        message.ack()


def use_discovery(discovery: Discovery) -> None:
    show(discovery.get("a", revision=1))
    show(discovery.new(size=1))
    show(discovery.register("a", 1, "a", ["a"]))


def use_schedules(schedules: Schedules) -> None:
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
    def nightly(run: ScheduledRun) -> None:
        show(run.planned)

    show(schedules.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(schedules.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(schedules.pause("a"))
    schedules.ready()
    show(schedules.remove("a"))
    show(schedules.resume("a"))
    show(schedules.run("a"))


def use_namespaces(namespaces: Namespaces) -> None:
    added: NamespaceAddResult = namespaces.add("a", prefix="a/", max_bytes=1, max_objects=1)
    info: NamespaceInfo = namespaces.get("a")
    show(added.roles, info.usage)
    show(namespaces.list(prefix="a"))
    show(namespaces.remove("a", wait=False))


def use_quotas(quotas: Quotas) -> None:
    show(quotas.set(namespace="a", prefix="a/", max_bytes=1, max_objects=1))
    show(quotas.remove(namespace="a", prefix=""))
    show((quotas.usage("a")).kinds)
    show((quotas.list(namespace="a")).prefixes)


def use_latches(latches: Latches) -> None:
    show(latches.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(latches.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(latches.remove("a"))
    show(latches.reset("a"))


def use_rate_limits(rate_limits: RateLimits) -> None:
    show(rate_limits.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(rate_limits.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(rate_limits.rate("a", 1, per=1.5, burst=1, away="a"))
    show(rate_limits.resize("a", 1, per=1.5, burst=1))
    show(rate_limits.remove("a"))


def use_cluster(cluster: Cluster) -> None:
    show(cluster.header)
    show(cluster.add_member(["a"], name="a", learner=True, promote_when_ready=True))
    show(cluster.alarms())
    show(cluster.blame(key="a", domain="a", name="a", namespace="a", limit=1, before=1))
    show(cluster.defragment())
    show(cluster.events(after=1))
    show(cluster.findings())
    show(cluster.metrics(["a"], after=1.5))
    show(cluster.disarm(member=1, alarm="a"))
    show(cluster.grants("a", "a", namespace="a", limit=1, before=1))
    show(cluster.hash_keys(revision=1))
    show(cluster.members())
    show(cluster.move_leader(to=1))
    show(cluster.ping())
    show(cluster.promote_member(1))
    show(cluster.remove_member(1))
    show(cluster.revision_at(moment=1.5))
    show(cluster.search("a", namespace="a", limit=1))
    show(cluster.snapshot(Path("a"), on_progress=show))
    show(cluster.status())
    show(cluster.update_member(1, ["a"]))
    show(cluster.waits(namespace="a", limit=1))


def use_auth(auth: Auth) -> None:
    show(auth.add_role("a"))
    show(auth.add_user("a", password="a", no_password=True, certificate_names=["a"]))
    show(auth.allow("a", "a", namespace="a", name="a"))
    show(auth.allow_keys("a", "a", key=b"a", prefix=b"a", range_end=b"a"))
    show(auth.change_password("a", "a", current_password="a"))
    show(auth.create_key("a", role="a", ttl=1.5, label="a"))
    show(auth.add_role_rule("a", "a", "a"))
    show(auth.role_rules())
    show(auth.delete_role_rule("a", "kubernetes", "a*"))
    show(auth.delete_role("a"))
    show(auth.delete_user("a"))
    show(auth.disable())
    show(auth.disallow("a", "a", namespace="a", name="a"))
    show(auth.disallow_keys("a", key=b"a", prefix=b"a", range_end=b"a"))
    show(auth.enable())
    show(auth.grant_role("a", "a"))
    show(auth.init("a"))
    show(auth.keys(user="a"))
    show(auth.revoke_key(1))
    show(auth.revoke_role("a", "a"))
    show(auth.role("a"))
    show(auth.roles())
    show(auth.set_certificate_names("a", ["a"]))
    show(auth.status())
    show(auth.token())
    show(auth.user("a"))
    show(auth.users())
    show(auth.whoami())


def use_client(client: Client) -> None:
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
    client.close(grace=1.5)
    show(client.connect())


def enter(client: Client, own_parts: OwnParts) -> None:
    """What is awaited, entered and iterated over."""
    with (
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
        client.kv.put("a", f"{session.id}", lease=lease, guard=term)
        show(registration.state, lock.held, locks["a"], permit.limit, member.rank, used.units)
        show(near.picker("a").pick(), own_parts[1].held, own_parts.changed)
    with client.kv.watch("a") as changes:
        for event in changes:
            show(event.key)
    for instances in client.services.watch():
        show(instances[0].port)
    for change in client.elections.observe("a"):
        show(change.revision)
    for message in client.topics.subscribe("a"):
        show(message.payload)
    for parts in client.groups.share("a", 8):
        show(parts[0].token, parts.changed)

    @client.limits.rate("a", 1)
    def limited(count: int) -> str:
        return str(count)

    show(len(limited(1)))
