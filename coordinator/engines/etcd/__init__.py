"""A shared log in an existing etcd v3 cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.config import ConfigError
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.etcd.settings import EtcdSettings

if TYPE_CHECKING:
    from coordinator.config import Config


def open_log(config: Config) -> EtcdLog:
    """Create the configured log, not yet connected.

    Raises:
        ConfigError: The settings are wrong.
    """
    settings = EtcdSettings(
        config.etcd_endpoints,
        config.etcd_prefix,
        config.etcd_cacert,
        config.etcd_cert,
        config.etcd_key,
        config.etcd_user,
        config.etcd_password,
        config.etcd_allow_faulty,
        config.etcd_password_file,
    )
    if problems := settings.problems():
        raise ConfigError(problems)
    return EtcdLog(settings)
