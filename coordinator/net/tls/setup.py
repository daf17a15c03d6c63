"""Makes the TLS credentials of each port from the settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.net.tls.ports import client_port, hosts, peer_port

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.net.tls.credentials import TlsCredentials
    from coordinator.net.tls.ports import TlsPort


def client_credentials(config: Config) -> TlsCredentials | None:
    """Build the credentials of the client port; None if it uses no TLS.

    Raises:
        ConfigError: A file can't be used.
    """
    return _credentials(config, client_port(config))


def peer_credentials(config: Config) -> TlsCredentials | None:
    """Build the credentials of the peer port; None if it uses no TLS.

    Raises:
        ConfigError: A file can't be used.
    """
    return _credentials(config, peer_port(config))


def _credentials(config: Config, port: TlsPort | None) -> TlsCredentials | None:
    if port is None:
        return None
    # Imported here, so that members without TLS do not load the cryptography library.
    from coordinator.net.tls.credentials import TlsCredentials

    if port.is_self_signed:
        from coordinator.net.tls.selfsigned import provide

        provide(port, hosts(config, port.name), config.self_signed_cert_validity)
    return TlsCredentials(port)
