"""An in-process member for tests, which control its clock, disk and network.

Tests use `coordinator_sdk.testing.EmbeddedCoordinator`, which runs this member in a thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import logging
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from coordinator.all_domains import apis
from coordinator.api.reading import NowView
from coordinator.app import build_app
from coordinator.cli.serve import build_parser, settings_of
from coordinator.compat.etcd_apis import add_etcd_apis
from coordinator.config import ConfigError, parse_url
from coordinator.engines.raft.boot import Booted
from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.engines.raft.engine import RaftEngine
from coordinator.net.peers.dialling import Dialler
from coordinator.net.peers.errors import PeerUnreachable
from coordinator.net.peers.network import StreamNetwork
from coordinator.net.tls.setup import peer_credentials
from coordinator.node.environment import DiskDirectory, SystemEnvironment
from coordinator.node.node import Node
from coordinator.recipes.schedules import model as schedules
from coordinator.server.server import Server, listen
from coordinator.state.machine.entry import granted_at
from coordinator.storage.files import DiskFiles
from coordinator.storage.identity import DataDirectory
from coordinator.storage.wal import open_log
from coordinator.wire import systemkey
from coordinator.wire.command import LeaseExpire

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from coordinator.config import Config
    from coordinator.metrics import Histogram
    from coordinator.net.peers.connection import PeerConnection
    from coordinator.net.peers.interfaces import PeerHello, PeerNetwork
    from coordinator.storage.recovery import LogContents
    from coordinator.storage.wal import LogWriter, Notify

SEGMENT_BYTES: Final = 4 << 20
"""Size of a log segment. Small, because a test writes little and its disk may be in memory."""
PAUSE_SECONDS: Final = 0.001
NOISY_LOGGERS: Final = ("aiosqlite", "alembic")
"""Loggers that would flood a test's output; set to WARNING unless the test has set their level."""


class _Killed(Exception):
    """A test has killed the member."""


class _UnsyncedFiles(DiskFiles):
    """Files that are never synced: they survive a crash of the member, but not of the machine."""

    def sync_data(self, fd: int) -> None:
        """Do nothing."""

    def sync(self, fd: int) -> None:
        """Do nothing."""

    def sync_directory(self, path: str) -> None:
        """Do nothing."""


class _UnsyncedDirectory(DiskDirectory):
    """A data directory with unsynced files and small log segments."""

    def __init__(self, directory: DataDirectory, sync_times: Histogram) -> None:
        super().__init__(directory, sync_times)
        self._log_path = directory.log_path

    async def open_log(self, notify: Notify) -> tuple[LogWriter, LogContents]:
        """Open the log, creating it if necessary."""
        opening = partial(
            open_log,
            self._log_path,
            notify=notify,
            on_sync=self._on_sync,
            segment_bytes=SEGMENT_BYTES,
            files=_UnsyncedFiles(),
        )
        return await asyncio.to_thread(opening)

    def find_lost_file(self, log: object, store: object) -> None:
        """Report no loss: a test may change its working directory, or clean up before it stops."""


class _CuttableDialler(Dialler):
    """Dials peers, except those that a test has made unreachable."""

    unreachable: frozenset[str] = frozenset()

    async def dial(
        self, url: str, hello: PeerHello, on_frame: Callable[[int, bytes], None] | None = None
    ) -> tuple[PeerConnection, PeerHello]:
        """Connect to a URL and say hello; see `Dialler.dial`."""
        if url in self.unreachable:
            raise PeerUnreachable(f"{url}: the connection timed out")
        return await super().dial(url, hello, on_frame)


class _CuttableNetwork(StreamNetwork):
    """The network between members, in which a test can cut links."""

    redial_s = 0.0
    """An embedded cluster lists all its members, so no other member can call."""

    def __init__(self, config: Config) -> None:
        credentials = peer_credentials(config)
        super().__init__(
            [parse_url(url) for url in config.listen_peer_urls], credentials=credentials
        )
        self._dialler = self._cuttable = _CuttableDialler(
            self._limits, self._connections, credentials
        )

    def cut_off(self, urls: frozenset[str]) -> None:
        """Cut the links to the members at these peer URLs; an empty set restores all links."""
        self._cuttable.unreachable = urls
        for member, peer_urls in self._peers.items():
            if urls.intersection(peer_urls):
                self._end_streams(member)
                if member in self._links:
                    self._links[member].abort()


