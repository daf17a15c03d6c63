"""Real coordinators for tests, on free ports, cleaned up at the end.

`embedded` and `embedded_cluster` run in this process: they start quickly, and a test can advance
their clock. The fixtures of `coordinator_sdk.pytest_plugin` are built on them.

`running` and `running_cluster` run separate processes, which can be killed, paused and wiped::

    with running() as server, Client(server.url) as client:
        ...
"""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Self

from .._base.arguments import Duration, unchecked_seconds
from ..errors import ConnectFailed
from ._embedded import (
    EmbeddedCluster,
    EmbeddedCoordinator,
    EmbeddedSession,
    VirtualClock,
    embedded,
    embedded_cluster,
    option_list,
    temporary_directory,
)
from ._embedded import check_platform as _check_platform
from ._ports import free_port, is_taken

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence


__all__ = [
    "ClusterProcess",
    "CoordinatorProcess",
    "EmbeddedCluster",
    "EmbeddedCoordinator",
    "EmbeddedSession",
    "VirtualClock",
    "embedded",
    "embedded_cluster",
    "free_port",
    "running",
    "running_cluster",
]

READY_SECONDS = 45.0
STOP_SECONDS = 10.0
SILENT_SECONDS = 1.0
"""How long a server that logs nothing must stay alive before answers on its port count as its
own."""
LOG_CHARS_SHOWN = 4000


def _is_server_importable() -> bool:
    """Whether ``coordinator`` is the server, and not missing or a module of the application."""
    spec = importlib.util.find_spec("coordinator")
    folders = (spec.submodule_search_locations if spec else None) or ()
    return any(Path(folder, "raft").is_dir() for folder in folders)


def _command() -> list[str]:
    if _is_server_importable():
        return [sys.executable, "-m", "coordinator", "serve"]
    program = shutil.which("coordinator")
    if program is None:
        _check_platform()
        raise ConnectFailed(
            "the server is not installed: there is no `coordinator` program on PATH; run "
            "`uv tool install .` in a checkout of Coordinator"
        )
    return [program, "serve"]


def _open(url: str | urllib.request.Request, within: float) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return opener.open(url, timeout=within)


