"""Check the ``Host`` and ``Origin`` headers of requests, against attacks from web pages.

Any web page that an operator has open can make the browser send requests anywhere. Two checks keep
such requests out. First, the ``Host`` must be an IP address or a known name, which defeats DNS
rebinding. Second, the ``Origin`` that browsers add to WebSockets and unsafe requests must be this
host with this connection's scheme, another member (whose dashboard may fail over to this one), or
an allowed origin. Behind a proxy that terminates TLS, the proxy's origin has to be allowed.

Probes and Prometheus reach a member under names that it does not know, so `PROBED_PATHS` are
answered for any ``Host``. These paths are public and reveal no stored data.
"""

from __future__ import annotations

import ipaddress
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from coordinator.api.field_rules import invalid
from coordinator.config import Config, parse_url
from coordinator_sdk.errors import NotApplied, PermissionDenied

_log = logging.getLogger(__name__)
WARN_EVERY_SECONDS: Final = 10.0
_PORTS: Final = {"http": ":80", "https": ":443"}
PROBED_PATHS: Final = frozenset((b"/health", b"/livez", b"/metrics", b"/readyz", b"/version"))
"""Paths, with their subpaths, that report a member's health and reveal no stored data."""


def is_probed(path: bytes) -> bool:
    """Return whether a path is one of `PROBED_PATHS` or below one, such as a single check."""
    return b".." not in path and b"/" + path[1:].partition(b"/")[0] in PROBED_PATHS


def host_name(host: str) -> str:
    """Remove the port and the brackets from a ``Host``."""
    if host.startswith("["):
        return host[1:].partition("]")[0].lower()
    return host.partition(":")[0].lower().rstrip(".")


def is_address(name: str) -> bool:
    """Return whether a name is an IP address."""
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def is_this_machine(address: str) -> bool:
    """Return whether a string is a loopback IP address."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


def is_same_host(origin: str, host: str) -> bool:
    """Return whether an origin names the host of the request, with any scheme."""
    scheme, _, rest = origin.strip().lower().partition("://")
    default = _PORTS.get(scheme)
    if default is None or not host:
        return False
    return rest.removesuffix(default) == host.strip().lower().removesuffix(default)


def is_same_origin(origin: str, host: str, *, is_tls: bool) -> bool:
    """Return whether an origin names the host and the scheme of the request."""
    scheme = "https" if is_tls else "http"
    return origin.strip().lower().startswith(f"{scheme}://") and is_same_host(origin, host)


def canonical_origin(url: str) -> str:
    """Convert a server's URL to its origin as browsers send it: lowercase, no default port."""
    scheme, _, rest = url.strip().lower().rstrip("/").partition("://")
    return f"{scheme}://{rest.removesuffix(_PORTS.get(scheme, ''))}" if rest else scheme


def _advice(origin: str) -> str:
    if origin == "null":  # Allowing it would admit the sandboxed pages of every site.
        return "serve the page over HTTP, not from a file, and add its origin to --allowed-origins"
    return "add it to --allowed-origins"


class OriginCheck:
    """Checks requests against the names of this member and the allowed origins.

    Args:
        config: Names the hosts and origins that are allowed.
        members: Returns the client URLs of the members.

    Attributes:
        shares_with: The origins whose pages may read HTTP responses.
    """

    def __init__(self, config: Config, members: Callable[[], Iterable[str]] = tuple) -> None:
        self._members = members
        self._last_address = "127.0.0.1"  # Parsing an address for each request is slow.
        urls = (*config.listen_client_urls, *config.advertise_client_urls)
        self._hosts = {"localhost", *(parse_url(url).host.lower() for url in urls)}
        # An allowed host may be given as a URL or with a port; only the name counts.
        self._hosts |= {host_name(host.rpartition("://")[2]) for host in config.allowed_hosts}
        # *.db.example stands for every name below db.example.
        self._domains = tuple(host[1:] for host in self._hosts if host.startswith("*."))
        self._origins = {canonical_origin(origin) for origin in config.allowed_origins}
        self.shares_with = self._origins - {"*", "null"}
        self._warn_at = 0.0

    def refusal(
        self,
        hosts: Sequence[str],
        origins: Sequence[str],
        *,
        is_tls: bool,
        needs_host: bool = True,
        is_probe: bool = False,
    ) -> NotApplied | None:
        """Check the headers of a request; return the error to refuse it with, or None.

        Args:
            hosts: The values of its ``Host`` headers.
            origins: The values of its ``Origin`` headers, if they are to be checked.
            is_tls: Whether the request came over TLS.
            needs_host: Whether a ``Host`` header is required.
            is_probe: Whether it reads one of `PROBED_PATHS`, which any host name may do.
        """
        if len(hosts) > 1 or (needs_host and not hosts):
            return invalid("host", "exactly one Host header is required")
        host = hosts[0].strip().lower() if hosts else ""
        if hosts and not is_probe and not self._is_known_host(host_name(host)):
            return PermissionDenied(
                f"host: {host[:200]!r} is not a name of this member; add it with --allowed-hosts "
                "(--host-whitelist for coordinator-etcd)",
                field="host",
            )
        for origin in origins:
            if not (self.allows(origin) or is_same_origin(origin, host, is_tls=is_tls)):
                self.warn(origin, _advice(origin))
                return PermissionDenied(
                    f"origin: a page from {origin[:200]!r} may not use this member; allow it with "
                    "--allowed-origins",
                    field="origin",
                )
        return None

    def note_read(self, origin: str, host: str) -> None:
        """Warn of a page that sends a safe request, but whose browser will hide the response."""
        if not (origin in self.shares_with or is_same_host(origin, host) or self.is_member(origin)):
            self.warn(origin, _advice(origin))

    def warn(self, origin: str, advice: str) -> None:
        """Log a rejected page, because browsers do not show the reason to the page."""
        if time.monotonic() >= self._warn_at:
            self._warn_at = time.monotonic() + WARN_EVERY_SECONDS
            _log.warning("a page from %r was rejected; %s", origin[:200], advice)

    def allows(self, origin: str) -> bool:
        """Return whether pages of an origin are allowed, whichever host they request."""
        named = canonical_origin(origin) in self._origins or "*" in self._origins
        return named or self.is_member(origin)

    def is_member(self, origin: str) -> bool:
        """Return whether an origin is the client URL of a member."""
        origin = canonical_origin(origin)
        return any(origin == canonical_origin(url) for url in self._members())

    def _is_known_host(self, name: str) -> bool:
        if name in self._hosts or "*" in self._hosts or name == self._last_address:
            return True
        if is_address(name):  # An IP address is safe: DNS rebinding needs a name.
            self._last_address = name
            return True
        return name.endswith(self._domains)
