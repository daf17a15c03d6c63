"""The TLS files and rules of the client port and the peer port, derived from the settings."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.config import parse_url

if TYPE_CHECKING:
    from coordinator.config import Config

ALPN_CLIENTS: Final = ("http/1.1", "h2")
"""Browsers and scripts offer both and get HTTP/1.1; gRPC offers only h2."""


@dataclass(frozen=True, slots=True)
class TlsPort:
    """The files and rules of one port.

    Attributes:
        name: ``client`` or ``peer``.
        cert_file: Our certificate and its intermediates, PEM.
        key_file: Its private key, PEM.
        ca_file: The trusted authorities, PEM. If empty, incoming connections need no certificate,
            and outgoing ones accept any.
        crl_file: Revoked certificates, PEM or DER; empty for none.
        allowed_cn: The common name that the other end must have; empty for any.
        allowed_hostname: A name that the other end must have; empty for any.
        min_version: The oldest TLS: ``TLS1.2`` or ``TLS1.3``.
        max_version: The newest; empty for the newest there is.
        suites: Go's names of the suites of TLS 1.2; empty for OpenSSL's choice.
        alpn: The protocols offered in ALPN.
        is_self_signed: Whether the certificate is one that we make ourselves.
    """

    name: str
    cert_file: str
    key_file: str
    ca_file: str = ""
    crl_file: str = ""
    allowed_cn: str = ""
    allowed_hostname: str = ""
    min_version: str = "TLS1.2"
    max_version: str = ""
    suites: tuple[str, ...] = ()
    alpn: tuple[str, ...] = ()
    is_self_signed: bool = False

    @property
    def is_peer(self) -> bool:
        """Whether this is the peer port, where each member is both client and server."""
        return self.name == "peer"

    def flag(self, file: str) -> str:
        """Format the flag that sets a file, with its value, for a message.

        Args:
            file: ``cert``, ``key``, ``ca`` or ``crl``.
        """
        if self.is_self_signed:
            return f"--{'peer-' if self.is_peer else ''}auto-tls {self.path(file)}"
        name = {"ca": "trusted-ca-file", "crl": "crl-file"}.get(file, f"{file}-file")
        prefix = "peer-" if self.is_peer else "client-" if file == "crl" else ""
        return f"--{prefix}{name} {self.path(file)}"

    def path(self, file: str) -> str:
        """Return the path of a file; empty if there is none."""
        return str(getattr(self, f"{file}_file"))

    @property
    def files(self) -> list[str]:
        """The paths of all configured files."""
        return [path for file in ("cert", "key", "ca", "crl") if (path := self.path(file))]


def client_port(config: Config) -> TlsPort | None:
    """Return the files and rules of the client port; None if it speaks no TLS.

    The addresses of ``--listen-metrics-urls`` share them. As in etcd, ``--trusted-ca-file`` alone
    has the effect of ``--client-cert-auth``.
    """
    port = _port(config, "client", config.cert_file, config.key_file, is_auto=config.auto_tls)
    urls = (*config.listen_client_urls, *config.listen_metrics_urls)
    if port is None or not any(url.startswith("https:") for url in urls):
        return None
    return replace(
        port,
        ca_file=config.trusted_ca_file,
        crl_file=config.client_crl_file,
        allowed_hostname=config.client_cert_allowed_hostname,
        alpn=ALPN_CLIENTS,
    )


def peer_port(config: Config) -> TlsPort | None:
    """Return the files and rules of the peer port; None if peers use no TLS."""
    is_auto = config.peer_auto_tls
    port = _port(config, "peer", config.peer_cert_file, config.peer_key_file, is_auto=is_auto)
    if port is None:
        return None
    return replace(
        port,
        ca_file=config.peer_trusted_ca_file,
        crl_file=config.peer_crl_file,
        allowed_cn=config.peer_cert_allowed_cn,
        allowed_hostname=config.peer_cert_allowed_hostname,
    )


def _port(config: Config, name: str, cert: str, key: str, *, is_auto: bool) -> TlsPort | None:
    """Return a port with the shared rules, and the configured or else a self-signed certificate."""
    if not (cert or is_auto):
        return None
    folder = Path(config.data_dir) / "tls" / name
    files = (cert, key) if cert else (str(folder / "cert.pem"), str(folder / "key.pem"))
    return TlsPort(
        name,
        *files,
        min_version=config.tls_min_version,
        max_version=config.tls_max_version,
        suites=config.cipher_suites,
        is_self_signed=not cert,
    )


def hosts(config: Config, name: str) -> list[str]:
    """List the hosts in the listen and advertise URLs of a port."""
    if name == "peer":
        urls = (*config.listen_peer_urls, *config.initial_advertise_peer_urls)
    else:
        urls = (*config.listen_client_urls, *config.advertise_client_urls)
    return list(dict.fromkeys(parse_url(url).host for url in urls))
