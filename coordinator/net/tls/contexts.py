"""Makes the SSL contexts of a port: one for incoming and one for outgoing connections."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Final

from coordinator.config.suites import openssl_ciphers
from coordinator_sdk.trust import readable_pem

if TYPE_CHECKING:
    from coordinator.net.tls.ports import TlsPort

_VERSIONS: Final = {
    "TLS1.2": ssl.TLSVersion.TLSv1_2,
    "TLS1.3": ssl.TLSVersion.TLSv1_3,
    "": ssl.TLSVersion.MAXIMUM_SUPPORTED,
}


def server_context(port: TlsPort) -> ssl.SSLContext:
    """Build the context for incoming connections.

    Raises:
        OSError: A file can't be used.
        ValueError: The key is encrypted.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _set_up(context, port)
    if port.ca_file:
        context.verify_mode = ssl.CERT_REQUIRED
        # A resumed session skips the certificate check, though it may have expired since.
        context.options |= ssl.OP_NO_TICKET
        context.num_tickets = 0
    return context


def client_context(port: TlsPort) -> ssl.SSLContext:
    """Build the context for outgoing connections, which present the same certificate.

    Raises:
        OSError: A file can't be used.
        ValueError: The key is encrypted.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _set_up(context, port)
    if not port.ca_file:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def _set_up(context: ssl.SSLContext, port: TlsPort) -> None:
    context.minimum_version = _VERSIONS[port.min_version]
    context.maximum_version = _VERSIONS[port.max_version]
    if port.suites and (ciphers := openssl_ciphers(port.suites)):
        context.set_ciphers(ciphers)
    if port.alpn:
        context.set_alpn_protocols(list(port.alpn))
    with readable_pem(port.cert_file) as cert, readable_pem(port.key_file) as key:
        context.load_cert_chain(cert, key, _no_passphrase)
    if port.ca_file:
        with readable_pem(port.ca_file) as ca:
            context.load_verify_locations(ca)
        # As in Go, every certificate in the file is trusted, even an intermediate one.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def _no_passphrase() -> str:
    """Keep OpenSSL from asking at the terminal."""
    raise ValueError("the key is encrypted; remove its passphrase")