class CoordinatorProcess:
    """A Coordinator server in a separate process.

    Attributes:
        url: Its endpoint.
        port: Its port.
        data_dir: Its data directory.
        log: File with its output.
        options: Extra options of ``coordinator serve``, for the next start.
        environment: Extra environment variables, for the next start.
        command: The command for ``coordinator serve``; empty for the server installed here.
        name: Its name in a cluster; empty for a single server.
        peer_url: Its URL for the other members; empty for a single server.
    """

    name = ""
    peer_url = ""

    def __init__(
        self,
        data_dir: str | os.PathLike[str],
        *,
        port: int | None = None,
        options: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        """Prepare a process; `start` starts it.

        Args:
            data_dir: Its data directory; reused by the next `start`.
            port: Its port; a free one by default.
            options: Extra options of ``coordinator serve``.
            environment: Extra environment variables.
        """
        self.data_dir: Path = Path(data_dir)
        self.port: int = port or free_port()
        self.url: str = f"http://127.0.0.1:{self.port}"
        self.log: Path = self.data_dir.parent / f"{self.data_dir.name}.log"
        self.options: list[str] = option_list(options)
        self.command: list[str] = []
        self.environment: dict[str, str] = dict(environment or {})
        self._process: subprocess.Popen[bytes] | None = None
        self._headers: dict[str, str] = {}
        self._is_terminating = False
        self._log_offset = 0

    @property
    def pid(self) -> int:
        """Its process id; 0 if it is not running."""
        return self._process.pid if self._process is not None else 0

    @property
    def is_running(self) -> bool:
        """Whether the process is running."""
        return self._process is not None and self._process.poll() is None

    def start(self, within: Duration = READY_SECONDS) -> Self:
        """Start the process, and wait until it is ready.

        Raises:
            ConnectFailed: The server is not ready after ``within`` seconds or has exited, or
                another program uses its port.
        """
        deadline = time.monotonic() + unchecked_seconds(within)
        self.spawn()
        self.wait_until_ready(deadline - time.monotonic())
        return self

    def spawn(self) -> None:
        """Start the process without waiting; the members of a cluster become ready together.

        Raises:
            ConnectFailed: Another program uses its port.
        """
        assert not self.is_running, "the coordinator is already running"
        if is_taken(self.port):
            raise ConnectFailed(
                f"port {self.port} is in use by another program: omit `port` to get a free one"
            )
        self.data_dir.parent.mkdir(parents=True, exist_ok=True)
        command = [
            *(self.command or _command()),
            "--data-dir",
            str(self.data_dir),
            "--listen-client-urls",
            self.url,
            *self.options,
        ]
        self._is_terminating = False
        with self.log.open("ab") as log:
            self._log_offset = log.tell()
            self._process = self._launch(command, log)

    def _launch(self, command: Sequence[str], log: BinaryIO) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            env={**self._inherited_environment(), **self.environment},
        )

    def _inherited_environment(self) -> dict[str, str]:
        return dict(os.environ)

    def terminate(self) -> None:
        """Ask the process to shut down, without waiting."""
        if self.is_running and not self._is_terminating:
            assert self._process is not None
            self._is_terminating = True  # A second signal would make it exit at once.
            self._process.send_signal(getattr(signal, "SIGTERM", signal.SIGINT))

    def stop(self) -> int:
        """Shut the process down, and return its exit status."""
        self.terminate()
        process, self._process = self._process, None
        if process is None:
            return 0
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
        return process.wait()

    def wait_until_ended(self, within: Duration = STOP_SECONDS) -> int:
        """Wait until the process exits by itself, and return its exit status.

        Raises:
            TimeoutError: The process is still running after ``within`` seconds.
        """
        assert self._process is not None
        within = unchecked_seconds(within)
        try:
            return self._process.wait(within)
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"{self.url} did not exit within {within:g} s") from None

    def kill(self) -> None:
        """Kill the process."""
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            process.wait()

    def pause(self) -> None:
        """Freeze the process, as if its machine hung; not available on Windows."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume the process after `pause`."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)

    def output(self) -> str:
        """Return the last lines of the server's log."""
        with contextlib.suppress(OSError):
            return self.log.read_text(encoding="utf-8", errors="replace")[-LOG_CHARS_SHOWN:]
        return ""

    def wipe(self) -> None:
        """Delete the server's data. The server must be stopped."""
        assert not self.is_running, "the coordinator is still running: call stop() or kill() first"
        shutil.rmtree(self.data_dir, ignore_errors=True)

    def status(self, within: Duration = 1.0) -> dict[str, Any]:
        """Return the server's response to ``GET /v1/cluster/status``.

        Raises:
            OSError: The server does not respond in ``within`` seconds.
        """
        request = urllib.request.Request(f"{self.url}/v1/cluster/status", headers=self._headers)
        with _open(request, unchecked_seconds(within)) as answer:
            status: dict[str, Any] = json.load(answer)
            return status

    def wait_until_ready(self, within: Duration = READY_SECONDS) -> None:
        """Wait until the server accepts reads and writes.

        Raises:
            ConnectFailed: The server is not ready after ``within`` seconds, or has exited.
        """
        process = self._process
        assert process is not None
        deadline = time.monotonic() + unchecked_seconds(within)
        answered_at = 0.0
        while time.monotonic() < deadline:
            status = process.poll()
            if status is not None:
                self._process = None
                raise ConnectFailed(
                    f"the coordinator exited with status {status}:\n{self.output()}"
                )
            with contextlib.suppress(OSError), _open(f"{self.url}/readyz", 1.0):
                answered_at = answered_at or time.monotonic()
                # The answer may come from another server that took the port first.
                if self._is_serving(answered_at):
                    return
            time.sleep(0.02)
        self.kill()
        raise ConnectFailed(f"the coordinator at {self.url} is not ready:\n{self.output()}")

    def _is_serving(self, answered_at: float) -> bool:
        """Whether its log says so, or it has stayed alive for `SILENT_SECONDS` since the answer."""
        with self.log.open("rb") as log:
            log.seek(self._log_offset)
            if b"serving http" in log.read():  # not "not serving yet"
                return True
        return time.monotonic() - answered_at > SILENT_SECONDS

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


