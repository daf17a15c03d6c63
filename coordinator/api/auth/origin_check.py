"""Check the ``Host`` and ``Origin`` headers of requests, against attacks from web pages.

A web page that an operator has open can make the browser send requests anywhere. Two checks
keep it out: the ``Host`` must be an address or a known name, so that a foreign name that was
made to resolve to this machine (DNS rebinding) is refused; and an ``Origin``, which browsers
add to WebSockets and to requests that change something, must be that same host, with the scheme
that it is reached by here, another member of the cluster (its dashboard goes on here when that
member is gone), or allowed. Where a proxy ends TLS, the origin of its pages has to be allowed.

Probes and Prometheus call a member by names and addresses that nobody tells it. What they ask for
is open to everybody and names nothing that is stored, so a page that got it would learn no secret:
`PROBED_PATHS` are answered whatever the ``Host`` says.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from coordinator.config import Config, parse_url
from coordinator_sdk.errors import InvalidRequest, NotApplied, PermissionDenied

_PORTS: Final = {"http": ":80", "https": ":443"}
PROBED_PATHS: Final = frozenset((b"/health", b"/livez", b"/metrics", b"/readyz", b"/version"))
"""What tells how a member is, and nothing of what is stored; so does what lies below them."""


def is_probed(path: bytes) -> bool:
    """Tell whether a path is one of `PROBED_PATHS`, or below one, as single checks are."""
    return b".." not in path and b"/" + path[1:].partition(b"/")[0] in PROBED_PATHS


def host_name(host: str) -> str:
    """Remove the port and the brackets from a ``Host``."""
    if host.startswith("["):
        return host[1:].partition("]")[0].lower()
    return host.partition(":")[0].lower().rstrip(".")


def is_address(name: str) -> bool:
    """Tell whether a name is an IP address."""
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def is_this_machine(address: str) -> bool:
    """Tell whether an address is a loopback address; False for what is no address."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


def is_same_host(origin: str, host: str) -> bool:
    """Tell whether an origin names the host of the request, with any scheme."""
    scheme, _, rest = origin.strip().lower().partition("://")
    default = _PORTS.get(scheme)
    if default is None or not host:
        return False
    return rest.removesuffix(default) == host.strip().lower().removesuffix(default)


def is_same_origin(origin: str, host: str, *, is_tls: bool) -> bool:
    """Tell whether an origin names the host and the scheme of the request."""
    scheme = "https" if is_tls else "http"
    return origin.strip().lower().startswith(f"{scheme}://") and is_same_host(origin, host)


def as_browsers_write(url: str) -> str:
    """Write the URL of a server as the origin of its pages: without the port that goes unsaid."""
    scheme, _, rest = url.strip().lower().rstrip("/").partition("://")
    return f"{scheme}://{rest.removesuffix(_PORTS.get(scheme, ''))}" if rest else scheme


class OriginCheck:
    """Checks requests against the names of this member and the allowed origins.

    Args:
        config: Names the hosts and origins that are allowed.
        members: Gives the client URLs of the members.
    """

    def __init__(self, config: Config, members: Callable[[], Iterable[str]] = tuple) -> None:
        self._members = members
        urls = (*config.listen_client_urls, *config.advertise_client_urls)
        self._hosts = {"localhost", *(parse_url(url).host.lower() for url in urls)}
        # Whoever gives a URL or a port as well means the name.
        self._hosts |= {host_name(host.rpartition("://")[2]) for host in config.allowed_hosts}
        # *.db.example stands for every name below db.example.
        self._domains = tuple(host[1:] for host in self._hosts if host.startswith("*."))
        self._origins = {as_browsers_write(origin) for origin in config.allowed_origins}

    def refusal(
        self,
        hosts: Sequence[str],
        origins: Sequence[str],
        *,
        is_tls: bool,
        needs_host: bool = True,
        is_probe: bool = False,
    ) -> NotApplied | None:
        """Check the headers of a request; gives the error, or None.

        Args:
            hosts: The values of its ``Host`` headers.
            origins: The values of its ``Origin`` headers, if they are to be checked.
            is_tls: Whether it came by TLS.
            needs_host: Whether there must be a host.
            is_probe: Whether it reads one of `PROBED_PATHS`, which any host name may do.
        """
        if len(hosts) > 1 or (needs_host and not hosts):
            return InvalidRequest("host: exactly one Host header is needed", field="host")
        host = hosts[0].strip().lower() if hosts else ""
        if hosts and not is_probe and not self._knows(host_name(host)):
            return PermissionDenied(
                f"host: {host[:200]!r} is no name of this member; --allowed-hosts adds names",
                field="host",
            )
        for origin in origins:
            if not (self.allows(origin) or is_same_origin(origin, host, is_tls=is_tls)):
                return PermissionDenied(
                    f"origin: a page of {origin[:200]!r} may not use this member; "
                    "--allowed-origins adds origins",
                    field="origin",
                )
        return None

    def allows(self, origin: str) -> bool:
        """Tell whether the pages of an origin are allowed, whatever host they turn to."""
        named = as_browsers_write(origin) in self._origins or "*" in self._origins
        return named or self.is_member(origin)

    def is_member(self, origin: str) -> bool:
        """Tell whether an origin is the client URL of a member."""
        origin = as_browsers_write(origin)
        return any(origin == as_browsers_write(url) for url in self._members())

    def is_own(self, origin: str, host: str, *, is_tls: bool) -> bool:
        """Tell whether a page comes from this host, and so may use the dashboard's cookie.

        With another scheme than the connection's it must be named by the settings or be the URL of
        a member: a proxy ends TLS then.
        """
        if is_same_origin(origin, host, is_tls=is_tls):
            return True
        is_named = as_browsers_write(origin) in self._origins or self.is_member(origin)
        return is_named and is_same_host(origin, host)

    def _knows(self, name: str) -> bool:
        # No page can make a browser send somebody else's address as the host.
        if name in self._hosts or "*" in self._hosts or is_address(name):
            return True
        return name.endswith(self._domains)