class _TestEnvironment(SystemEnvironment):
    """The real environment, with clocks that can be advanced and a network that can be cut."""

    network: _CuttableNetwork

    def __init__(self) -> None:
        super().__init__()
        self.ahead_ms = 0
        monotonic_ns, boottime_ns = self.monotonic_ns, self.boottime_ns
        self.monotonic_ns = lambda: monotonic_ns() + self.ahead_ms * 1_000_000
        self.boottime_ns = lambda: boottime_ns() + self.ahead_ms * 1_000_000

    def wall_ms(self) -> int:
        """Return Unix time in milliseconds, plus the time that tests have skipped."""
        return super().wall_ms() + self.ahead_ms

    async def open_directory(self, path: str) -> DiskDirectory:
        """Lock a data directory, creating it if need be."""
        directory = await asyncio.to_thread(DataDirectory.open, path, _UnsyncedFiles())
        return _UnsyncedDirectory(directory, self.sync_times)

    def open_network(self, config: Config) -> PeerNetwork:
        """Create the network between members, without starting it."""
        network = _CuttableNetwork(config)
        if not hasattr(self, "network"):  # A later one only serves the first start.
            self.network = network
        return network


class _TestedNode(Node):
    """A node on which a test can expire leases, advance time and fill the disk."""

    def __init__(self, config: Config) -> None:
        self._test_environment = _TestEnvironment()
        domains = [domain.domain for domain in apis()]
        super().__init__(config, domains, RaftEngine(), self._test_environment)

    def propose(self, body: Any, **context: Any) -> None:
        """Propose a command without its send time, which is wrong once time has been skipped."""
        super().propose(body, **{**context, "sent_ms": 0})

    def _stall_clock_ms(self) -> int:
        """Leave out skipped time, which would make every pending write look slow."""
        return self.replica.now_ms - self._test_environment.ahead_ms

    def next_due_ms(self, renewed: Collection[int]) -> int | None:
        """Return the milliseconds until the next expiry, timer or planned run, or None.

        Args:
            renewed: Leases to ignore, because their clients renew them.
        """
        replica = self.replica
        if not replica.is_leader:
            return None
        due_ms = replica.clock.times_left_ms(renewed)
        later_runs = schedules.due_until(replica.wall_ms)[1], schedules.all_due()[1]
        due_ms += [
            int(systemkey.unpack(run.key)[3]) - replica.wall_ms
            for run in NowView(self.keyspace).scan(*later_runs, limit=1)
        ]
        return min(due_ms, default=None)

    async def pass_time(self, duration_ms: int, renewed: Collection[int]) -> None:
        """Advance the clocks as if this process had kept running, and run what becomes due.

        Args:
            duration_ms: How far to advance them.
            renewed: Leases that their clients have renewed by then.
        """
        self._test_environment.ahead_ms += duration_ms
        clock = self.replica.clock
        clock.skip(duration_ms)
        if isinstance(self.cluster, RaftClusterView):
            self.cluster.skip(duration_ms)
        now_ms = self._test_environment.monotonic_ns() // 1_000_000
        for lease in renewed:
            clock.renew(lease, now_ms)
        self._loop.run_due()
        await self._settled()

    def campaign(self) -> None:
        """Start a campaign now, if there is another voter."""
        booted = self._booted
        if isinstance(booted, Booted) and hasattr(self, "_loop") and self.cluster.has_successor:
            booted.sequencer.core.campaign()
            self._loop.schedule()

    async def expire(self, leases: Sequence[int]) -> list[int]:
        """Expire the given leases, or all if none is given, and return their ids."""
        table = self.keyspace.leases
        term = self.term
        ended = [*(leases or table.by_id)]
        for lease in ended:
            if (record := table.get(lease)) is not None:
                command = LeaseExpire(lease, self.term, granted_at(record))
                self.replica.propose_internal(command, "expired")
        self._loop.schedule()
        await self._settled()
        # On a shared log, a proposal may still be on its way to the database.
        while (  # noqa: ASYNC110 - no event covers all these conditions
            self.machine.has_shared_log
            and self.is_ready()
            and self.term == term
            and any(table.get(lease) is not None for lease in ended)
        ):
            await asyncio.sleep(PAUSE_SECONDS)
        return ended

    async def _settled(self) -> None:
        """Wait until everything that was proposed here is applied, or another member leads."""
        replica = self.replica
        await asyncio.sleep(0)
        while self.is_ready() and (  # noqa: ASYNC110 - no event covers all these conditions
            replica.has_work
            or replica.has_committed
            or self._loop.oldest_write is not None
            or (replica.is_leader and self.machine.index < replica.status.last_index)
        ):
            await asyncio.sleep(PAUSE_SECONDS)

    def fill_disk(self, *, is_full: bool) -> None:
        """Simulate a full disk, or end the simulation."""
        self._persistence.set_has_space(not is_full)

    def cut_off(self, peer_urls: frozenset[str]) -> None:
        """Cut the links to the members at these peer URLs; an empty set restores all links."""
        self._test_environment.network.cut_off(peer_urls)

    def die(self) -> None:
        """Stop as in a crash: leadership is not transferred, and pending writes are dropped."""
        self._fail(_Killed("the member was killed"))


