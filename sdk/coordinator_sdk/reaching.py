"""Connect to a host with several addresses, some of which may drop every packet.

Follows RFC 8305 ("Happy Eyeballs"): a slow address does not hold up the next one.
"""

from __future__ import annotations

import asyncio
import socket
from functools import partial
from itertools import chain, zip_longest
from typing import TYPE_CHECKING, Any, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

DELAY_S: Final = 0.25
"""How long to wait for an address before trying the next one in parallel."""

T = TypeVar("T")
Address = tuple[socket.AddressFamily, tuple[Any, ...]]


def _socket_api(name: str) -> Any:
    """Return an attribute of `socket` that works in this thread, even under gevent or eventlet."""
    from . import _green  # Loaded only by programs that connect.

    return _green.original("socket", name) if _green.is_in_client_loop() else getattr(socket, name)


async def addresses_of(host: str, port: int) -> list[Address]:
    """Resolve a host; its IPv6 and IPv4 addresses alternate in the result.

    Raises:
        OSError: There is no such host.
    """
    # Pass bytes: for a str, `getaddrinfo` imports the IDNA codec. A child that another thread forks
    # during that import would inherit its lock, and hang in its own lookup.
    name: Any = host.encode() if host.isascii() else host
    look_up = partial(_socket_api("getaddrinfo"), name, port, type=socket.SOCK_STREAM)
    try:
        resolved = look_up(flags=socket.AI_NUMERICHOST)  # A literal address needs no DNS.
    except OSError:
        from ._threads import run_in_thread  # Loaded only by programs that use host names.

        resolved = await run_in_thread(look_up)
    addresses: list[Address] = [(family, sockaddr) for family, _, _, _, sockaddr in resolved]
    first = [address for address in addresses if address[0] == addresses[0][0]]
    others = [address for address in addresses if address[0] != addresses[0][0]]
    return [
        address
        for address in chain.from_iterable(zip_longest(first, others))
        if address is not None
    ]


async def first_of(
    attempts: Iterable[Callable[[], Awaitable[T]]],
    discard: Callable[[T], None],
    delay_s: float = DELAY_S,
) -> T:
    """Return the first success, starting each attempt when the previous one fails or is slow.

    Args:
        attempts: What to try, in this order.
        discard: Cleans up a result that succeeded, but not first.
        delay_s: Seconds after which an attempt counts as slow.

    Raises:
        OSError: All attempts failed; it has their type if they share one.
    """
    pending = list(attempts)
    if len(pending) == 1:
        return await pending[0]()
    running: set[asyncio.Future[T]] = set()
    errors: list[OSError] = []
    try:
        while pending or running:
            if pending:
                running.add(asyncio.ensure_future(pending.pop(0)()))
            done, running = await asyncio.wait(
                running, timeout=delay_s if pending else None, return_when=asyncio.FIRST_COMPLETED
            )
            failures = [error for attempt in done if (error := attempt.exception()) is not None]
            successes = [attempt.result() for attempt in done if attempt.exception() is None]
            for late in successes[1:]:
                discard(late)
            if successes:
                return successes[0]
            for error in failures:
                if not isinstance(error, OSError):
                    raise error
                errors.append(error)
    finally:
        for attempt in running:
            attempt.cancel()
    raise _summary(errors)


def _summary(errors: Sequence[OSError]) -> OSError:
    if len({str(error) for error in errors}) == 1:
        return errors[0]
    kind = type(errors[0]) if len({type(error) for error in errors}) == 1 else OSError
    return kind("; ".join(map(str, errors)) or "no such host")


async def connect(host: str, port: int, *, timeout: float | None = None) -> socket.socket:
    """Return a socket connected to whichever address of a host answers first.

    The ``timeout``, in seconds, starts after the lookup, so slow DNS only delays the connection.

    Raises:
        OSError: No address answers.
    """
    addresses = await addresses_of(host, port)
    attempts = [partial(_open, *address) for address in addresses]
    async with asyncio.timeout(timeout):
        return await first_of(attempts, lambda connection: connection.close())


async def _open(family: socket.AddressFamily, sockaddr: tuple[Any, ...]) -> socket.socket:
    connection: socket.socket = _socket_api("socket")(family, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(connection, sockaddr)
    except BaseException:
        connection.close()
        raise
    return connection
