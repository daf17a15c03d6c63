"""Selects the engine that keeps the log: Raft, etcd or PostgreSQL."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from coordinator.engines.raft.engine import RaftEngine
from coordinator.engines.shared.core.ports import LogRefused
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.cluster_view import LogUnusable

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.engines.shared.core.ports import SharedLog
    from coordinator.node.engine import Engine


def engine_of(config: Config) -> Engine:
    """Return the configured engine, for one node.

    Raises:
        ConfigError: The engine's settings are invalid.
        LogUnusable: The engine's driver is not installed.
    """
    shared_log = shared_log_of(config)
    return RaftEngine() if shared_log is None else SharedEngine(shared_log)


def shared_log_of(config: Config) -> SharedLog | None:
    """Return the configured shared log, not yet open; None if the engine is Raft.

    Raises:
        ConfigError: The engine's settings are invalid.
        LogUnusable: The engine's driver is not installed.
    """
    if config.engine == "raft":
        return None
    package = import_module(f"coordinator.engines.{config.engine}")  # Imported only when used.
    try:
        log: SharedLog = package.open_log(config)
    except LogRefused as error:
        raise LogUnusable(str(error)) from None
    return log
