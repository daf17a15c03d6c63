"""What makes each alert fire: something is wrong for the length of a ``with``, and mended after."""

from __future__ import annotations

import asyncio
import http.client
import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, AsyncExitStack, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from typing import Final

import httpx

from coordinator.storage.backup_folder import backup_name, list_backups
from coordinator_sdk import Client as AsyncClient
from coordinator_sdk.errors import Compacted, CoordinatorError, NoSpace
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import free_port
from tests.deploy.faulty import SLOW_DISK, WRONG_MEMORY
from tests.deploy.monitoring import CONNECTIONS_MAX, QUOTA_BYTES, START_SECONDS, Scene
from tests.engines.postgres.servers import Pair, open_folder
from tests.net.tls.authority import Authority
from tests.support.waiting import block_until

GoOn = Callable[[], object]
"""Does again what has to go on until the alert fires."""
BALLAST: Final = b"x" * 500_000
DAY_MS: Final = 86_400_000


def nothing() -> None:
    """Do nothing: the fault persists by itself."""


# ---------------------------------------------------------------- programs


@contextmanager
def critical_instance(scene: Scene) -> Iterator[GoOn]:
    """The only instance of a service can't work."""
    with scene.client.services.register("stock", address="127.0.0.1", port=1) as registration:
        registration.set_status("critical", "no database")
        yield nothing


@contextmanager
def crashed_leader(scene: Scene) -> Iterator[GoOn]:
    """The only candidate of an election stops renewing its session."""
    with httpx.Client(base_url=f"{scene.cluster.leader().url}/v1", trust_env=False) as api:
        session = api.post("/sessions", json={"ttl_ms": 5000}).json()["session"]
        candidate = {"session": session, "owner": "crashed"}
        api.post("/elections/abandoned/campaign", json=candidate).raise_for_status()
    yield nothing
    with scene.client.elections.lead("abandoned"):
        pass


@contextmanager
def failing_leader(scene: Scene) -> Iterator[GoOn]:
    """The function of an election's only candidate raises in every term."""
    with ThreadPoolExecutor(1) as pool, Client(*scene.cluster.urls) as candidate:
        pool.submit(candidate.elections.run, "broken", lambda: 1 / 0)
        yield nothing


@contextmanager
def stuck_lock(scene: Scene) -> Iterator[GoOn]:
    """Somebody waits for a lock that is never released."""

    def wait_for_it() -> None:
        with Client(*scene.cluster.urls) as waiter, waiter.locks.lock("stuck"):
            pass

    with ThreadPoolExecutor(1) as pool:
        with scene.client.locks.lock("stuck"):
            waiting = pool.submit(wait_for_it)
            yield nothing
        waiting.result()


@contextmanager
def hanging_subscriber(scene: Scene) -> Iterator[GoOn]:
    """A subscriber does not read what is sent to it."""
    with scene.client.topics.subscribe("flood", credit=1):
        for _ in range(5):
            scene.client.topics.publish("flood", b"x")
        yield nothing


@contextmanager
def filling_group(scene: Scene) -> Iterator[GoOn]:
    """A consumer group holds all that its topic can keep."""
    scene.client.topics.create("filled", max_messages=2)
    scene.client.consumers.set("filling", "filled")
    scene.client.topics.publish_many([("filled", b"x")] * 2)
    yield nothing
    scene.client.consumers.remove("filling")


@contextmanager
def deserted_group(scene: Scene) -> Iterator[GoOn]:
    """A consumer group has messages, and no members."""
    with scene.client.topics.consume("orders", group="deserted"):
        pass
    scene.client.topics.publish("orders", b"x")
    yield nothing
    scene.client.consumers.remove("deserted")


@contextmanager
def rejected_message(scene: Scene) -> Iterator[GoOn]:
    """A member of a group can't handle a message."""
    with scene.client.topics.consume("letters", group="readers") as consumer:
        scene.client.topics.publish("letters", b"x")
        next(iter(consumer)).reject("no such customer")
        yield nothing