class ClusterProcess:
    """A cluster whose members are separate processes.

    Attributes:
        members: Its members.
        directory: The directory with their data and logs.
    """

    _member_type: type[CoordinatorProcess] = CoordinatorProcess

    def __init__(
        self,
        directory: str | os.PathLike[str],
        size: int = 3,
        *,
        options: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
        advertise: Callable[[str], str] = str,
    ) -> None:
        """Prepare a cluster; `start` starts it.

        Args:
            directory: Where the members keep their data and logs.
            size: The number of members.
            options: Extra options of ``coordinator serve``, the same for all.
            environment: Extra environment variables.
            advertise: Maps the peer URL at which a member listens to the one that it advertises;
                for tests that put a proxy between members.
        """
        self.directory: Path = Path(directory)
        self._options = option_list(options)
        self._environment = dict(environment or {})
        self._advertise = advertise
        self._member_count = 0
        self.members: list[CoordinatorProcess] = [self._new_member() for _ in range(size)]
        for member in self.members:
            self._set_initial_cluster(member, "new")

    @property
    def urls(self) -> list[str]:
        """The endpoints of all members."""
        return [member.url for member in self.members]

    @property
    def url(self) -> str:
        """The endpoints of all members, joined by commas, as `Client` accepts them."""
        return ",".join(self.urls)

    def start(self, within: Duration = READY_SECONDS) -> Self:
        """Start all members that are not running, and wait until all are ready.

        Raises:
            ConnectFailed: A member is not ready after ``within`` seconds, or has exited.
        """
        deadline = time.monotonic() + unchecked_seconds(within)
        try:
            for member in self.members:
                if not member.is_running:
                    member.spawn()
            for member in self.members:
                member.wait_until_ready(deadline - time.monotonic())
        except BaseException:
            self.kill()
            raise
        return self

    def leader(self, within: Duration = READY_SECONDS) -> CoordinatorProcess:
        """Wait until a majority of the members agree on a leader, and return it.

        Raises:
            ConnectFailed: There is no leader after ``within`` seconds.
        """
        deadline = time.monotonic() + unchecked_seconds(within)
        while time.monotonic() < deadline:
            leader = self._agreed_leader()
            if leader is not None:
                return leader
            time.sleep(0.01)
        raise ConnectFailed(f"the cluster has no leader:\n{self.output()}")

    def _agreed_leader(self) -> CoordinatorProcess | None:
        by_id: dict[int, CoordinatorProcess] = {}
        votes: dict[tuple[int, int], int] = {}
        for member in self.members:
            if not member.is_running:
                continue
            with contextlib.suppress(OSError, ValueError):
                status = member.status()
                by_id[int(status["member"], 16)] = member
                vote = (status["term"], int(status["leader"], 16))
                votes[vote] = votes.get(vote, 0) + 1
        for (_, leader), count in votes.items():
            if leader in by_id and count > len(self.members) // 2:
                return by_id[leader]
        return None

    def followers(self) -> list[CoordinatorProcess]:
        """Return all members except the leader."""
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    def joiner(self) -> CoordinatorProcess:
        """Prepare one more member, to be started once the cluster has added its ``peer_url``."""
        member = self._new_member()
        self.members.append(member)
        self._set_initial_cluster(member, "existing")
        return member

    def remove(self, member: CoordinatorProcess) -> None:
        """Kill a member that the cluster has removed, and drop it from ``members``."""
        self.members.remove(member)
        member.kill()

    def stop(self) -> None:
        """Shut all members down, and wait for them."""
        for member in self.members:
            member.terminate()
        for member in self.members:
            member.stop()

    def kill(self) -> None:
        """Kill all members."""
        for member in self.members:
            member.kill()

    def output(self) -> str:
        """Return the end of each member's log."""
        return "\n".join(
            f"--- {member.name} {member.url}\n{member.output()}" for member in self.members
        )

    def _new_member(self) -> CoordinatorProcess:
        self._member_count += 1
        name = f"m{self._member_count}"
        port, peer_port = free_port(), free_port()
        member = self._member_type(self.directory / name, port=port, environment=self._environment)
        member.name = name
        listen_url = f"http://127.0.0.1:{peer_port}"
        member.peer_url = self._advertise(listen_url)
        member.options = [
            *("--name", name),
            *("--advertise-client-urls", member.url),
            *("--listen-peer-urls", listen_url),
            *("--initial-advertise-peer-urls", member.peer_url),
            *self._options,
        ]
        return member

    def _set_initial_cluster(self, member: CoordinatorProcess, state: str) -> None:
        text = ",".join(f"{other.name}={other.peer_url}" for other in self.members)
        member.options += ["--initial-cluster", text, "--initial-cluster-state", state]

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exc: object) -> None:
        self.stop()


@contextlib.contextmanager
def running(
    data_dir: str | os.PathLike[str] | None = None,
    *,
    port: int | None = None,
    options: Sequence[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Iterator[CoordinatorProcess]:
    """Run a coordinator process for the duration of a ``with`` block.

    Args:
        data_dir: Its data directory; by default a temporary one, removed at the end.
        port: Its port; a free one by default.
        options: Extra options of ``coordinator serve``.
        environment: Extra environment variables.

    Yields:
        The process, once it is ready.

    Raises:
        ConnectFailed: Startup failed or timed out.
    """
    with contextlib.ExitStack() as stack:
        if data_dir is None:
            data_dir = stack.enter_context(temporary_directory(in_memory=False)) / "data"
        server = CoordinatorProcess(data_dir, port=port, options=options, environment=environment)
        yield stack.enter_context(server)


@contextlib.contextmanager
def running_cluster(
    directory: str | os.PathLike[str] | None = None,
    size: int = 3,
    *,
    options: Sequence[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Iterator[ClusterProcess]:
    """Run a cluster of processes for the duration of a ``with`` block.

    Args:
        directory: Where the members keep their data and logs; by default a temporary directory,
            removed at the end.
        size: The number of members.
        options: Extra options of ``coordinator serve``, the same for all.
        environment: Extra environment variables.

    Yields:
        The cluster, once all members are ready.

    Raises:
        ConnectFailed: Startup failed or timed out.
    """
    with contextlib.ExitStack() as stack:
        if directory is None:
            directory = stack.enter_context(temporary_directory(in_memory=False))
        cluster = ClusterProcess(directory, size, options=options, environment=environment)
        yield stack.enter_context(cluster)
