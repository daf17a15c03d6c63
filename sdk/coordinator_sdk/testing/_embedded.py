"""Coordinators that run inside the test process: a single one, or a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import shutil
import sys
import tempfile
import threading
import time
from concurrent.futures import Future
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar

from .._base.arguments import Duration, lease_id, to_milliseconds
from .._blocking.wrappers import unwrap
from .._version import __version__
from ..errors import ConnectFailed, InvalidRequest
from . import _own_clients as own_clients
from ._fault_blocks import fault_block
from ._ports import free_port

if TYPE_CHECKING:
    import os
    from collections.abc import Callable, Coroutine, Iterator, Sequence

    from .. import sync
    from .._base.arguments import Identified
    from ..client import Client

T = TypeVar("T")

LEADER_SECONDS = 30.0
STEPS_MAX = 1000
"""The clock jumps from one deadline to the next, but in at most this many steps."""
MEMORY = Path("/dev/shm")
MEMORY_BYTES_MIN = 256 << 20
"""Free space that `MEMORY` needs for test data to be kept there."""


class VirtualClock:
    """The clock of embedded coordinators: it runs normally, and a test can advance it."""

    def __init__(self, members: Sequence[EmbeddedCoordinator]) -> None:
        self._members = members

    def advance(self, seconds: Duration) -> None:
        """Advance the clock at once, running everything that becomes due on the way.

        Leases that nobody renews expire, schedules run, and rate limits refill. Clients in this
        process keep renewing their leases; partitioned clients and those in other processes do not.

        Args:
            seconds: How far to advance; days are fine.

        Raises:
            InvalidRequest: ``seconds`` is not a valid duration.
        """
        wanted_ms = to_milliseconds(seconds, "seconds")
        members = _active(self._members)
        began, skipped_ms = time.monotonic(), 0
        self._jump(members, 0)  # so that timers that were just created are scheduled
        while (left_ms := wanted_ms - skipped_ms - int(1000 * (time.monotonic() - began))) > 0:
            renewed = own_clients.renewed_leases([member.url for member in members])
            due_ms = [member._call(member._member.node.next_due_ms, renewed) for member in members]
            next_ms = min((each for each in due_ms if each is not None), default=left_ms)
            step_ms = min(left_ms, max(next_ms, 1, wanted_ms // STEPS_MAX))
            self._jump(members, step_ms)
            skipped_ms += step_ms

    def _jump(self, members: Sequence[EmbeddedCoordinator], duration_ms: int) -> None:
        """Move the clocks forward, and run what is due then."""
        urls = [member.url for member in members]
        renewed = own_clients.renewed_leases(urls)
        for member in members:
            member._await(member._member.node.pass_time, duration_ms, renewed)
        own_clients.pass_time(urls, duration_ms / 1000)


class EmbeddedSession:
    """Any session or lease of an embedded coordinator.

    Attributes:
        id: Its id.
    """

    def __init__(self, members: Sequence[EmbeddedCoordinator], id: int) -> None:
        self.id = id
        self._members = members

    def expire(self) -> None:
        """Expire it, as if its client had been silent for the whole TTL.

        Everything attached to it is lost, or goes to the next waiter. Clients in this process have
        been notified when this returns.
        """
        _expire(self._members, [self.id])


def _expire(members: Sequence[EmbeddedCoordinator], leases: list[int]) -> None:
    """Expire leases, or all of them if the list is empty, and notify their clients."""
    urls = [member.url for member in members]
    leader = _leader_of(members)
    own_clients.end_leases(urls, leader._await(leader._member.node.expire, leases))


def check_platform() -> None:
    """Raise `ConnectFailed` where the server cannot run."""
    if sys.platform == "win32":
        raise ConnectFailed(
            "the test server does not run on Windows: run the tests in WSL or a container, or "
            "connect them to a server that runs there"
        )


def option_list(options: Sequence[str]) -> list[str]:
    """Copy a server's options; a string is rejected, as it would be split into characters."""
    if options and isinstance(options, str):
        raise InvalidRequest(
            f"options: expected a list, got a string: write {options.split()}", field="options"
        )
    return list(options)


def _active(members: Sequence[EmbeddedCoordinator]) -> list[EmbeddedCoordinator]:
    """Return the members that are running and not paused."""
    active = [member for member in members if member.is_running and not member.is_paused]
    assert active, "every coordinator is stopped or paused: call start() or resume() first"
    return active


