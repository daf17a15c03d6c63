"""The order system of examples/, run for real against a real coordinator."""

import asyncio
import contextlib
import json
import os
import signal
import time
import urllib.request
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk import Client, ClusterMismatch, Instance, KeyValue, NotFound
from coordinator_sdk.testing import CoordinatorProcess, free_port
from examples.order_system import common
from tests.examples.demo import PATIENCE_SECONDS, Demo
from tests.support.waiting import poll

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]


async def ask_demo(demo: Demo, what: str, ask: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
    """Poll until there is an answer and return it; fail with the demo's output if it ends."""
    deadline = time.monotonic() + PATIENCE_SECONDS

    async def checked() -> Any:
        if not (answer := await ask()):
            assert time.monotonic() < deadline, f"never came: {what}\n{demo.output}"
            assert demo.process.poll() is None, demo.output
        return answer

    return await poll(checked, interval=0.05)


@pytest.fixture(scope="module")
def demo(
    server: CoordinatorProcess, repository: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Demo]:
    """Runs for all tests that kill some of its parts."""
    started = Demo(repository, tmp_path_factory.mktemp("demo"), server.url)
    yield started
    started.kill()


@pytest.fixture(scope="module")
def whole_demo(
    server: CoordinatorProcess, repository: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Demo]:
    """Has all its parts, until the test that ends it: the next one after those that use it."""
    started = Demo(repository, tmp_path_factory.mktemp("whole"), server.url)
    yield started
    started.kill()


async def instances(demo: Demo, client: Client, count: int) -> list[Instance]:
    """Wait until so many instances take orders."""

    async def found() -> list[Instance]:
        known = await client.services.discover(common.SERVICE)
        return known if len(known) == count else []

    ready: list[Instance] = await ask_demo(demo, f"{count} instances", found)
    return ready


async def place(instance: Instance, order_id: str) -> int:
    """Order over HTTP; gives the sequence."""
    request = urllib.request.Request(
        f"http://{instance.address}:{instance.port}/orders",
        data=json.dumps({"id": order_id, "item": "tea"}).encode(),
        headers={"content-type": "application/json"},
    )
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def send() -> int:
        with opener.open(request, timeout=PATIENCE_SECONDS) as answer:
            assert answer.status == 201
            return int(json.load(answer)["sequence"])

    return await asyncio.to_thread(send)


async def receipts(client: Client) -> dict[str, KeyValue]:
    """All receipts, by the id of the order."""
    found = await client.kv.range(prefix=common.SETTLED_PREFIX)
    return {kv.key.decode().removeprefix(common.SETTLED_PREFIX): kv for kv in found.kvs}


async def all_settled(demo: Demo, client: Client, last: int) -> dict[str, KeyValue]:
    """Wait until the group is done with all orders up to one; gives all receipts."""

    async def done() -> bool:
        with contextlib.suppress(NotFound):
            (position,) = await client.consumers.positions(common.WORKERS)
            group = await client.consumers.get(common.WORKERS)
            return position.next_sequence > last and not group.under_way + group.waiting
        return False

    await ask_demo(demo, "everything settled", done)
    return await receipts(client)


async def test_every_order_is_settled_exactly_once(whole_demo: Demo, client: Client) -> None:
    """Orders placed over HTTP, some of them twice, are settled once."""
    demo = whole_demo
    both = await instances(demo, client, 2)
    names = [f"test-{number}" for number in range(30)]
    sequences = [await place(both[number % 2], name) for number, name in enumerate(names)]
    # A customer was not sure, and asked the other one.
    assert [await place(both[1], name) for name in names[:5]] == sequences[:5]
    last = await place(both[0], "test-last")
    found = await all_settled(demo, client, last)
    assert {*names, "test-last"} <= found.keys()
    assert [name for name, kv in found.items() if kv.version != 1] == []
    settled = await client.topics.read(common.SETTLED, limit=1000)
    settled_ids = [json.loads(message.payload)["id"] for message in settled.messages]
    assert len(settled_ids) == len(set(settled_ids))
    assert {*names, "test-last"} <= set(settled_ids)


async def test_the_demo_has_three_tagged_services_and_one_unhealthy_instance(
    whole_demo: Demo, client: Client
) -> None:
    """The first page of the dashboard has something of everything to show."""
    expected = {
        "warehouse": {"passing": 2},
        "store": {"passing": 2},
        "cards": {"passing": 2, "critical": 1},
    }

    async def is_complete() -> bool:
        return {each.service: each.statuses for each in await client.services.list()} == expected

    await ask_demo(whole_demo, "three services", is_complete)
    assert all(each.tags for each in await client.services.list())
    (unhealthy,) = await client.services.discover("cards", statuses=["critical"])
    assert "card gateway" in unhealthy.status_reason
    async with httpx.AsyncClient(trust_env=False, timeout=30) as http:
        for service in expected:
            for instance in await client.services.discover(service):
                answer = await http.get(f"http://{instance.address}:{instance.port}/health")
                assert answer.is_success


def is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


async def statuses_until_gone(client: Client, ready: Callable[[], None]) -> dict[str, list[str]]:
    """Follow both instances until they are gone; call ``ready`` once both take orders."""
    shown: dict[str, list[str]] = {"store-1": [], "store-2": []}
    asked = False
    async for found in client.services.watch(common.SERVICE, statuses=["*"]):
        now = {one.instance: one.status for one in found}
        for name, statuses in shown.items():
            status = now.get(name, "gone")
            if statuses[-1:] != [status]:
                statuses.append(status)
        if not asked and list(now.values()) == ["passing", "passing"]:
            asked = True
            ready()
        if asked and not now:
            break
    return shown


@pytest.mark.medium
async def test_the_demo_exits_cleanly_on_ctrl_c(whole_demo: Demo, client: Client) -> None:
    """On Ctrl-C the instances drain and deregister, and no process is left."""
    demo = whole_demo
    shown = await statuses_until_gone(client, lambda: demo.process.send_signal(signal.SIGINT))
    assert demo.ends() == 0, demo.output
    pids = demo.pids
    assert all(statuses[-2:] == ["draining", "gone"] for statuses in shown.values()), shown
    assert len(pids) == 12
    assert [pid for pid in pids.values() if is_alive(pid)] == []
    assert demo.output.endswith("all parts stopped\n")


@pytest.mark.slow
async def test_orders_of_a_killed_worker_are_settled_once(demo: Demo, client: Client) -> None:
    """The orders that a killed worker held are settled by the others, once."""
    (first, *_) = await instances(demo, client, 2)
    names = [f"kill-{number}" for number in range(60)]
    for number, name in enumerate(names):
        last = await place(first, name)
        if number == 30:
            os.kill(demo.pids["worker-1"], signal.SIGKILL)
    found = await all_settled(demo, client, last)
    assert set(names) <= found.keys()
    assert [name for name, kv in found.items() if kv.version != 1] == []


@pytest.mark.slow
async def test_another_scheduler_takes_over(demo: Demo, client: Client) -> None:
    """When the leader's process is killed, the other one leads with a higher token."""

    async def led() -> Any:
        election = await client.elections.get(common.ELECTION)
        return election.leader if election.candidates else None

    old = await ask_demo(demo, "a leader and a candidate", led)
    assert old.pid in demo.pids.values()
    os.kill(old.pid, signal.SIGKILL)

    async def followed() -> Any:
        leader = (await client.elections.get(common.ELECTION)).leader
        return leader if leader is not None and leader.token > old.token else None

    new = await ask_demo(demo, "another leader", followed)
    assert (new.pid in demo.pids.values(), new.pid != old.pid) == (True, True)
    async with client.topics.subscribe(common.REPORTS) as reports:
        news = json.loads((await anext(reports)).payload)
    assert news["by"] == new.value.decode()


@pytest.mark.slow
async def test_a_killed_instance_disappears(demo: Demo, client: Client) -> None:
    """An instance whose process is killed is no longer found; the other takes orders."""
    both = await instances(demo, client, 2)
    victim, other = both
    session = await client.sessions.get(victim.session)
    assert session.pid == demo.pids[victim.instance]
    os.kill(session.pid, signal.SIGKILL)
    left = await instances(demo, client, 1)
    assert [one.instance for one in left] == [other.instance]
    await place(other, "after-the-crash")

    async def settled() -> Any:
        return await client.kv.get(common.SETTLED_PREFIX + "after-the-crash")

    await ask_demo(demo, "an order of the other instance", settled)


@pytest.mark.slow
def test_the_demo_ends_when_its_time_is_up(
    server: CoordinatorProcess, repository: Path, tmp_path: Path
) -> None:
    """With --seconds the demo ends by itself."""
    demo = Demo(repository, tmp_path, server.url, "--seconds", "1")
    try:
        assert demo.ends() == 0, demo.output
    finally:
        demo.kill()
    assert "all parts stopped" in demo.output


@pytest.mark.slow
def test_without_a_coordinator_the_demo_says_what_to_do(repository: Path, tmp_path: Path) -> None:
    """With nobody listening the demo starts nothing and says how to start a coordinator."""
    address = f"http://127.0.0.1:{free_port()}"
    demo = Demo(repository, tmp_path, address)
    try:
        assert demo.ends() == 1
    finally:
        demo.kill()
    assert address in demo.output
    assert "make run" in demo.output
    assert "COORDINATOR_ENDPOINTS" in demo.output
    assert demo.pids == {}


def test_a_process_reports_a_cluster_mismatch(monkeypatch: pytest.MonkeyPatch) -> None:
    """If another cluster has replaced its own, a process of the demo exits with a one-line
    reason."""

    async def work(_: object) -> None:
        raise ExceptionGroup("two", [ExceptionGroup("one", [ClusterMismatch("another cluster")])])

    monkeypatch.setattr(common, "until_stopped", work)
    with pytest.raises(SystemExit) as ended:
        common.run(work)
    assert str(ended.value.code).endswith(": another cluster")