class EmbeddedMember:
    """A member that serves clients from the event loop in which it was started.

    Args:
        options: The options of ``coordinator serve``. Environment variables are ignored.

    Attributes:
        node: The member.

    Raises:
        ConfigError: The options are invalid.
    """

    node: _TestedNode

    def __init__(self, options: Sequence[str]) -> None:
        self._config = _config(options)
        for name in NOISY_LOGGERS:
            logger = logging.getLogger(name)
            logger.setLevel(logger.level or logging.WARNING)

    async def start(self, *, stands: bool = False) -> int:
        """Start the member, and return the port on which it now serves.

        Args:
            stands: Whether to campaign as soon as possible, without waiting for an election
                timeout.

        Raises:
            CannotListen: Its address is taken.
        """
        sockets = listen(self._config)
        port: int = sockets[0][0].getsockname()[1]
        url = f"http://127.0.0.1:{port}"
        self.node = _TestedNode(replace(self._config, advertise_client_urls=(url,)))
        campaigning = asyncio.ensure_future(self._campaign()) if stands else None
        try:
            await self.node.start()
            app = build_app(self.node, apis())
            add_etcd_apis(app)
            self._serving = app.state.serving
            self._server = Server(app, self._serving, sockets)
            await self._server.startup()
        except BaseException:
            for listener, _ in sockets:
                listener.close()
            await self.node.stop()
            raise
        finally:
            if campaigning is not None:
                campaigning.cancel()
        self._run = asyncio.ensure_future(self._server.until_stopped())
        return port

    async def _campaign(self) -> None:
        while not self.node.is_ready():
            self.node.campaign()
            await asyncio.sleep(10 * PAUSE_SECONDS)

    async def stop(self) -> None:
        """Stop the member gracefully, and close all its connections."""
        self._server.stop()
        await self._run
        await self.node.stop()

    async def kill(self) -> None:
        """Stop the member as in a crash, without notifying clients or peers."""
        self.node.die()
        for server in self._server.servers:
            server.close()
        for connection in [*self._serving.websockets, *self._server.server_state.connections]:
            connection.transport.abort()
        await self.stop()


def _config(options: Sequence[str]) -> Config:
    stderr = io.StringIO()
    try:
        with contextlib.redirect_stderr(stderr):
            arguments = build_parser().parse_args(["serve", *options])
    except SystemExit:
        raise ConfigError([stderr.getvalue().strip().rpartition("error: ")[2]]) from None
    return settings_of(arguments, {})
