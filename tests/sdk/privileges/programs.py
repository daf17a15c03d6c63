"""Programs that use one feature each, until the SDK or the agent has sent its own requests."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import httpx

from coordinator_sdk import Client, Password, sync
from coordinator_sdk.contrib.taskiq import Broker
from coordinator_sdk.protocol.auth import DomainPermission, RoleGrant
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.semaphores import SemaphoreResize
from coordinator_sdk.protocol.services import ServiceDeregister
from coordinator_sdk.protocol.topics import TopicPublish
from coordinator_sdk.services._registration import register_request
from coordinator_sdk.sessions import IDLE_SESSIONS_MAX
from coordinator_sdk.topics._pruning import POSITIONS_UNCHECKED_MAX
from coordinator_sdk.web._shared_registration import SharedRegistration
from tests.api.people import ROOT
from tests.compat.consul_agent.process import AgentProcess
from tests.sdk.privileges.scene import NAME, NAMESPACE, USER, Scene
from tests.support import nodejs
from tests.support.users import PASSWORD

TTL = 6.0
"""Short, so that a renewal is due soon, but long enough for a busy machine."""


async def _cancel(task: asyncio.Future[Any]) -> None:
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def _publish_to_many_topics(scene: Scene) -> None:
    """Give a subscriber so many positions that it looks for those of deleted topics."""
    for number in range(POSITIONS_UNCHECKED_MAX + 5):
        await scene.as_root(TopicPublish(NAMESPACE, f"{NAME}.{number}", b""))


# ---------------------------------------------------------------- Python


async def connection(scene: Scene, client: Client) -> None:
    """Stay connected while a member is added."""
    await scene.add_member()
    scene.send_headers()
    await scene.received("cluster.members")


async def shared_sessions(scene: Scene, client: Client) -> None:
    """Keep a session until it is renewed, and leave so many idle that one is retired."""
    for number in range(IDLE_SESSIONS_MAX + 2):
        async with client.locks.lock(NAME, ttl=TTL + number):
            pass
    await scene.received("sessions.get", "sessions.close", "leases.keepalive")


async def _contend(scene: Scene, kind: str, acquire: str, grant: Callable[[], Any]) -> None:
    """Hold a grant across a broken connection, while another task waits for it and gives up."""

    async def wait() -> None:
        async with grant():
            pass

    async with grant():
        waiting = asyncio.create_task(wait())
        await scene.received(f"{kind}.{acquire}", times=2)
        scene.cut_connections()
        await scene.received(f"{kind}.ticket")
        await _cancel(waiting)
        await scene.received(f"{kind}.cancel")


async def lock(scene: Scene, client: Client) -> None:
    """Contend for a lock."""
    await _contend(scene, "locks", "acquire", lambda: client.locks.lock(NAME, timeout=60))


async def election(scene: Scene, client: Client) -> None:
    """Contend for a leadership."""
    await _contend(scene, "elections", "campaign", lambda: client.elections.lead(NAME, timeout=60))


async def semaphore(scene: Scene, client: Client) -> None:
    """Contend for a permit, and then use more than the declared limit, which a resize allows."""
    permits = client.locks.semaphore
    await _contend(scene, "semaphores", "acquire", lambda: permits(NAME, limit=1, timeout=60))
    await scene.as_root(SemaphoreResize(NAMESPACE, NAME, 2))
    async with permits(NAME, limit=1), permits(NAME, limit=1):
        pass
    async with permits(NAME, limit=1, permits=2):
        pass


async def group(scene: Scene, client: Client) -> None:
    """Take part in a group across a broken connection."""
    async with client.groups.join(NAME):
        scene.cut_connections()
        await scene.received("groups.follow", times=2)


async def shares(scene: Scene, client: Client) -> None:
    """Own the parts of some work."""
    async with client.groups.share(NAME, 2) as owned:
        await anext(aiter(owned))
        await scene.received("locks.acquire", times=2)


async def shards(scene: Scene, client: Client) -> None:
    """Serve a part, announce it, and hand it over in a drain."""
    async with client.services.register(NAME) as instance:
        client.groups.shards(NAME, 1)(lambda part: part.serve())
        await scene.received("services.register", times=2)
        await instance.drain()
        await scene.received("groups.leave", "locks.release")


async def registration(scene: Scene, client: Client) -> None:
    """Fail a health check, lose the session, and be removed by an operator."""
    health = {"is_healthy": True}

    async def check() -> bool:
        return health["is_healthy"]

    options: dict[str, Any] = {"instance": "one", "every": 0.1, "failures": 1}
    async with (
        scene.client(ROOT) as root,
        client.services.register(NAME, check=check, **options) as registered,
    ):
        health["is_healthy"] = False
        await scene.received("services.set_status", "services.watch")
        [session] = await root.sessions.list()
        await root.sessions.end(session.session)
        await scene.received("services.watch", times=2)
        await scene.as_root(ServiceDeregister(NAMESPACE, NAME, "one"))
        await registered.gone.wait()


async def web_workers(scene: Scene, client: Client) -> None:
    """Replace a web server's worker, which keeps its instance listed for its successor."""

    def registration_of(worker: Client) -> SharedRegistration:
        body = register_request(NAMESPACE, NAME, "one", "127.0.0.1", 80, (), None, "", "", 1)
        return SharedRegistration(worker._connection, worker.sessions, body, 60.0)

    await (await registration_of(client))._park()
    async with scene.client() as successor, registration_of(successor):
        await scene.received("sessions.close")


