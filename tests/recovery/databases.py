"""Supervised replicas on a real PostgreSQL primary and standby, and their recoveries."""

import asyncio
import shutil
import signal
from contextlib import AsyncExitStack, asynccontextmanager
from time import monotonic

from coordinator_sdk import Client
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.engines.postgres.servers import Pair, administer, open_folder
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import poll


class Deployment:
    """The databases and the replicas. Each recovery returns once the cluster accepts writes."""

    def __init__(self, pair, replicas, proxies):
        self.pair = pair
        self.proxies = proxies
        """One in front of each replica, which advertises no other URL."""
        self.replicas = replicas
        self.endpoints = [replica.url for replica in replicas]
        self._lost_from = 0.0
        self._lost_periods = []

    def may_lose(self, write):
        """Return whether a write was made in a period that a recovery has discarded."""
        return any(
            write.acknowledged_at >= start and write.sent_at <= end
            for start, end in self._lost_periods
        )

    async def stop_replication(self):
        """Make the standby keep everything so far, and miss everything from now on."""
        self._lost_from = monotonic()
        written = await administer(self.pair.primary, "SELECT pg_current_wal_flush_lsn()::text")
        query = f"SELECT pg_last_wal_replay_lsn() >= '{written}'"
        await poll(lambda: administer(self.pair.standby, query))
        await asyncio.to_thread(self.pair.standby.stop)

    async def crash(self):
        """Cut the primary's power."""
        await asyncio.to_thread(self.pair.primary.stop, signal.SIGQUIT)

    async def lose_commits(self):
        """Fail over to the standby after `stop_replication`."""
        await self.crash()
        self._lost_periods.append((self._lost_from, monotonic()))
        await self.pair.promote_stopped_standby()
        await self.serving()

    async def switch_over(self):
        """Shut the primary down, which first sends all of its WAL, and promote the standby."""
        query = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        await poll(lambda: administer(self.pair.primary, query))
        await asyncio.to_thread(self.pair.primary.stop)
        await self.pair.promote()
        await self.serving()

    async def fail_over(self):
        """Fail over to the running standby, and give it a new standby."""
        await self.crash()
        await self.pair.fail_over()
        await self.serving()

    async def restart_without_timelines(self):
        """Restart the primary as that of a provider whose restarts look like failovers."""
        primary = self.pair.primary
        await asyncio.to_thread(primary.stop)
        await asyncio.to_thread(primary.start, "fsync=off")
        await self.serving()

    async def create_restore_point(self):
        """Keep the standby's files as a base backup, and mark a later point in the WAL."""
        await self.stop_replication()
        self._lost_from = monotonic()
        await administer(self.pair.primary, "SELECT pg_create_restore_point('wanted')::text")

    async def restore(self):
        """Recover the base backup up to the restore point, from the primary's WAL files."""
        pair = self.pair
        await self.crash()
        self._lost_periods.append((self._lost_from, monotonic()))
        shutil.move(pair.standby.data / "standby.signal", pair.standby.data / "recovery.signal")
        await asyncio.to_thread(
            pair.standby.start,
            f"restore_command=cp {pair.primary.data}/pg_wal/%f %p",
            "recovery_target_name=wanted",
            "recovery_target_action=promote",
        )
        pair.primary, pair.standby = pair.standby, pair.primary
        await self.serving()

    async def cut_off(self):
        """Disconnect the clients that use the proxies, until `reconnect`."""
        for proxy in self.proxies:
            await proxy.close()

    async def reconnect(self):
        for proxy in self.proxies:
            await proxy.start()

    async def serving(self):
        """Wait until every replica accepts a write."""
        for url in self.endpoints:
            await poll(lambda url=url: _accepts_write(url))

    async def supervise(self):
        """Restart each replica that exits, as systemd does."""
        while True:
            for replica in self.replicas:
                if not replica.is_running:
                    replica.spawn()
            await asyncio.sleep(0.1)


async def _accepts_write(url):
    try:
        async with Client(url, connect_timeout=1) as client:
            return await client.kv.put("probe", b"")
    except CoordinatorError:
        return None


@asynccontextmanager
async def deployed(path, *, replicas=1, is_synchronous=False, waits=False):
    """Run a `Deployment`, whose replicas skip the wait after a failover unless ``waits``."""
    async with AsyncExitStack() as stack:
        pair = Pair(stack.enter_context(open_folder()), is_synchronous=is_synchronous)
        stack.callback(pair.stop)
        await pair.start()
        options = ["--engine=postgres", f"--postgres-url={pair.url}", "--postgres-allow-fsync-off"]
        options += [] if is_synchronous else ["--postgres-allow-async-standbys"]
        options += [] if waits else ["--skip-recovery-wait"]
        processes, proxies = [], []
        for number in range(replicas):
            process = CoordinatorProcess(path / f"replica-{number}", options=options)
            proxy = await stack.enter_async_context(Proxy(process.url, free_port()))
            process.options += [f"--name=replica-{number}", f"--advertise-client-urls={proxy.url}"]
            stack.callback(process.kill)
            await asyncio.to_thread(process.start)
            processes.append(process)
            proxies.append(proxy)
        deployment = Deployment(pair, processes, proxies)
        stack.callback(asyncio.create_task(deployment.supervise()).cancel)
        yield deployment
