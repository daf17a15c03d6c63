"""Gives every member that a test starts a shared log, and asks the member whether it has it."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import random
import signal
import threading
import uuid
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any, BinaryIO, TypeVar

import pytest

from coordinator.config import Config, resolve
from coordinator.config.engines import RAFT_FLAGS
from coordinator.engines.raft.engine import RaftEngine
from coordinator.engines.select import engine_of
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.engine import Engine
from coordinator.node.node import Node
from coordinator_sdk.testing import CoordinatorProcess
from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.engines.contract.differences import NO_PROCESSES, SKIP_PREFIX
from tests.engines.contract.selection import is_simulated
from tests.engines.postgres.servers import open_folder, programs
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.shape.source import ROOT
from tools.postgres import LocalPostgres

MEMORY = "memory"
SETTLE_SECONDS = 10.0
LogFlags = Callable[[str], dict[str, str]]
"""Returns the flags that select the log of that name."""
Entered = TypeVar("Entered")


class Background:
    """Runs what keeps the logs in an event loop of its own, as tests come and go with theirs."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._stack = AsyncExitStack()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def enter(self, context: AbstractAsyncContextManager[Entered]) -> Entered:
        """Enter a context until this process ends."""
        entering = self._stack.enter_async_context(context)
        entered = asyncio.run_coroutine_threadsafe(entering, self._loop).result()
        atexit.register(self._leave)
        return entered

    def _leave(self) -> None:
        asyncio.run_coroutine_threadsafe(self._stack.aclose(), self._loop).result()


@contextlib.asynccontextmanager
async def _postgres() -> AsyncIterator[LogFlags]:
    with open_folder() as folder:
        server = LocalPostgres(folder, programs()[-1])
        server.make()
        server.start("max_connections=500")
        try:
            yield lambda log: {"postgres-url": server.url, "postgres-schema": log}
        finally:
            server.stop(signal.SIGQUIT)


@contextlib.asynccontextmanager
async def _etcd() -> AsyncIterator[LogFlags]:
    with open_folder() as folder:
        server = EtcdServer(etcd_program(ROOT), folder, "--unsafe-no-fsync")
        async with running_etcd(server):
            yield lambda log: {
                "etcd-endpoints": server.url,
                "etcd-prefix": f"/{log}/",
                "etcd-allow-faulty": "true",
            }


_logs: dict[Path, str] = {}


def log_name(data_dir: str | Path, *, has_peers: bool) -> str:
    """Name a member's log. Members with peers share the log of their parent folder.

    The path alone would not do: pytest reuses the paths of passed tests, and tests wipe members.
    """
    folder = Path(os.path.abspath(data_dir))
    if has_peers:
        folder = folder.parent
        marker = folder / ".shared-log"
        is_new = not marker.exists()
        folder.mkdir(parents=True, exist_ok=True)
        marker.touch()
    else:
        is_new = not any(folder.glob("*"))
    if is_new or folder not in _logs:
        _logs[folder] = f"log_{uuid.uuid4().hex}"
    return _logs[folder]


def use(engine: str) -> None:
    """Have all members use an engine from now on, except simulated ones."""
    flags_of = None
    if engine != MEMORY:
        try:
            flags_of = Background().enter({"postgres": _postgres, "etcd": _etcd}[engine]())
        except pytest.skip.Exception as missing:
            raise pytest.UsageError(f"--engine={engine}: {missing}") from None
    _use_in_this_process(engine, flags_of)
    _use_in_server_processes(engine, flags_of)


def _use_in_this_process(engine: str, flags_of: LogFlags | None) -> None:
    create = Node.__init__
    start = Node.start
    in_memory: dict[str, MemorySystem] = defaultdict(
        lambda: MemorySystem(random.SystemRandom().getrandbits(62))
    )

    def create_with_log(
        node: Node, config: Config, domains: Any, log_engine: Engine, environment: Any = None
    ) -> None:
        if isinstance(log_engine, RaftEngine) and not is_simulated(environment):
            config = replace(config, engine=engine)
            log = log_name(config.data_dir, has_peers="," in config.initial_cluster)
            if flags_of is None:
                log_engine = SharedEngine(MemoryLog(in_memory[log]))
            else:
                log_engine = engine_of(resolve({"engine": engine, **flags_of(log)}, {}))
        create(node, config, domains, log_engine, environment)

    async def start_and_verify(node: Node) -> None:
        await start(node)
        if is_simulated(node._environment):
            return
        _verify(node.status().engine, engine)
        # Tests count what is written from here on, so the replica must have registered itself.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_SECONDS):
                while node.member_id not in node.machine.conf_state.voters:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

    setattr(Node, "__init__", create_with_log)  # noqa: B010 - a method, for mypy
    setattr(Node, "start", start_and_verify)  # noqa: B010


def _use_in_server_processes(engine: str, flags_of: LogFlags | None) -> None:
    launch = CoordinatorProcess._launch
    wait = CoordinatorProcess.wait_until_ready

    def launch_with_log(member: CoordinatorProcess, command: Sequence[str], log: BinaryIO) -> Any:
        if flags_of is None:
            pytest.skip(SKIP_PREFIX + NO_PROCESSES)
        flags = flags_of(log_name(member.data_dir, has_peers=bool(member.peer_url)))
        added = [f"--{flag}={value}" for flag, value in flags.items()]
        return launch(member, [*_without_raft_flags(command), f"--engine={engine}", *added], log)

    def wait_and_verify(member: CoordinatorProcess, *args: Any, **options: Any) -> None:
        wait(member, *args, **options)
        try:
            _verify(member.status(SETTLE_SECONDS)["engine"], engine)
        except BaseException:
            member.kill()
            raise

    setattr(CoordinatorProcess, "_launch", launch_with_log)  # noqa: B010 - a method, for mypy
    setattr(CoordinatorProcess, "wait_until_ready", wait_and_verify)  # noqa: B010


def _without_raft_flags(command: Sequence[str]) -> list[str]:
    """Drop the flags that a replica refuses, with their values."""
    kept = []
    is_dropped = False
    for word in command:
        if word.startswith("--"):
            is_dropped = word[2:].partition("=")[0] in RAFT_FLAGS
        if not is_dropped:
            kept.append(word)
    return kept


def _verify(reported: str, engine: str) -> None:
    assert reported == engine, f"the member runs on {reported}, despite --engine={engine}"