async def calls_by_name(scene: Scene, client: Client) -> None:
    """Call an instance, which is the member itself, until the instance disappears."""
    port = scene.server.member.port
    async with httpx.AsyncClient(transport=client.services.transport()) as http:
        async with (
            scene.client(ROOT) as root,
            root.services.register(NAME, address="127.0.0.1", port=port),
        ):
            (await http.get(f"http://{NAME}/livez")).raise_for_status()
        await scene.received("services.history")


async def local_copy(scene: Scene, client: Client) -> None:
    """Keep a copy of keys across a broken connection."""
    async with client.cache(f"{NAME}/"):
        await scene.received("watch.create")
        scene.cut_connections()
        await scene.received("watch.create", times=2)


async def config_reader(scene: Scene, client: Client) -> None:
    """Follow a document, and read its history."""
    await scene.as_root(Put(f"config/{NAMESPACE}/{NAME}".encode(), b"{}"))
    async with client.config.follow(NAME, dict):
        await client.config.history(NAME)
        await scene.received("watch.create")


async def config_writer(scene: Scene, client: Client) -> None:
    """Write versions of a document, which are archived, and roll one back."""
    for size in (1, 2):
        await client.config.put(NAME, {"size": size})
    await client.config.rollback(NAME)


async def lease(scene: Scene, client: Client) -> None:
    """Keep a lease until it is renewed."""
    async with await client.leases.grant(TTL, keepalive=True):
        await scene.received("leases.keepalive")


async def subscription(scene: Scene, client: Client) -> None:
    """Read many topics across a broken connection."""

    async def read() -> None:
        async for _ in client.topics.subscribe(f"{NAME}.*", start="earliest"):
            pass

    reading = asyncio.create_task(read())
    await scene.received("topics.subscribe")
    scene.cut_connections()
    await scene.received("topics.subscribe", times=2)
    await _publish_to_many_topics(scene)
    await scene.received("topics.list")
    await _cancel(reading)


async def consumer(scene: Scene, client: Client) -> None:
    """Handle a message for longer than the time limit, so that the group's order matters."""
    may_end = threading.Event()
    blocking = sync.Client(scene.url, auth=Password(USER, PASSWORD), connect_timeout=60)

    def start() -> None:
        blocking.connect()

        @blocking.topics.handler(NAME, group=NAME, workers=2, time_limit=0.1, start="earliest")
        def handle(message: sync.ReceivedMessage) -> None:
            may_end.wait()

    try:
        await asyncio.to_thread(start)
        await scene.as_root(TopicPublish(NAMESPACE, NAME, b"", headers={"customer": "1"}))
        await scene.received("consumers.settle", "consumers.get")
    finally:
        may_end.set()
        await asyncio.to_thread(blocking.close)


async def consumer_of_one_pattern(scene: Scene, client: Client) -> None:
    """Join a group that also has a topic of others, with a backoff."""
    for pattern in (NAME, "others"):
        settings = ConsumerGroupSet(NAMESPACE, NAME, pattern, joins=True)
        settings.backoff_ms = 1000
        await scene.as_root(settings)
    async with client.topics.consume(NAME, group=NAME, backoff=1):
        await scene.received("consumers.follow")


async def request_server(scene: Scene, client: Client) -> None:
    """Fail a request, and stop."""
    async with scene.client(ROOT) as root, client.topics.serve(NAME) as requests:
        asking = asyncio.create_task(root.topics.request(NAME, timeout=60))
        with contextlib.suppress(ValueError):
            async with await anext(requests):
                await scene.received("sessions.open")
                raise ValueError("out of stock")
        await asyncio.gather(asking, return_exceptions=True)
        await client.close()


