"""The address under which other hosts reach this one."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import ipaddress
import logging
import socket
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

CHECK_SECONDS: Final = 5.0
"""How often the agent checks that this host still has its detected address."""
logger = logging.getLogger("coordinator.agent")


def is_private_to_host(address: str) -> bool:
    """Return whether an address means a different machine to each host that uses it."""
    try:
        ip = ipaddress.ip_address(address.strip("[]"))
    except ValueError:
        return address.lower().rstrip(".") == "localhost"
    ip = getattr(ip, "ipv4_mapped", None) or ip
    return ip.is_loopback or ip.is_unspecified


def _sources(host: str | None) -> Iterator[str]:
    """Yield the local address of the route to each address of a host; this sends it nothing."""
    try:
        places = socket.getaddrinfo(host, 1, type=socket.SOCK_DGRAM)
    except (OSError, UnicodeError):
        return
    for family, kind, _, _, place in places:
        try:
            with socket.socket(family, kind) as route:
                route.connect(place)
                yield str(route.getsockname()[0])
        except OSError:
            continue


def address_facing(endpoints: tuple[str, ...]) -> str:
    """Return the local address of a route to a member; empty if there is none.

    A member's host often resolves its own name to a loopback address, so other routes come first.
    """
    fallback = ""
    for endpoint in endpoints:
        for source in _sources(urlsplit(endpoint).hostname):
            if not is_private_to_host(source):
                return source
            fallback = fallback or source
    return fallback


def _is_assigned(address: str) -> bool:
    # Binding would succeed for any address where `ip_nonlocal_bind` is set, as beside keepalived.
    return address in _sources(address)


@functools.lru_cache(maxsize=1)
def _spans_hosts(urls: tuple[str, ...]) -> bool:
    addresses = set()
    for url in urls:
        with contextlib.suppress(OSError, UnicodeError):
            addresses.add(str(socket.getaddrinfo(urlsplit(url).hostname, 1)[0][4][0]))
    routable = [address for address in addresses if not is_private_to_host(address)]
    # A single foreign address may be this host's own, behind NAT or in a container.
    return len(routable) > 1 and not all(map(_is_assigned, routable))


class HostAddress:
    """The advertised address: the one that was given, or else one that follows the host's network.

    Args:
        value: The first address.
        endpoints: The members toward which it was detected; empty if it was given.

    Attributes:
        value: The current address.
    """

    def __init__(self, value: str, endpoints: tuple[str, ...] = ()) -> None:
        self.value = value
        self._endpoints = endpoints

    async def check(self, members: tuple[str, ...]) -> None:
        """Refuse a detected loopback address if the members' URLs lead to several hosts."""
        is_suspect = self._endpoints and is_private_to_host(self.value)
        if is_suspect and await asyncio.to_thread(_spans_hosts, members):
            raise InvalidRequest(
                f"the cluster has other hosts, which cannot reach {self.value}: "
                "start the agent with --advertise"
            )

    async def follow(self, on_change: Callable[[], None]) -> None:
        """Warn about an unusable address, and replace a detected one, until cancelled."""
        self._warn_if_unusable()
        is_missing = False
        while self._endpoints:
            await asyncio.sleep(CHECK_SECONDS)
            was_missing, is_missing = is_missing, not _is_assigned(self.value)
            if not is_missing and not is_private_to_host(self.value):
                continue
            found = await asyncio.to_thread(address_facing, self._endpoints)
            if found and found != self.value and not is_private_to_host(found):
                logger.warning("this host's address has changed from %s to %s", self.value, found)
                self.value, is_missing = found, False
                on_change()
            elif is_missing and not was_missing:
                logger.error(
                    "this host no longer has the advertised address %s, and no other address "
                    "reaches the cluster; its services cannot be called",
                    self.value,
                )

    def _warn_if_unusable(self) -> None:
        if is_private_to_host(self.value):
            logger.warning(
                "other hosts cannot reach this host's services at the advertised address %s; "
                "set --advertise to an address that they can use",
                self.value,
            )
