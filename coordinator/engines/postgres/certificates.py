"""Handles the TLS files of a connection where the driver does not treat them as libpq does."""

from __future__ import annotations

import os
import ssl
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping


def require_files(parameters: Mapping[str, str]) -> None:
    """Raise `ValueError`, with its name, for a TLS file that can't be read."""
    for name in ("sslrootcert", "sslcrl", "sslcert", "sslkey"):
        path = parameters.get(name)
        if path and (name, path) != ("sslrootcert", "system"):
            try:
                Path(path).open("rb").close()
            except OSError as error:
                raise ValueError(f"{name} {path}: {error.strerror}") from None


def system_context(parameters: Mapping[str, str]) -> ssl.SSLContext:
    """Build the TLS context for ``sslrootcert=system``. Blocks.

    The driver ignores the other TLS parameters once it gets a context, so they are applied here.
    """
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python 3.13 sets it, but libpq does not.
    context.set_alpn_protocols(["postgresql"])  # sslnegotiation=direct requires it.
    if revoked := parameters.get("sslcrl"):
        context.load_verify_locations(revoked)
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_CHAIN
    if certificate := parameters.get("sslcert") or _default_file("postgresql.crt"):
        key = parameters.get("sslkey") or _default_file("postgresql.key")
        context.load_cert_chain(certificate, key, lambda: parameters.get("sslpassword", ""))
    if version := parameters.get("ssl_min_protocol_version"):
        context.minimum_version = max(context.minimum_version, _tls_version(version))
    if version := parameters.get("ssl_max_protocol_version"):
        context.maximum_version = _tls_version(version)
    return context


def _default_file(name: str) -> str | None:
    path = os.path.expanduser(f"~/.postgresql/{name}")
    return path if os.path.isfile(path) else None


def _tls_version(name: str) -> ssl.TLSVersion:
    try:
        return ssl.TLSVersion[name.replace(".", "_")]
    except KeyError:
        raise ValueError(f"{name} is not a TLS version: use TLSv1.2 or TLSv1.3") from None
