"""Finds the certificate authorities through which OpenSSL has verified a connection."""

from __future__ import annotations

import hashlib
import ssl
import sys
import warnings
from collections import OrderedDict
from functools import lru_cache
from typing import Any, Final

from cryptography import x509

from coordinator.net.tls.revocation import CertificateId, id_of, is_root

REMEMBERED_MAX: Final = 20_480
"""The number of sessions that OpenSSL keeps for resumption."""


class VerifiedChains:
    """The issuers of the certificates that a port has seen.

    Python cannot turn off the session cache of TLS 1.2, and a resumed session has no verified
    chain. So the chain of each certificate's last full handshake is remembered.
    """

    def __init__(self) -> None:
        self._issuers: OrderedDict[bytes, tuple[CertificateId, ...]] = OrderedDict()

    def issuers_of(self, connection: ssl.SSLObject | ssl.SSLSocket) -> tuple[CertificateId, ...]:
        """Return the certificates above the remote end's own, except for a trusted root.

        Raises:
            ValueError: They are unknown, or cannot be read.
        """
        digest = hashlib.sha256(connection.getpeercert(binary_form=True) or b"").digest()
        if chain := _verified_chain(connection):
            self._issuers[digest] = _revocable(tuple(chain[1:]))
        elif digest not in self._issuers:
            raise ValueError("its TLS session is too old to be resumed")
        self._issuers.move_to_end(digest)
        if len(self._issuers) > REMEMBERED_MAX:
            self._issuers.popitem(last=False)
        return self._issuers[digest]


def can_read_chains(context: ssl.SSLContext) -> bool:
    """Return whether this Python reveals the verified chains of a server's connections."""
    connection = context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)
    try:
        _verified_chain(connection)
    except AttributeError:
        return False
    return True


def _verified_chain(connection: Any) -> list[bytes]:
    """Return the chain in DER, starting with the remote end's certificate."""
    if sys.version_info >= (3, 13):
        return list(connection.get_verified_chain())
    chain = connection._sslobj.get_verified_chain() or ()
    return [ssl.PEM_cert_to_DER_cert(certificate.public_bytes()) for certificate in chain]


@lru_cache(maxsize=64)
def _revocable(chain: tuple[bytes, ...]) -> tuple[CertificateId, ...]:
    """Return those authorities that a list can revoke; the last in the chain is the trusted one."""
    # Oddities such as a serial number of zero are harmless.
    with warnings.catch_warnings(action="ignore"):
        authorities = [x509.load_der_x509_certificate(each) for each in chain]
        if authorities and is_root(authorities[-1]):
            authorities.pop()
        return tuple(map(id_of, authorities))
