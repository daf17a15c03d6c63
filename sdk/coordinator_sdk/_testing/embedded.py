"""Coordinators in the process of the tests themselves: one alone, or a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import shutil
import tempfile
import threading
import time
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar

from .._arguments import lease_id, to_milliseconds
from .._blocking.wrappers import bare
from .._version import __version__
from ..errors import ConnectFailed, InvalidRequest
from . import own_clients
from .ports import free_port

if TYPE_CHECKING:
    import os
    from collections.abc import Callable, Coroutine, Iterator, Sequence

    from .. import sync
    from .._arguments import Identified
    from ..client import Client

T = TypeVar("T")

LEADER_SECONDS = 30.0
STEPS_MAX = 1000
"""Time goes from one thing that is due to the next, unless these are more."""
MEMORY = Path("/dev/shm")
MEMORY_BYTES_MIN = 256 << 20
"""With so much space a file system in memory takes the data of coordinators for tests."""


class VirtualClock:
    """The time of embedded coordinators, which passes when a test says so, and by itself."""

    def __init__(self, members: Sequence[EmbeddedCoordinator]) -> None:
        self._members = members

    def advance(self, seconds: float) -> None:
        """Let time pass at once, with all that becomes due on the way.

        Leases that nobody renews end, schedules run, budgets fill up. Clients of this process go on
        renewing what is theirs, as they would; those that are cut off, and those of other
        processes, do not.

        Args:
            seconds: How much time; days as well.

        Raises:
            InvalidRequest: It is no such number.
        """
        wanted_ms = to_milliseconds(seconds, "seconds")
        members = _awake(self._members)
        began, skipped_ms = time.monotonic(), 0
        self._skip(members, 0)  # so that what has just been begun is planned
        while (left_ms := wanted_ms - skipped_ms - int(1000 * (time.monotonic() - began))) > 0:
            renewed = self._renewed(members)
            due_ms = [
                member._call(partial(member._member.node.next_due_ms, renewed))
                for member in members
            ]
            next_ms = min((each for each in due_ms if each is not None), default=left_ms)
            step_ms = min(left_ms, max(next_ms, 1, wanted_ms // STEPS_MAX))
            self._skip(members, step_ms)
            skipped_ms += step_ms

    def _skip(self, members: Sequence[EmbeddedCoordinator], duration_ms: int) -> None:
        """Put the clocks forward, and do what is due then."""
        renewed = self._renewed(members)
        for member in members:
            member._await(partial(member._member.node.pass_time, duration_ms, renewed))
        own_clients.pass_time([member.url for member in members], duration_ms / 1000)

    def _renewed(self, members: Sequence[EmbeddedCoordinator]) -> frozenset[int]:
        """Give the leases that clients of this process keep alive meanwhile."""
        return frozenset(own_clients.renewed_leases([member.url for member in members]))


class EmbeddedSession:
    """A session or lease of an embedded coordinator, whoever's it is.

    Attributes:
        id: Its id.
    """

    def __init__(self, members: Sequence[EmbeddedCoordinator], id: int) -> None:
        self.id = id
        self._members = members

    def expire(self) -> None:
        """End it, as if its client had been silent for the whole TTL.

        What hangs on it is lost or goes to the next who waits. Clients of this process know of it
        when this returns.
        """
        _expire(self._members, [self.id])


def _expire(members: Sequence[EmbeddedCoordinator], leases: list[int]) -> None:
    """End leases, all if none is named, and tell their clients."""
    urls = [member.url for member in members]
    leader = _leader_of(members)
    own_clients.end_leases(urls, leader._await(partial(leader._member.node.expire, leases)))


def _awake(members: Sequence[EmbeddedCoordinator]) -> list[EmbeddedCoordinator]:
    """Give the members that run, and are not paused."""
    awake = [member for member in members if member.is_running and not member.is_paused]
    assert awake, "no coordinator runs, or it is paused"
    return awake


def _leader_of(members: Sequence[EmbeddedCoordinator]) -> EmbeddedCoordinator:
    """Wait for the member that leads, with a majority of the members behind it."""
    _awake(members)
    deadline = time.monotonic() + LEADER_SECONDS
    while time.monotonic() < deadline:
        standings = {member: member._standing() for member in members if member.is_running}
        for member, (term, leader, own) in standings.items():
            votes = sum(standing[:2] == (term, own) for standing in standings.values())
            if leader == own and 2 * votes > len(members):
                return member
        time.sleep(0.005)
    raise ConnectFailed(f"the cluster has no leader after {LEADER_SECONDS:g} s")


def session_id(holder: Any) -> int:
    """Find the id of a session by what hangs on it, or by the session itself.

    Raises:
        InvalidRequest: It has none.
    """
    inner = bare(holder)
    session = getattr(inner, "session", None) or getattr(inner, "_session", None) or inner
    if not isinstance(session, int) and not isinstance(getattr(session, "id", None), int):
        raise InvalidRequest(
            f"session: expected a session, a lease or what is held, got {holder!r}", field="session"
        )
    return lease_id(session)


class EmbeddedCoordinator:
    """A coordinator in a thread of this process: it starts in a moment, and time obeys the test.

    Attributes:
        url: Its endpoint.
        port: Its port.
        data_dir: Its data directory.
        options: Further options of ``coordinator serve``, for the next start.
        clock: Its time.
        is_paused: Whether it stands still, after `pause`.
    """

    def __init__(
        self,
        data_dir: str | os.PathLike[str],
        *,
        port: int | None = None,
        options: Sequence[str] = (),
    ) -> None:
        """Prepare it; `start` starts it.

        Args:
            data_dir: Where it keeps its data; used again by the next `start`.
            port: Its port; a free one unless given.
            options: Further options of ``coordinator serve``. The environment has no say.
        """
        self.data_dir: Path = Path(data_dir)
        self.port: int = port or free_port()
        self.url: str = f"http://127.0.0.1:{self.port}"
        self.options: list[str] = list(options)
        self.clock: VirtualClock = VirtualClock([self])
        self.is_paused: bool = False
        self._peer_url = "http://127.0.0.1:0"
        self._stands = False
        self._thread: threading.Thread | None = None
        self._started: Future[None] = Future()
        self._resumed = threading.Event()

    @property
    def is_running(self) -> bool:
        """Whether it runs."""
        return self._thread is not None

    def start(self) -> Self:
        """Start it; it serves when this returns.

        Raises:
            ConnectFailed: It can't start; or the server is not installed here.
            InvalidRequest: An option is not acceptable.
        """
        self._spawn()
        self._wait_until_ready()
        return self

    def _spawn(self) -> None:
        assert not self.is_running, "it runs already"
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
        try:
            release: str = importlib.import_module("coordinator").__version__
            if release.split(".")[:2] != __version__.split(".")[:2]:
                raise ConnectFailed(
                    f"the server that is installed here, {release}, does not fit the SDK, "
                    f"{__version__}: install both from the same source"
                )
            server = importlib.import_module("coordinator.testing")
        except ModuleNotFoundError as error:
            if error.name not in ("coordinator", "coordinator.testing"):
                raise
            raise ConnectFailed(
                "the server is not installed here: install it from the source of the project"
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
        self._ending: asyncio.Future[Callable[[], Coroutine[Any, Any, None]]]
        self._ending = self._loop.create_future()
        try:
            await member.start(stands=self._stands)
        except BaseException as error:
            self._started.set_exception(error)
            return
        self._started.set_result(None)
        await (await self._ending)()

    def stop(self) -> None:
        """End it; its data stays, for the next `start`."""
        self._end("stop")

    def kill(self) -> None:
        """End it without a word to anybody; its data stays."""
        self._end("kill")

    def _end(self, how: str) -> None:
        if self._thread is not None:
            self.resume()
            self._loop.call_soon_threadsafe(self._ending.set_result, getattr(self._member, how))
            thread, self._thread = self._thread, None
            thread.join()

    def pause(self) -> None:
        """Stop it from running, as if its machine hung."""
        if self.is_paused:
            return
        paused = threading.Event()
        resumed = self._resumed = threading.Event()

        def hang() -> None:
            paused.set()
            resumed.wait()

        assert self.is_running, "it does not run"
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
            InvalidRequest: There is no session behind it.
        """
        return EmbeddedSession([self], session_id(holder))

    def expire_sessions(self) -> None:
        """End all sessions and leases, as if every client had been silent for too long."""
        _expire([self], [])

    def partition(self, client: Client | sync.Client) -> contextlib.AbstractContextManager[None]:
        """Cut a client of this process off for the length of a ``with``; nobody is told."""
        return own_clients.cut_off(client)

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        """Have its disk full for the length of a ``with``: writes raise `NoSpace`."""
        self._call(lambda: self._member.node.fill_disk(is_full=True))
        try:
            yield
        finally:
            if self.is_running:
                self._call(lambda: self._member.node.fill_disk(is_full=False))

    def _standing(self) -> tuple[int, int, int]:
        """Its term, the leader that it knows, and its own id."""
        if not self._started.done() or self.is_paused:
            return (0, 0, -1)
        node = self._member.node
        return node.term, node.replica.standing.lead, node.member_id

    def _call(self, work: Callable[[], T]) -> T:
        """Do something in the coordinator's thread, and wait for it."""

        async def call() -> T:
            return work()

        return self._await(call)

    def _await(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Do something in the coordinator's thread that takes its time, and wait for it."""
        assert self.is_running, "it does not run"
        assert not self.is_paused, "it is paused"
        return asyncio.run_coroutine_threadsafe(work(), self._loop).result()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


class EmbeddedCluster:
    """A cluster whose members are threads of this process; time obeys the test.

    Attributes:
        members: Its members.
        clock: The time of them all.
    """

    def __init__(
        self, directory: str | os.PathLike[str], size: int = 3, *, options: Sequence[str] = ()
    ) -> None:
        """Prepare a cluster; `start` starts it.

        Args:
            directory: Where the members keep their data.
            size: How many there are.
            options: Further options of ``coordinator serve``, the same for all.
        """
        names = [f"m{number}" for number in range(1, size + 1)]
        peer_urls = [f"http://127.0.0.1:{free_port()}" for _ in names]
        initial = ",".join(f"{name}={url}" for name, url in zip(names, peer_urls, strict=True))
        self.members: list[EmbeddedCoordinator] = [
            EmbeddedCoordinator(
                Path(directory) / name,
                options=["--name", name, "--initial-cluster", initial, *options],
            )
            for name in names
        ]
        for member, peer_url in zip(self.members, peer_urls, strict=True):
            member._peer_url = peer_url
            member.options += ["--initial-advertise-peer-urls", peer_url]
        self.members[0]._stands = True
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
        """Start all members that do not run, and wait until all serve.

        Raises:
            ConnectFailed: One can't start; or the server is not installed here.
            InvalidRequest: An option is not acceptable.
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
        """End all members; their data stays."""
        for member in self.members:
            member.kill()

    def leader(self) -> EmbeddedCoordinator:
        """Wait until a majority of the members agree on who leads; gives the leader.

        Raises:
            ConnectFailed: There is none for long.
        """
        return _leader_of(self.members)

    def followers(self) -> list[EmbeddedCoordinator]:
        """All members but the leader."""
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    def session(self, holder: Identified | int | object) -> EmbeddedSession:
        """Find a session by its id, or by what hangs on it; see `EmbeddedCoordinator.session`."""
        return EmbeddedSession(self.members, session_id(holder))

    def expire_sessions(self) -> None:
        """End all sessions and leases, as if every client had been silent for too long."""
        _expire(self.members, [])

    @contextlib.contextmanager
    def partition(self, *parties: EmbeddedCoordinator | Client | sync.Client) -> Iterator[None]:
        """Cut members off from the others, and clients from all, for the length of a ``with``.

        Members that are cut off together still reach each other.
        """
        apart = [party for party in parties if isinstance(party, EmbeddedCoordinator)]
        others = [member for member in self.members if member not in apart]
        with contextlib.ExitStack() as stack:
            for party in parties:
                if not isinstance(party, EmbeddedCoordinator):
                    stack.enter_context(own_clients.cut_off(party))
            _cut(apart, others)
            _cut(others, apart)
            try:
                yield
            finally:
                _cut(self.members, [])

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


def _cut(members: Sequence[EmbeddedCoordinator], others: Sequence[EmbeddedCoordinator]) -> None:
    """Have members reach all but some others."""
    urls = frozenset(member._peer_url for member in others)
    for member in members:
        if member.is_running and not member.is_paused:
            member._call(partial(member._member.node.cut_off, urls))


@contextlib.contextmanager
def embedded(
    data_dir: str | os.PathLike[str] | None = None,
    *,
    port: int | None = None,
    options: Sequence[str] = (),
) -> Iterator[EmbeddedCoordinator]:
    """Run a coordinator in this process for the length of a ``with``.

    Args:
        data_dir: Where it keeps its data; a temporary directory, removed at the end, unless
            given.
        port: Its port; a free one unless given.
        options: Further options of ``coordinator serve``.

    Yields:
        The coordinator, ready.

    Raises:
        ConnectFailed: It can't start; or the server is not installed here.
        InvalidRequest: An option is not acceptable.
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
    """Run a cluster in this process for the length of a ``with``.

    Args:
        directory: Where the members keep their data; a temporary directory, removed at the end,
            unless given.
        size: How many members there are.
        options: Further options of ``coordinator serve``, the same for all.

    Yields:
        The cluster, all its members ready.

    Raises:
        ConnectFailed: One can't start; or the server is not installed here.
        InvalidRequest: An option is not acceptable.
    """
    with contextlib.ExitStack() as stack:
        directory = directory or stack.enter_context(temporary_directory(in_memory=True))
        yield stack.enter_context(EmbeddedCluster(directory, size, options=options))


@contextlib.contextmanager
def temporary_directory(*, in_memory: bool) -> Iterator[Path]:
    """Make a temporary directory; with ``in_memory`` in `MEMORY`, if that has room."""
    place = None
    with contextlib.suppress(OSError):
        if in_memory and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN:
            place = MEMORY
    folder = tempfile.TemporaryDirectory(
        prefix="coordinator-", dir=place, ignore_cleanup_errors=True
    )
    with folder as path:
        yield Path(path)
