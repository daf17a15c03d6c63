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
        endpoints=config.etcd_endpoints,
        prefix=config.etcd_prefix,
        ca_file=config.etcd_cacert,
        cert_file=config.etcd_cert,
        key_file=config.etcd_key,
        user=config.etcd_user,
        password=config.etcd_password,
        takes_faulty=config.etcd_allow_faulty,
        password_file=config.etcd_password_file,
    )
    if problems := settings.problems():
        raise ConfigError(problems)
    return EtcdLog(settings)
