"""Chooses how a member keeps its log: with the other members, or in another system."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Final

from coordinator.node.group import LogUnusable
from coordinator.sharedlog.ports import LogRefused

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.sharedlog.ports import SharedLog

LOGS: Final = {"etcd": "etcdlog", "postgres": "pglog"}
"""The room of each system that can keep a log; it is imported when it is used."""


def shared_log_of(config: Config) -> SharedLog | None:
    """Give the log that the settings name, not open yet; None if the members keep one by Raft.

    Raises:
        ConfigError: What they say of it is wrong.
        LogUnusable: What it takes to reach it is not installed.
    """
    if config.engine == "raft":
        return None
    package = import_module(f"coordinator.{LOGS[config.engine]}")
    try:
        log: SharedLog = package.open_log(config)
    except LogRefused as error:
        raise LogUnusable(str(error)) from None
    return log