async def job(scene: Scene, client: Client) -> None:
    """Cancel a run of a job, and complete the next."""
    may_end = asyncio.Event()
    running = asyncio.ensure_future(client.jobs.once(NAME, may_end.wait))
    await scene.received("jobs.follow")
    await _cancel(running)
    may_end.set()
    await client.jobs.once(NAME, may_end.wait)


async def schedule(scene: Scene, client: Client) -> None:
    """Perform a run of a schedule, and stop while waiting for the next."""

    @client.schedules.every(3600, name=NAME)
    async def work() -> None:
        pass

    await client.schedules.ready()
    async with scene.client(ROOT) as root:
        await root.schedules.run(NAME)
    await scene.received("schedules.finish")
    await scene.received("schedules.join", times=2)


async def rate_limit(scene: Scene, client: Client) -> None:
    """Use fewer units than were taken, and then more."""
    budget = client.limits.rate(NAME, 100)
    for units in (1, 90):
        async with budget.take(10) as used:
            used.actual(units)
    await scene.received("limits.charge", "limits.settle")


async def task_sender(scene: Scene, client: Client) -> None:
    """Send a task with Taskiq."""

    class SceneBroker(Broker):
        def make_client(self) -> Client:
            return scene.client()

    broker = SceneBroker(NAME)
    task = broker.register_task(lambda: None, task_name="nothing")
    await broker.startup()
    await task.kiq()
    await broker.shutdown()


# ---------------------------------------------------------------- TypeScript


@contextlib.asynccontextmanager
async def in_node(scene: Scene, feature: str) -> AsyncIterator[list[str]]:
    """Run a feature of `programs.mjs` during a block; then the list gets the client's warnings."""
    script = Path(__file__).with_name("programs.mjs")
    process = await asyncio.create_subprocess_exec(
        *(nodejs.node(), str(script), (nodejs.CLIENT / "src").as_uri(), feature, NAME),
        env=os.environ | scene.environment,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        assert process.stdout is not None
        assert await process.stdout.readline() == b"connected\n"
        warnings: list[str] = []
        yield warnings
        output, _ = await process.communicate(b"")
        assert process.returncode == 0
        warnings += output.decode().splitlines()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def typescript_connection(scene: Scene, client: Client) -> None:
    """Like `connection`."""
    await client.close()
    async with in_node(scene, "nothing") as warnings:
        await connection(scene, client)
    assert warnings == []


async def _contend_in_node(scene: Scene, kind: str, acquire: str) -> None:
    async with in_node(scene, kind) as warnings:
        await scene.received(f"{kind}.{acquire}", times=2)
        await scene.received("leases.keepalive")
        scene.cut_connections()
        await scene.received(f"{kind}.ticket")
    assert warnings == []


async def typescript_lock(scene: Scene, client: Client) -> None:
    """Like `lock`."""
    await _contend_in_node(scene, "locks", "acquire")


async def typescript_election(scene: Scene, client: Client) -> None:
    """Like `election`."""
    await _contend_in_node(scene, "elections", "campaign")


async def typescript_registration(scene: Scene, client: Client) -> None:
    """Register again after the session has ended."""
    async with scene.client(ROOT) as root, in_node(scene, "registration") as warnings:
        await scene.received("services.watch")
        [session] = await root.sessions.list()
        await root.sessions.end(session.session)
        await scene.received("services.register", "services.watch", times=2)
    assert warnings == []


async def typescript_subscription(scene: Scene, client: Client) -> None:
    """Read many topics."""
    async with in_node(scene, "subscription") as warnings:
        await scene.received("topics.subscribe")
        await _publish_to_many_topics(scene)
        await scene.received("topics.list")
    assert warnings == []


# ---------------------------------------------------------------- the agent


async def agent(scene: Scene, client: Client) -> None:
    """Publish a service and its status, withdraw it, answer a query for a key, and stop."""
    await client.close()
    await scene.as_root(RoleGrant(USER, domain=DomainPermission("service:read", NAMESPACE)))
    process = AgentProcess(scene.folder / "agent", scene.url, "--advertise", "127.0.0.1")
    process.environment = scene.environment
    with contextlib.ExitStack() as stack:
        await asyncio.to_thread(stack.enter_context, process)
        await asyncio.to_thread(process.register, NAME, Check={"TTL": "60s"})
        await asyncio.to_thread(process.put, f"agent/check/pass/service:{NAME}")
        await asyncio.to_thread(process.put, f"agent/service/deregister/{NAME}")
        await asyncio.to_thread(process.get, "status/peers")
        await asyncio.to_thread(process.http.get, f"kv/{NAME}/absent?index=1&wait=10ms")
        await scene.received("services.discover", "services.deregister")
        assert await asyncio.to_thread(process.stop) == 0
        assert "refused" not in process.output()
