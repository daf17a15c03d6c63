"""Reads the names in a certificate."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import ssl

_KINDS = ("DNS", "URI", "email")
"""Kinds of alternative names that can stand for a user; an address is no identity."""


def certificate_names(connection: ssl.SSLObject | ssl.SSLSocket | None) -> tuple[str, ...]:
    """Return the names in the verified certificate of the remote end.

    Args:
        connection: The ``ssl_object`` from `asyncio.BaseTransport.get_extra_info`; None for a
            connection without TLS.

    Returns:
        The common name, then the alternative names that are DNS names, URIs and email addresses,
        in the order of the certificate. The first is empty if there is no common name, or several.
        Empty if the remote end sent no certificate, or one that was not verified.
    """
    # `getpeercert` is also empty for a certificate that was not verified.
    certificate = connection.getpeercert() if connection is not None else None
    return names_of(certificate) if certificate else ()


def names_of(certificate: dict[str, Any]) -> tuple[str, ...]:
    """Return the names in a certificate decoded by `ssl.SSLSocket.getpeercert`."""
    subject = [attribute for names in certificate.get("subject", ()) for attribute in names]
    common = [value for kind, value in subject if kind == "commonName"]
    alternative = [value for kind, value in certificate.get("subjectAltName", ()) if kind in _KINDS]
    return (common[0] if len(common) == 1 else "", *alternative)
