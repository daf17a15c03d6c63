"""Bind the sockets to which other members connect."""

from __future__ import annotations

import errno
import socket
from typing import TYPE_CHECKING, Any

from coordinator.net.peers.errors import CannotListenForPeers

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Address

BACKLOG = 128


def bind(addresses: Sequence[Address]) -> list[tuple[Address, socket.socket]]:
    """Bind every address, without listening yet: until then, connections are refused.

    Returns:
        The sockets, each with its configured address.

    Raises:
        CannotListenForPeers: An address is in use, or does not belong to this machine.
    """
    bound: list[tuple[Address, socket.socket]] = []
    for address in addresses:
        try:
            bound += [(address, listener) for listener in bind_address(address, addresses)]
        except OSError as error:
            for _, listener in bound:
                listener.close()
            raise cannot_listen(address, error) from error
    return bound


def bind_address(address: Address, configured: Sequence[Address] = ()) -> list[socket.socket]:
    """Bind an address; as in Go, ``[::]`` means all addresses, including those of IPv4.

    IPv4 gets its own socket, so that its clients don't appear with IPv4-mapped IPv6 addresses.

    Args:
        address: Where to listen.
        configured: All listen addresses. If one is IPv4 with the same port, ``[::]`` covers only
            IPv6.

    Raises:
        OSError: The address is in use, or does not belong to this machine.
    """
    addresses = socket.getaddrinfo(
        address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )
    # A name such as localhost may resolve to both families; IPv4 is enough.
    family, _, _, _, socket_address = min(addresses, key=lambda info: info[0] != socket.AF_INET)
    is_everything = family == socket.AF_INET6 and socket_address[0] == "::"
    try:
        bound = [_bound(family, socket_address)]
    except OSError as error:
        if not is_everything or error.errno != errno.EAFNOSUPPORT:
            raise
        return [_bound(socket.AF_INET, ("0.0.0.0", address.port))]  # This machine has no IPv6.
    if is_everything and not _has_ipv4(address.port, configured):
        try:
            bound.append(_bound(socket.AF_INET, ("0.0.0.0", bound[0].getsockname()[1])))
        except OSError as error:
            if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                bound[0].close()
                raise
    return bound


def _has_ipv4(port: int, addresses: Sequence[Address]) -> bool:
    return port > 0 and any(
        address.port == port and ":" not in address.host for address in addresses
    )


def _bound(family: int, socket_address: Any) -> socket.socket:
    # Without the protocol, asyncio leaves Nagle's algorithm on, which delays replies by 40 ms.
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        listener.setblocking(False)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(socket_address)
    except OSError:
        listener.close()
        raise
    return listener


def cannot_listen(address: Address, error: OSError) -> CannotListenForPeers:
    """Make the error that says why an address can't be listened on, and what to do."""
    return CannotListenForPeers(
        f"cannot listen on {address}: {error.strerror or error}. Stop the process that uses it, "
        "or choose another address with --listen-peer-urls"
    )