def _leader_of(members: Sequence[EmbeddedCoordinator]) -> EmbeddedCoordinator:
    """Wait for a leader that a majority of the members follow, and return it."""
    _active(members)
    deadline = time.monotonic() + LEADER_SECONDS
    while time.monotonic() < deadline:
        views = {member: member._leader_view() for member in members if member.is_running}
        for member, (term, leader, own) in views.items():
            votes = sum(view[:2] == (term, own) for view in views.values())
            if leader == own and 2 * votes > len(members):
                return member
        time.sleep(0.005)
    raise ConnectFailed(f"the cluster has no leader after {LEADER_SECONDS:g} s")


def session_id(holder: Any) -> int:
    """Return the id of a session or lease, given itself or something attached to it.

    Raises:
        InvalidRequest: ``holder`` has no session.
    """
    inner = unwrap(holder)
    session = getattr(inner, "session", None) or getattr(inner, "_session", None) or inner
    if not isinstance(session, int) and not isinstance(getattr(session, "id", None), int):
        raise InvalidRequest(
            f"session: expected a session, a lease or a grant such as a lock, got {holder!r}",
            field="session",
        )
    return lease_id(session)


class EmbeddedCoordinator:
    """A coordinator in a thread of this process: quick to start, with a clock that tests advance.

    Attributes:
        url: Its endpoint.
        port: Its port.
        data_dir: Its data directory.
        options: Extra options of ``coordinator serve``, for the next start.
        clock: Its clock.
        is_paused: Whether it is frozen by `pause`.
    """

    def __init__(
        self,
        data_dir: str | os.PathLike[str],
        *,
        port: int | None = None,
        options: Sequence[str] = (),
    ) -> None:
        """Prepare a coordinator; `start` starts it.

        Args:
            data_dir: Its data directory; reused by the next `start`.
            port: Its port; a free one by default.
            options: Extra options of ``coordinator serve``. Environment variables are ignored.
        """
        self.data_dir: Path = Path(data_dir)
        self.port: int = port or free_port()
        self.url: str = f"http://127.0.0.1:{self.port}"
        self.options: list[str] = option_list(options)
        self.clock: VirtualClock = VirtualClock([self])
        self.is_paused: bool = False
        self._peer_url = "http://127.0.0.1:0"
        self._campaigns_first = False
        self._thread: threading.Thread | None = None
        self._started: Future[None] = Future()
        self._resumed = threading.Event()

    @property
    def is_running(self) -> bool:
        """Whether it is running."""
        return self._thread is not None

    def start(self) -> Self:
        """Start it, and wait until it serves.

        Raises:
            ConnectFailed: It can't start; or the server is not installed here.
            InvalidRequest: An option is invalid.
        """
        self._spawn()
        self._wait_until_ready()
        return self

    def _spawn(self) -> None:
        assert not self.is_running, "the coordinator is already running"
        member = self._new_member()
        self._started = Future()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._serve(member)), name="coordinator", daemon=True
        )
        self._thread.start()

    def _wait_until_ready(self) -> None:
        try:
            self._started.result()
        except Exception as error:
            thread, self._thread = self._thread, None
            if thread is not None:
                thread.join()
            raise ConnectFailed(f"the coordinator did not start: {error}") from error

    def _new_member(self) -> Any:
        check_platform()
        try:
            release: str = importlib.import_module("coordinator").__version__
            if release.split(".")[:2] != __version__.split(".")[:2]:
                raise ConnectFailed(
                    f"the installed server, {release}, does not match the SDK, {__version__}: "
                    "install both from the same source"
                )
            server = importlib.import_module("coordinator.testing")
        except ModuleNotFoundError as error:
            if error.name not in ("coordinator", "coordinator.testing"):
                raise
            raise ConnectFailed(
                "the server is not installed in this Python environment: install it, or use "
                "running() to start the `coordinator` program"
            ) from None
        self.data_dir.parent.mkdir(parents=True, exist_ok=True)
        own = ["--data-dir", str(self.data_dir), "--listen-client-urls", self.url]
        try:
            return server.EmbeddedMember(
                [*own, "--listen-peer-urls", self._peer_url, *self.options]
            )
        except server.ConfigError as error:
            raise InvalidRequest(f"options: {error}", field="options") from None

    async def _serve(self, member: Any) -> None:
        """Run the member until it is told to stop."""
        self._member, self._loop = member, asyncio.get_running_loop()
        self._shutdown: asyncio.Future[Callable[[], Coroutine[Any, Any, None]]]
        self._shutdown = self._loop.create_future()
        try:
            await member.start(stands=self._campaigns_first)
        except BaseException as error:
            self._started.set_exception(error)
            return
        self._started.set_result(None)
        await (await self._shutdown)()

    def stop(self) -> None:
        """Shut it down; its data stays for the next `start`."""
        self._shut_down("stop")

    def kill(self) -> None:
        """Stop it abruptly, as in a crash; its data stays."""
        self._shut_down("kill")

    def _shut_down(self, how: str) -> None:
        if self._thread is not None:
            self.resume()
            self._loop.call_soon_threadsafe(self._shutdown.set_result, getattr(self._member, how))
            thread, self._thread = self._thread, None
            thread.join()

    def pause(self) -> None:
        """Freeze it, as if its machine hung."""
        if self.is_paused:
            return
        paused = threading.Event()
        resumed = self._resumed = threading.Event()

        def hang() -> None:
            paused.set()
            resumed.wait()

        assert self.is_running, "the coordinator is not running: call start() first"
        self._loop.call_soon_threadsafe(hang)
        paused.wait()
        self.is_paused = True

    def resume(self) -> None:
        """Let it run again after `pause`."""
        self.is_paused = False
        self._resumed.set()

    def session(self, holder: Identified | int | object) -> EmbeddedSession:
        """Find a session by its id, or by a lock, leadership, registration or lease of a client.

        Raises:
            InvalidRequest: ``holder`` has no session.
        """
        return EmbeddedSession([self], session_id(holder))

    def expire_sessions(self) -> None:
        """Expire all sessions and leases, as if every client had been silent for too long."""
        _expire([self], [])

    @fault_block
    def partition(self, client: Client | sync.Client) -> Iterator[None]:
        """Silently cut a client in this process off, for the duration of a ``with``."""
        with own_clients.cut_off(client):
            yield

    @fault_block
    def full_disk(self) -> Iterator[None]:
        """Simulate a full disk for the duration of a ``with``: writes raise `NoSpace`."""
        self._call(lambda: self._member.node.fill_disk(is_full=True))
        try:
            yield
        finally:
            if self.is_running:
                self._call(lambda: self._member.node.fill_disk(is_full=False))

    def _leader_view(self) -> tuple[int, int, int]:
        """Return its term, the leader that it knows, and its own id."""
        if not self._started.done() or self.is_paused:
            return (0, 0, -1)  # The member follows nobody, and can't be taken for the leader.
        node = self._member.node
        return node.term, node.replica.status.lead, node.member_id

    def _call(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function in the coordinator's thread, and return its result."""

        async def call() -> T:
            return work(*arguments)

        return self._await(call)

    def _await(self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: object) -> T:
        """Run a coroutine in the coordinator's thread, and return its result."""
        assert self.is_running, "the coordinator is not running: call start() first"
        assert not self.is_paused, "the coordinator is paused: call resume() first"
        return asyncio.run_coroutine_threadsafe(work(*arguments), self._loop).result()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


class EmbeddedCluster:
    """A cluster whose members are threads of this process, with a clock that tests advance.

    Attributes:
        members: Its members.
        clock: The clock of all members.
    """

    def __init__(
        self, directory: str | os.PathLike[str], size: int = 3, *, options: Sequence[str] = ()
    ) -> None:
        """Prepare a cluster; `start` starts it.

        Args:
            directory: Where the members keep their data.
            size: The number of members.
            options: Extra options of ``coordinator serve``, the same for all.
        """
        names = [f"m{number}" for number in range(1, size + 1)]
        # The member with the lowest URL creates the cluster, and is its first leader.
        peer_urls = sorted(f"http://127.0.0.1:{free_port()}" for _ in names)
        initial = ",".join(f"{name}={url}" for name, url in zip(names, peer_urls, strict=True))
        self.members: list[EmbeddedCoordinator] = [
            EmbeddedCoordinator(
                Path(directory) / name,
                options=["--name", name, "--initial-cluster", initial, *option_list(options)],
            )
            for name in names
        ]
        for member, peer_url in zip(self.members, peer_urls, strict=True):
            member._peer_url = peer_url
            member.options += ["--initial-advertise-peer-urls", peer_url]
        self.members[0]._campaigns_first = True
        self.clock: VirtualClock = VirtualClock(self.members)

    @property
    def urls(self) -> list[str]:
        """The endpoints of all members."""
        return [member.url for member in self.members]

    @property
    def url(self) -> str:
        """The endpoints of all members, joined by commas, as `Client` takes them."""
        return ",".join(self.urls)

    def start(self) -> Self:
        """Start all members that are not running, and wait until all serve.

        Raises:
            ConnectFailed: One can't start; or the server is not installed here.
            InvalidRequest: An option is invalid.
        """
        starting = [member for member in self.members if not member.is_running]
        try:
            for member in starting:
                member._spawn()
            for member in starting:
                member._wait_until_ready()
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop all members; their data stays."""
        for member in self.members:
            member.kill()

    def leader(self) -> EmbeddedCoordinator:
        """Wait until a majority of the members agree on a leader, and return it.

        Raises:
            ConnectFailed: There is no leader after 30 seconds.
        """
        return _leader_of(self.members)

    def followers(self) -> list[EmbeddedCoordinator]:
        """Return all members except the leader."""
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    def session(self, holder: Identified | int | object) -> EmbeddedSession:
        """Find a session by its id or its holder; see `EmbeddedCoordinator.session`."""
        return EmbeddedSession(self.members, session_id(holder))

    def expire_sessions(self) -> None:
        """Expire all sessions and leases, as if every client had been silent for too long."""
        _expire(self.members, [])

    @fault_block
    def partition(self, *parties: EmbeddedCoordinator | Client | sync.Client) -> Iterator[None]:
        """Cut members off from the others, and clients from all, for the duration of a ``with``.

        Members that are cut off together still reach each other.
        """
        isolated = [party for party in parties if isinstance(party, EmbeddedCoordinator)]
        others = [member for member in self.members if member not in isolated]
        with contextlib.ExitStack() as stack:
            for party in parties:
                if not isinstance(party, EmbeddedCoordinator):
                    stack.enter_context(own_clients.cut_off(party))
            _isolate(isolated, others)
            _isolate(others, isolated)
            try:
                yield
            finally:
                _isolate(self.members, [])

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


def _isolate(members: Sequence[EmbeddedCoordinator], others: Sequence[EmbeddedCoordinator]) -> None:
    """Make ``members`` unable to reach exactly ``others``."""
    urls = frozenset(member._peer_url for member in others)
    for member in members:
        if member.is_running and not member.is_paused:
            member._call(member._member.node.cut_off, urls)


@contextlib.contextmanager
def embedded(
    data_dir: str | os.PathLike[str] | None = None,
    *,
    port: int | None = None,
    options: Sequence[str] = (),
) -> Iterator[EmbeddedCoordinator]:
    """Run a coordinator in this process for the duration of a ``with`` block.

    Args:
        data_dir: Its data directory; by default a temporary one, removed at the end.
        port: Its port; a free one by default.
        options: Extra options of ``coordinator serve``.

    Yields:
        The coordinator, ready.

    Raises:
        ConnectFailed: It can't start; or the server is not installed here.
        InvalidRequest: An option is invalid.
    """
    with contextlib.ExitStack() as stack:
        data_dir = data_dir or stack.enter_context(temporary_directory(in_memory=True)) / "data"
        yield stack.enter_context(EmbeddedCoordinator(data_dir, port=port, options=options))


@contextlib.contextmanager
def embedded_cluster(
    directory: str | os.PathLike[str] | None = None,
    size: int = 3,
    *,
    options: Sequence[str] = (),
) -> Iterator[EmbeddedCluster]:
    """Run a cluster in this process for the duration of a ``with`` block.

    Args:
        directory: Where the members keep their data; by default a temporary directory, removed at
            the end.
        size: The number of members.
        options: Extra options of ``coordinator serve``, the same for all.

    Yields:
        The cluster, all its members ready.

    Raises:
        ConnectFailed: One can't start; or the server is not installed here.
        InvalidRequest: An option is invalid.
    """
    with contextlib.ExitStack() as stack:
        directory = directory or stack.enter_context(temporary_directory(in_memory=True))
        yield stack.enter_context(EmbeddedCluster(directory, size, options=options))


@contextlib.contextmanager
def temporary_directory(*, in_memory: bool) -> Iterator[Path]:
    """Make a temporary directory; with ``in_memory`` in `MEMORY`, if that has room."""
    parent = None
    with contextlib.suppress(OSError):
        if in_memory and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN:
            parent = MEMORY
    folder = tempfile.TemporaryDirectory(
        prefix="coordinator-", dir=parent, ignore_cleanup_errors=True
    )
    with folder as path:
        yield Path(path)
