"""The networks in which the cluster may probe instances, and functions on addresses."""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv6Address, ip_address, ip_network
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence


class Networks:
    """The networks in which instances may be probed.

    Args:
        names: Such as ``10.0.0.0/8``; empty if no probes are allowed.
    """

    def __init__(self, names: Sequence[str]) -> None:
        self._names = names
        self._networks = [ip_network(name) for name in names]

    def __bool__(self) -> bool:
        return bool(self._networks)

    def refusal(self, address: str) -> str:
        """Return why an address must not be dialled; empty if it may be."""
        if not self._networks:
            return "probes are disabled; start the members with --probe-networks to enable them"
        with suppress(ValueError):
            parsed = ip_address(unmapped(address))
            if any(parsed in network for network in self._networks):
                return ""
        return (
            f"{address} is outside the networks allowed by --probe-networks "
            f"{', '.join(self._names)}"
        )


@lru_cache(maxsize=1)
def networks_of(names: tuple[str, ...]) -> Networks:
    """Return the networks of a configuration."""
    return Networks(names)


def is_ip(address: str) -> bool:
    """Return whether an address is an IPv4 or IPv6 address."""
    try:
        ip_address(address)
    except ValueError:
        return False
    return True


def unmapped(address: str) -> str:
    """Unwrap an IPv4-mapped address such as ``::ffff:10.0.0.7``; return others as they are."""
    try:
        parsed = ip_address(address)
    except ValueError:
        return address
    mapped = parsed.ipv4_mapped if isinstance(parsed, IPv6Address) else None
    return str(mapped or parsed)
