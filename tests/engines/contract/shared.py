"""Gives every member that a test starts in its own process a shared log, in place of its own."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import random
import tempfile
import threading
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from hashlib import blake2b
from pathlib import Path
from typing import Any, TypeVar

import pytest

from coordinator.config import Config
from coordinator.engines.raft.engine import RaftEngine
from coordinator.engines.shared.core.ports import SharedLog
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.engine import Engine
from coordinator.node.environment import SystemEnvironment
from coordinator.node.node import Node
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.shape.source import ROOT

MEMORY = "memory"
NEWEST = {"postgres": "postgres-15"}
"""What is meant by a system without its release: the one of Debian."""
SETTLE_SECONDS = 10.0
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


def in_memory() -> Callable[[str], SharedLog]:
    """Keep logs in memory, for as long as this process runs."""
    systems: dict[str, MemorySystem] = {}

    def log_of(cluster: str) -> SharedLog:
        if cluster not in systems:
            systems[cluster] = MemorySystem(random.SystemRandom().getrandbits(62))
        return MemoryLog(systems[cluster])

    return log_of


def cluster_of(config: Config) -> str:
    """Name the cluster of a member: by its data directory, or by its first members and the folder
    that they share, as those of another test are called the same."""
    folder = os.path.abspath(config.data_dir)
    if config.initial_cluster:
        folder = f"{os.path.dirname(folder)} {config.initial_cluster}"
    return blake2b(folder.encode(), digest_size=8).hexdigest()


def use(engine: str) -> None:
    """Have members share a log from now on, but for simulated ones.

    Args:
        engine: ``memory``, or a system of `SYSTEMS`.
    """
    if engine == MEMORY:
        log_of = in_memory()
    else:
        from tests.engines.shared_core.systems import SYSTEMS  # It needs drivers.

        system = SYSTEMS[NEWEST.get(engine, engine)]
        try:
            log_of = Background().enter(system(Path(tempfile.mkdtemp(prefix="log-")), ROOT))
        except pytest.skip.Exception as missing:
            raise pytest.UsageError(f"--engine={engine}: {missing}") from None
    begin, start = Node.__init__, Node.start

    def begin_with_log(
        node: Node,
        config: Config,
        domains: Any,
        log_engine: Engine,
        environment: Any = None,
    ) -> None:
        if isinstance(log_engine, RaftEngine) and isinstance(environment, SystemEnvironment | None):
            config = replace(config, engine=engine.partition("-")[0])
            log_engine = SharedEngine(log_of(cluster_of(config)))
        begin(node, config, domains, log_engine, environment)

    async def start_and_settle(node: Node) -> None:
        """Start it, and wait until it is known: tests look at what is written from then on."""
        await start(node)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_SECONDS):
                while node.member_id not in node.machine.conf_state.voters:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

    setattr(Node, "__init__", begin_with_log)  # noqa: B010 - a method, for mypy
    setattr(Node, "start", start_and_settle)  # noqa: B010
