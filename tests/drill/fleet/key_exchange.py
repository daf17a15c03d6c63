"""Give the processes that a drill starts a costly TLS key exchange, and leave the machine alone."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

from tests.support import production

_OPENSSL_CONF = """\
openssl_conf = modules
[modules]
ssl_conf = contexts
[contexts]
system_default = defaults
[defaults]
Groups = P-521
"""
"""With this curve, a handshake takes about ten times as much processor time as with X25519."""


@contextlib.contextmanager
def costly_key_exchange(scratch: Path) -> Iterator[None]:
    """Restrict the processes that start within the block to a costly key exchange."""
    file = scratch / "openssl.cnf"
    file.write_text(_OPENSSL_CONF)
    with patch.dict(os.environ, OPENSSL_CONF=str(file)):
        yield


def accepts_cheap_key_exchange(url: str) -> bool:
    """Return whether a member completes a handshake with a client that offers only P-256."""
    context = ssl.create_default_context(cafile=production.certificate("ca"))
    context.set_ecdh_curve("prime256v1")
    address = urlsplit(url)
    with socket.create_connection((address.hostname, address.port), timeout=30) as connection:
        try:
            context.wrap_socket(connection, server_hostname=address.hostname).close()
        except (ssl.SSLError, ConnectionResetError):
            return False
    return True