@contextmanager
def missed_message(scene: Scene) -> Iterator[GoOn]:
    """Retention removes a message before its group has taken it."""
    scene.client.topics.create("brief", max_messages=1)
    scene.client.consumers.set("late", "brief", hold=False)
    scene.client.topics.publish_many([("brief", b"x")] * 2)
    with scene.client.topics.consume("brief", group="late") as consumer:
        next(iter(consumer)).ack()
    yield nothing


@contextmanager
def crowded_namespace(scene: Scene) -> Iterator[GoOn]:
    """A team has nearly as many keys as it may have."""
    scene.client.namespaces.add("crowded", max_objects=10)
    for number in range(9):
        scene.client.kv.put(f"crowded/{number}", "1")
    yield nothing
    scene.client.namespaces.remove("crowded")


@contextmanager
def failing_job(scene: Scene) -> Iterator[GoOn]:
    """The work of a job raises."""

    def fail() -> None:
        raise ValueError("no such table")

    with suppress(ValueError):
        scene.client.jobs.once("migrate", fail)
    yield nothing


@contextmanager
def lost_programs(scene: Scene) -> Iterator[GoOn]:
    """Many programs end without closing their sessions."""
    connection = http.client.HTTPConnection("127.0.0.1", scene.cluster.leader().port)
    body, headers = json.dumps({"ttl_ms": 1000}), {"content-type": "application/json"}
    for _ in range(20):
        connection.request("POST", "/v1/sessions", body, headers)
        answer = connection.getresponse()
        assert (answer.status, answer.read()[:1]) == (201, b"{")
    connection.close()
    yield nothing


# ---------------------------------------------------------------- limits


@contextmanager
def greedy_client(scene: Scene) -> Iterator[GoOn]:
    """A client wants more watches than there may be."""

    async def want_many() -> None:
        async with AsyncClient(scene.cluster.urls[0]) as client, AsyncExitStack() as stack:
            watches = [client.kv.watch(f"watched/{number}") for number in range(1030)]
            opened = await asyncio.gather(
                *map(stack.enter_async_context, watches), return_exceptions=True
            )
            assert any(isinstance(outcome, CoordinatorError) for outcome in opened)

    asyncio.run(want_many())
    yield nothing


