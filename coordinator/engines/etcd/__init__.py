"""A shared log in an existing etcd v3 cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.config import ConfigError
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.etcd.settings import problems

if TYPE_CHECKING:
    from coordinator.config import Config


def open_log(config: Config) -> EtcdLog:
    """Create the configured log, not yet connected.

    Raises:
        ConfigError: The settings are wrong.
    """
    if errors := list(problems(config)):
        raise ConfigError(errors)
    return EtcdLog(config)
