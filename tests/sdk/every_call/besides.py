"""What is public besides the methods of the two clients, for type checkers: it is never run."""

from __future__ import annotations

import random
import time
from pathlib import Path
from typing import TYPE_CHECKING

import httpx

import coordinator_sdk as sdk
from coordinator_sdk import discovery, errors, ops, probes, services, sessions, sync, testing, web
from coordinator_sdk.contrib.sqlalchemy import Fences
from coordinator_sdk.telemetry import OpenTelemetry, Prometheus

if TYPE_CHECKING:
    from collections.abc import Callable

    import requests
    from sqlalchemy import MetaData
    from sqlalchemy.orm import Session

    from coordinator_sdk.cluster import (
        Awaiting,
        BlameLine,
        BlameResult,
        ClusterEvent,
        ClusterEventsResult,
        ClusterFinding,
        FoundName,
        GrantHistoryResult,
        MetricHistory,
        PastGrant,
        SearchResult,
        SnapshotInfo,
        WaitListResult,
        WaitParty,
    )
    from coordinator_sdk.config import ConfigVersion
    from coordinator_sdk.contrib.celery import Scheduler
    from coordinator_sdk.contrib.taskiq import Broker, ResultBackend
    from coordinator_sdk.credentials import Credential
    from coordinator_sdk.leases import LeaseOpening
    from coordinator_sdk.ops import Op
    from coordinator_sdk.quotas import KindUsage, Usage, UsageListResult
    from coordinator_sdk.sessions import SessionOpening
    from coordinator_sdk.telemetry import Telemetry
    from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
    from coordinator_sdk.transports import (
        ServiceConnectTimeout,
        ServiceTransport,
        SyncServiceTransport,
    )

ERRORS: tuple[type[sdk.CoordinatorError], ...] = (
    sdk.AcquireTimeout,
    sdk.AlreadyExists,
    sdk.AnswerFailed,
    sdk.AnswerTimeout,
    sdk.ClientClosed,
    sdk.ClientError,
    sdk.ClusterMismatch,
    sdk.Compacted,
    sdk.Conflict,
    sdk.ConnectFailed,
    sdk.ConnectionLost,
    sdk.CoordinatorError,
    sdk.Exhausted,
    sdk.FutureRevision,
    sdk.GenerationChanged,
    sdk.Gone,
    sdk.GuardFailed,
    sdk.Internal,
    sdk.InvalidRequest,
    sdk.JobFailed,
    sdk.JobLost,
    sdk.LeadershipLost,
    sdk.LeaseNotFound,
    sdk.LimitDiffers,
    sdk.LockLost,
    sdk.MembershipLost,
    sdk.MessageLost,
    sdk.Misdirected,
    sdk.NoInstance,
    sdk.NoLeader,
    sdk.NoSpace,
    sdk.NotApplied,
    sdk.NotFound,
    sdk.NotHeld,
    sdk.NotServed,
    sdk.OutcomeUnknown,
    sdk.PermissionDenied,
    sdk.RequestReused,
    sdk.RequestTooLarge,
    sdk.SequenceDiffers,
    sdk.SessionLost,
    sdk.SessionNotFound,
    sdk.Stale,
    sdk.Stopping,
    sdk.TopicFull,
    sdk.TopicTruncated,
    sdk.Unauthenticated,
    sdk.Unavailable,
    sdk.UnknownOperation,
    sdk.UnreadableConfig,
    sdk.UpgradeNeeded,
    sdk.WouldDeadlock,
)


def show(*values: object) -> None:
    """Use some values."""


def on_event(event: sdk.ClientEvent) -> None:
    show(event.kind, event.message, event.facts["revision"])


def make_clients(telemetry: Telemetry) -> tuple[sdk.Client, sync.Client]:
    credentials: list[Credential] = [
        sdk.Password("a", "b"),
        sdk.ApiKey("a"),
        sdk.Token("a"),
    ]
    tls = sdk.TLS(ca=Path("a"), cert="a", key="a", server_name="a", password="a", verify=True)
    retry = sdk.RetryPolicy(base=0.1, cap=1, jitter=True, patience=None)
    show(tls.context(), retry.pause(1, random.random, longest=1))
    telemetry.begin("a")(None)
    telemetry.note(sdk.ClientEvent("connected", "a"))
    clients = (
        sdk.Client(
            "a",
            grace=1.5,
            spread="all",
            tls=tls,
            auth=credentials[0],
            connect_timeout=0,
            timeout=None,
            namespace="a",
            retry=retry,
            on_event=on_event,
            telemetry=[telemetry, OpenTelemetry(), Prometheus()],
        ),
        sync.Client(
            "a",
            grace=1.5,
            tls=tls,
            auth=credentials[1],
            connect_timeout=0,
            timeout=None,
            namespace="a",
            retry=retry,
            on_event=on_event,
            telemetry=[telemetry, OpenTelemetry(), Prometheus()],
        ),
    )
    return clients