@contextmanager
def crowd(scene: Scene) -> Iterator[GoOn]:
    """Nearly as many connections are open as there may be."""
    with ExitStack() as stack:
        for _ in range(CONNECTIONS_MAX * 85 // 100):
            connection = http.client.HTTPConnection("127.0.0.1", scene.cluster.members[0].port)
            stack.callback(connection.close)
            connection.request("GET", "/livez")
            connection.getresponse().read()
        yield nothing


@contextmanager
def much_data(scene: Scene) -> Iterator[GoOn]:
    """Most of the quota is used."""
    for number in range(QUOTA_BYTES * 85 // 100 // len(BALLAST)):
        scene.client.kv.put(f"ballast/{number}", BALLAST)
    yield nothing
    _forget_ballast(scene.client)


@contextmanager
def too_much_data(scene: Scene) -> Iterator[GoOn]:
    """All of the quota is used, and clients keep writing."""
    numbers = count()

    def try_on() -> None:
        with suppress(NoSpace):
            while True:
                scene.client.kv.put(f"ballast/{next(numbers)}", BALLAST)

    try_on()
    yield try_on
    _forget_ballast(scene.client)
    block_until("the history of what was deleted is gone", partial(_takes_puts, scene.client))


def _forget_ballast(client: Client) -> None:
    deleted = client.kv.delete(prefix="ballast/")
    with suppress(Compacted):  # A full quota is reason enough for the leader.
        client.kv.compact(deleted.revision)


def _takes_puts(client: Client) -> bool:
    try:
        client.kv.put("small", "1")
    except NoSpace:
        return False
    return True


# ---------------------------------------------------------------- one member of its own


@contextmanager
def lone_member(scene: Scene, *options: str) -> Iterator[None]:
    """Run the member that is no part of the cluster."""
    scene.lone.options = list(options)
    try:
        scene.lone.start(START_SECONDS)
        yield
    finally:
        scene.lone.stop()


@contextmanager
def aged_files(scene: Scene, certificate_days: int = 0, list_days: int = 0) -> Iterator[GoOn]:
    """A member has a certificate for a week and a revocation list for a day, of the given ages."""
    authority = Authority(scene.folder / "certificates")
    issued = datetime.now(UTC) - timedelta(days=certificate_days)
    certificate, key = authority.issue("peer", days=7, now=issued)
    url = f"https://127.0.0.1:{free_port()}"
    scene.lone.wipe()
    with lone_member(
        scene,
        f"--listen-peer-urls={url}",
        f"--initial-advertise-peer-urls={url}",
        f"--peer-cert-file={certificate}",
        f"--peer-key-file={key}",
        f"--peer-trusted-ca-file={authority.file}",
        f"--peer-crl-file={authority.revoke(age_days=list_days)}",
    ):
        yield nothing
    scene.lone.wipe()


@contextmanager
def old_backup(scene: Scene) -> Iterator[GoOn]:
    """The newest backup is three days old."""
    folder = scene.folder / "backups"
    options = f"--backup-dir={folder}", "--backup-interval=30d"
    with lone_member(scene, *options):
        cluster = int(scene.lone.status()["cluster"], 16)
        (backup,) = block_until(
            "a backup", lambda: folder.is_dir() and list_backups(folder, cluster)
        )
    three_days_ago = int(time.time() * 1000) - 3 * DAY_MS
    backup.path.rename(folder / backup_name(cluster, three_days_ago, backup.revision))
    with lone_member(scene, *options):
        yield nothing


@contextmanager
def no_place_for_backups(scene: Scene) -> Iterator[GoOn]:
    """A file is in the place of the folder for backups."""
    (scene.folder / "file").touch()
    with lone_member(scene, f"--backup-dir={scene.folder / 'file'}"):
        yield nothing


@contextmanager
def added_standby(scene: Scene) -> Iterator[GoOn]:
    """The PostgreSQL of a replica gets a read replica."""
    with open_folder() as folder, ExitStack() as stack:
        pair = Pair(folder, is_synchronous=False)
        stack.callback(pair.stop)
        pair.primary.make()
        pair.primary.start()
        scene.lone.wipe()
        with lone_member(scene, "--engine=postgres", f"--postgres-url={pair.primary.url}"):
            scene.portal.call(pair.add_standby)
            yield nothing
        scene.lone.wipe()


# ---------------------------------------------------------------- members


@contextmanager
def wrong_memory(scene: Scene) -> Iterator[GoOn]:
    """A bit of a member's memory has changed by itself."""
    scene.client.kv.put("remembered", "1")
    scene.fault(scene.cluster.followers()[0], WRONG_MEMORY, "remembered")
    yield lambda: scene.client.kv.put("remembered", "2")
    block_until("the member to be rebuilt", lambda: all(map(_is_ready, _ports(scene))))


def _ports(scene: Scene) -> list[int]:
    return [member.port for member in scene.cluster.members]


def _is_ready(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("GET", "/readyz")
    status = connection.getresponse().status
    connection.close()
    return status == 200


@contextmanager
def slow_disks(scene: Scene, count: int, seconds: float) -> Iterator[GoOn]:
    """The disks of some followers are slow."""
    slow = scene.cluster.followers()[:count]
    for member in slow:
        scene.fault(member, SLOW_DISK, str(seconds))
    yield lambda: scene.client.kv.put("written", "1")
    for member in slow:
        scene.fault(member, SLOW_DISK, "")


@contextmanager
def hung_disk(scene: Scene) -> Iterator[GoOn]:
    """The network volume of a follower stops answering."""
    member = scene.cluster.followers()[0]
    scene.fault(member, SLOW_DISK, "0.002")
    with Client(member.url) as client:
        for _ in range(30):  # Several slow syncs move the log off the event loop.
            client.kv.put("written", "1")
    with Client(scene.cluster.leader().url) as client:
        scene.fault(member, SLOW_DISK, "inf")
        yield lambda: client.kv.put("written", "1")
    scene.fault(member, SLOW_DISK, "")
    block_until("the member to serve", lambda: _is_ready(member.port))


@contextmanager
def cut_link(scene: Scene) -> Iterator[GoOn]:
    """Two followers can't reach each other, while the leader reaches both."""
    one, other = (member.name for member in scene.cluster.followers())
    scene.portal.call(scene.network.isolate, one, [other])
    yield nothing
    scene.portal.call(scene.network.heal)


@contextmanager
def restless_leaders(scene: Scene) -> Iterator[GoOn]:
    """Another member leads, again and again."""

    def move() -> None:
        with suppress(CoordinatorError):
            scene.client.cluster.move_leader()

    yield move


@contextmanager
def lost_members(scene: Scene, count: int) -> Iterator[GoOn]:
    """Some members end without warning."""
    for member in scene.cluster.followers()[:count]:
        member.kill()
    yield nothing
    scene.cluster.start(START_SECONDS)


@dataclass(frozen=True)
class Drill:
    """What makes an alert fire.

    Attributes:
        cause: Causes the fault.
        also: Alerts that the same cause may bring.
    """

    cause: Callable[[Scene], AbstractContextManager[GoOn]]
    also: frozenset[str] = frozenset()


DRILLS: Final = {
    "CoordinatorLeadersFail": Drill(failing_leader),  # First, because it takes 150 s to end.
    "CoordinatorServiceUnserved": Drill(critical_instance),
    "CoordinatorLastProcessLost": Drill(crashed_leader),
    "CoordinatorLongWait": Drill(stuck_lock),
    "CoordinatorSubscriberBehind": Drill(hanging_subscriber),
    "CoordinatorBacklogFilling": Drill(filling_group),
    "CoordinatorConsumersBehind": Drill(deserted_group),
    "CoordinatorDeadLetters": Drill(rejected_message),
    "CoordinatorMessagesLost": Drill(missed_message),
    "CoordinatorNamespaceNearQuota": Drill(crowded_namespace),
    "CoordinatorRunsFail": Drill(failing_job),
    "CoordinatorSessionsExpire": Drill(lost_programs),
    "CoordinatorClientsRefused": Drill(greedy_client),
    "CoordinatorNearLimit": Drill(crowd),
    "CoordinatorQuotaNearlyUsed": Drill(much_data),
    "CoordinatorNoSpace": Drill(too_much_data, frozenset({"CoordinatorQuotaNearlyUsed"})),
    # This comes first, to show that a new certificate for a week fires nothing.
    "CoordinatorRevocationListOutdated": Drill(lambda scene: aged_files(scene, list_days=2)),
    "CoordinatorCertificateExpires": Drill(lambda scene: aged_files(scene, certificate_days=6)),
    "CoordinatorBackupOld": Drill(old_backup),
    "CoordinatorBackupFails": Drill(no_place_for_backups),
    "CoordinatorAsyncStandby": Drill(added_standby),
    "CoordinatorStatesDiffer": Drill(wrong_memory),
    "CoordinatorSlowDisk": Drill(lambda scene: slow_disks(scene, 1, 0.6)),
    "CoordinatorSlowRequests": Drill(lambda scene: slow_disks(scene, 2, 1.6)),
    "CoordinatorNotServing": Drill(hung_disk, frozenset({"CoordinatorSlowDisk"})),
    "CoordinatorMembersApart": Drill(cut_link),
    "CoordinatorLeaderChanges": Drill(restless_leaders, frozenset({"CoordinatorNoLeader"})),
    "CoordinatorMemberDown": Drill(lambda scene: lost_members(scene, 1)),
    "CoordinatorNoLeader": Drill(
        lambda scene: lost_members(scene, 2), frozenset({"CoordinatorMemberDown"})
    ),
}
"""One for each rule. Those that a member needs time to recover from come last."""
