"""Keep a TLS connection of httpx or httpx2 to the name for which it was verified.

Both libraries reuse a connection for any request with an equal host and port, whatever its
``sni_hostname``. A request for one service could thus reach another that has taken its address.
The pool may belong to the application's own transport, so the name travels in the request's host.
"""

from __future__ import annotations

import functools
from typing import Any


class _NamedHost(bytes):
    """A host that equals another one only if their certificates must carry the same name."""

    name: str

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _NamedHost) and self.name == other.name and super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = bytes.__hash__


@functools.cache
def _with_host_attribute(url_class: type) -> type:
    """Return a subclass of a library's URL in which ``raw_host`` can be assigned."""
    return type(url_class.__name__, (url_class,), {"raw_host": b""})


def require_verified_name(request: Any) -> None:
    """Let a request reuse only the connections that were opened for its ``sni_hostname``."""
    name = request.extensions.get("sni_hostname")
    if name and request.url.scheme == "https":
        host = _NamedHost(request.url.raw_host)
        host.name = name
        url_class: type = type(request.url)
        request.url = _with_host_attribute(url_class)(request.url)
        request.url.raw_host = host