def measure(meter: OpenTelemetry | Prometheus, event: sdk.ClientEvent) -> None:
    end: Callable[[BaseException | None], None] = meter.begin("a")
    end(None)
    meter.note(event)
    show(OpenTelemetry(tracer_provider=None, meter_provider=None), Prometheus(registry=None))


def operations(lock: sdk.Lock, lease: sdk.Lease) -> list[Op]:
    compared = [
        ops.value("a", prefix=True) == "b",
        ops.version("a", prefix=True) != 1,
        ops.create_revision("a", prefix=True) > 1,
        ops.mod_revision("a", prefix=True) < 1,
        ops.lease("a", prefix=True) == 1,
    ]
    return [
        ops.put("a", "b", lease=lease, prev_kv=True, guard=lock),
        ops.get("a"),
        ops.range(key="a", prefix="a", range_end="a", limit=1, keys_only=True, count_only=True),
        ops.delete(key="a", prefix="a", range_end="a", prev_kv=True, guard=lock),
        ops.txn(compare=compared, success=[ops.get("a")], failure=[]),
    ]


def choose(instances: dict[str, sdk.Instance]) -> str:
    show(sdk.Picker("a", lambda: instances, tags=["a"], version="a"))
    picker = sdk.Picker("a", lambda: instances, zone="a", now=time.monotonic, random=random.random)
    pick: sdk.Pick = picker.pick(avoid=["a"], to=sdk.to_owner("a", "key"))
    show(sdk.to_leader("a"), sdk.part_of("key", 8))
    with pick as instance:
        show(instance.address, pick.instance, pick.host)
    pick.end(is_error=None)
    show(sdk.Picker.of_hosts(["a:1"], name="a"))
    return picker.hosts()[0]


def largest_kind(listed: UsageListResult) -> KindUsage:
    usage: Usage = listed.namespaces[0]
    return usage.kinds[0]


def state(
    election: sdk.ElectionInfo,
    change: sdk.ElectionChange,
    group: sdk.GroupInfo,
    job: sdk.JobInfo,
    latch: sdk.LatchInfo,
    limit: sdk.LimitInfo,
    lock: sdk.LockInfo,
    schedule: sdk.ScheduleInfo,
    semaphore: sdk.SemaphoreInfo,
    topic: sdk.TopicInfo,
    leaderless: sdk.Leaderless,
    blame: BlameResult,
    happened: ClusterEventsResult,
    history: MetricHistory,
    finding: ClusterFinding,
    snapshot: SnapshotInfo,
) -> None:
    show(election.leader, change.revision, group.members, job.state, latch.missing, limit.free)
    show(lock.holder, schedule.next_ms, semaphore.taken, topic.messages, leaderless.seconds)
    lines: list[BlameLine] = blame.lines
    show(lines[0].actor, snapshot.sha256)
    events: list[ClusterEvent] = happened.events
    show(events[0].what, history.times, history.metrics, finding.found, finding.advice)


def look(history: GrantHistoryResult, search: SearchResult, waits: WaitListResult) -> None:
    grants: list[PastGrant] = history.grants
    names: list[FoundName] = search.names
    awaited: list[Awaiting] = waits.awaited
    waiters: list[WaitParty] = awaited[0].waiters
    show(grants[0].account, names[0].kind, waiters[0].owner)


def read_signal(signal: sdk.TopicSignal, answer: sdk.TopicAnswer) -> None:
    show(signal.topic, answer.payload)


def read(event: sdk.Event, pair: sdk.KeyValue, item: sdk.TopicMessage, at: sdk.Instance) -> None:
    show(event.key, event.is_put, pair.value.decode(), item.payload, f"{at.address}:{at.port}")


def configure(version: ConfigVersion) -> dict[str, object]:
    return version.trial or version.value


async def open_later(lease: LeaseOpening, session: SessionOpening) -> None:
    show((await lease).id, (await session).id)


async def call(
    transport: ServiceTransport, threads: SyncServiceTransport, request: httpx.Request
) -> None:
    show(await transport.handle_async_request(request), threads.handle_request(request))
    await transport.aclose()
    threads.close()


def report_timeout(error: ServiceConnectTimeout) -> None:
    show(error.message, error.http_status)


def mount(client: sync.Client, http: requests.Session) -> None:
    services = client.services
    http.mount("http://", services.adapter(zone="a", disk=Path("a"), tags=["a"], version="a"))
    http.mount("https://", services.adapter(keep_expired=0, pool_maxsize=1))


async def send_outbox(term: sdk.Leadership) -> None:
    show(term.token)


def healthy() -> bool:
    return True


def read_declared(declared: web.DeclaredConfig[int]) -> None:
    show(declared.value + 1, declared.live.revision)


