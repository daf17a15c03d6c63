"""The same faults against the Python and the TypeScript SDK, with the same expectations."""

from __future__ import annotations

import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.support import production
from tests.support.processes import leader_of, running, start
from tests.support.sdk_workers import LANGUAGES, worker
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import poll

pytestmark = [
    pytest.mark.production,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.parametrize("language", LANGUAGES),
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(120),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ClusterProcess]:
    """Three members."""
    async with running(tmp_path_factory.mktemp("cluster")) as made:
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def client(cluster: ClusterProcess) -> AsyncIterator[Client]:
    """A client that no fault is aimed at."""
    async with Client(*cluster.urls, connect_timeout=60) as made:
        yield made


async def test_leader_killed(
    cluster: ClusterProcess, client: Client, language: str, tmp_path: Path
) -> None:
    """The lock survives, a write in flight is applied once, and a watch has no gap."""
    name, leader = f"killed/{language}/", await leader_of(cluster)
    urls = sorted(cluster.urls, key=lambda url: url != leader.url)
    async with worker(language, tmp_path, urls) as subject:
        _, token = await subject.ask("hold", name, 20_000)
        _, revision = await subject.ask("write", name, "before")
        assert await subject.ask("watch", name, revision) == ["event", "before"]
        leader.pause()
        subject.send("write", name, "during")
        leader.kill()
        try:
            assert (await subject.next("write"))[0] == "done"
            await client.kv.put(name, "after")
            assert [(await subject.next("watch"))[1] for _ in range(2)] == ["during", "after"]
            assert (await client.locks.get(name)).holders[0].token == token
        finally:
            await start(leader)


async def test_connection_cut_in_mid_write(
    cluster: ClusterProcess, client: Client, language: str, tmp_path: Path
) -> None:
    """A write whose answer is lost succeeds with the revision of its only application."""
    key = f"cut/{language}"
    async with (
        Proxy(cluster.urls[0]) as proxy,
        worker(language, tmp_path, [production.url(proxy.port)]) as subject,
    ):
        proxy.loses_answers = True
        subject.send("put", key, "once")
        applied = await poll(lambda: client.kv.get(key), interval=0.01)
        assert proxy.has_connections
        proxy.cut()
        proxy.loses_answers = False
        assert await subject.next("put") == ["done", applied.mod_revision]
        assert await client.kv.get(key) == applied


async def test_client_paused_past_its_ttl(
    cluster: ClusterProcess, client: Client, language: str, tmp_path: Path
) -> None:
    """The holder learns of its loss, and its next guarded write is refused."""
    name = f"paused/{language}"
    async with worker(language, tmp_path, cluster.urls) as subject:
        _, token = await subject.ask("hold", name, 2000)
        subject.process.send_signal(signal.SIGSTOP)
        async with client.locks.lock(name) as successor:
            assert successor.token > token
            subject.send("write", name, "stale")
            subject.process.send_signal(signal.SIGCONT)
            assert (await subject.next("write"))[1] in ("guard_failed", "lock_lost")
            assert await subject.next("hold") == ["failed", "lock_lost"]
        assert await client.kv.get(name) is None


async def test_history_compacted_under_a_watch(
    cluster: ClusterProcess, client: Client, language: str, tmp_path: Path
) -> None:
    """A watch that is up to date continues; one that has missed events fails, and skips none."""
    key = f"compacted/{language}"
    async with (
        Proxy(cluster.urls[0]) as proxy,
        worker(language, tmp_path, [production.url(proxy.port)]) as subject,
    ):
        revision = (await client.kv.put(key, "first")).revision
        assert await subject.ask("watch", key, revision) == ["event", "first"]
        await client.kv.compact(revision)
        await client.kv.put(key, "second")
        assert await subject.next("watch") == ["event", "second"]

        subject.process.send_signal(signal.SIGSTOP)
        assert proxy.has_connections
        proxy.cut()
        await client.kv.put(key, "missed")
        await client.kv.put(key, "missed too")
        await client.kv.compact((await client.kv.put(key, "last")).revision)
        for url in cluster.urls:  # A member that lags could still serve the missed events.
            async with Client(url) as reader:
                await reader.kv.get(key)
        subject.process.send_signal(signal.SIGCONT)
        assert await subject.next("watch") == ["failed", "compacted"]