async def serve(client: sdk.Client, app: object) -> None:
    orders = web.coordinated(
        service="a",
        grace=1.5,
        port=1,
        address="a",
        proxied=True,
        instance="a",
        ttl=1,
        tags=["a"],
        metadata={"a": "b"},
        zone="a",
        version="a",
        weight=1,
        drain=1,
        once={"a": send_outbox},
        leader_only=[send_outbox],
        required=True,
        client=sdk.Client,
        check=healthy,
        every=1.5,
        failures=1,
        successes=1,
    )
    read_declared(orders.config("a", int, defaults=True))
    show(httpx.AsyncClient(transport=orders.transport(zone="a")))
    show(orders.shards("a", 8, ttl=1.5)(send_outbox))
    show(orders.schedule("1h", "a", tries=2)(send_outbox))
    show(orders.handler("a", group="a", workers=2)(send_outbox))
    show(probes.Https("/a", headers={"a": "b"}, successes=2, verify=False, server_name="a"))
    async with orders(app):
        show(orders.client, orders.registration, web.SERVICE_VARIABLE)
    async with web.ServedPort(
        client,
        "a",
        1,
        address="a",
        instance="a",
        ttl=1,
        tags=["a"],
        metadata={"a": "b"},
        zone="a",
        version="a",
        weight=1,
        check=healthy,
        every=1.5,
        failures=1,
        successes=1,
    ) as served:
        show(served.registration)
        await served.drain(1)


def try_out(one: CoordinatorProcess, cluster: ClusterProcess) -> None:
    with testing.running("a", port=1, options=["a"], environment={"a": "b"}) as server:
        show(server.url, testing.free_port([0, 1]))
    with testing.running_cluster("a", 3, options=["a"], environment={"a": "b"}) as members:
        show(members.urls, members.url)
    show(testing.CoordinatorProcess("a", port=1, options=["a"], environment={"a": "b"}))
    show(testing.ClusterProcess("a", 3, options=[], environment={"a": "b"}, advertise=str.lower))
    show(one.start(within=1), one.stop(), one.wait_until_ended(within=1), one.status(within=1))
    show(one.output(), one.pid, one.is_running, one.port, one.data_dir, one.log, one.options)
    show(one.environment, one.command, one.name, one.peer_url)
    one.wait_until_ready(within=1)
    for act in (one.spawn, one.terminate, one.kill, one.pause, one.resume, one.wipe):
        act()
    show(cluster.start(within=1), cluster.leader(within=1), cluster.followers(), cluster.joiner())
    show(cluster.output(), cluster.directory, cluster.members)
    show(cluster.url, cluster.urls)
    cluster.remove(one)
    cluster.stop()
    cluster.kill()


def try_here(
    one: testing.EmbeddedCoordinator, cluster: testing.EmbeddedCluster, client: sync.Client
) -> None:
    with testing.embedded("a", port=1, options=["a"]) as server:
        show(server.url)
    with testing.embedded_cluster("a", 3, options=["a"]) as members:
        show(members.urls)
    show(testing.EmbeddedCoordinator("a", port=1, options=["a"]))
    show(testing.EmbeddedCluster("a", 3, options=["a"]))
    session: testing.EmbeddedSession = one.session(client)
    session.expire()
    one.expire_sessions()
    with one.partition(client), one.full_disk():
        show(one.is_running)
    for act in (one.kill, one.start, one.pause, one.resume, one.stop):
        act()
    with cluster.partition(cluster.leader(), client):
        show(cluster.followers(), cluster.url, cluster.urls, cluster.session(client))
    cluster.expire_sessions()
    cluster.stop()
    cluster.start()


def pass_time(clock: testing.VirtualClock) -> None:
    clock.advance(60)


def send_once(scheduler: Scheduler) -> sync.Client:
    show(scheduler.election)
    return scheduler.make_client()


def share_tasks(broker: Broker, results: ResultBackend[int]) -> list[sdk.Client]:
    Broker(queue="a", tries=1, ttl=1).with_result_backend(ResultBackend(keep=1, prefix="a"))
    return [broker.make_client(), results.make_client()]


def fence(metadata: MetaData, session: Session, lock: sdk.Lock) -> None:
    fences = Fences(metadata, table="a", schema="a")
    fences.guard(session, lock)
    show(fences.table.name)


def constants() -> list[str]:
    show(probes.Tcp(every=1, failures=1), probes.Grpc("a", every=1, failures=1))
    show(errors.error_from_wire("a", "b", {"a": 1}))
    show(sdk.__version__, services.STATUSES, discovery.split_url("a"))
    return [sessions.CONNECTED, sessions.SUSPENDED, sessions.LOST]


def topic_of_a_user() -> str:
    """The topic that a ``topic:read`` permission gives to a user."""
    return sdk.user_topic(template="users.{user}", user="app:al")
