"""Name lookups for outgoing connections: a lookup never counts against a connection's timeout.

If the first name server is silent, every lookup succeeds, but only after several seconds. A shorter
timeout would discard every answer. The system's resolver has limits of its own, so a lookup always
ends.
"""

from __future__ import annotations

import asyncio
import ssl
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

from coordinator_sdk import reaching

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence

T = TypeVar("T")
Target = tuple[str, int]
"""An IP address and a port."""

_limit: ContextVar[tuple[asyncio.Task[Any] | None, asyncio.Timeout]] = ContextVar("dial_timeout")


@asynccontextmanager
async def dial_timeout(seconds: float) -> AsyncIterator[asyncio.Timeout]:
    """Like `asyncio.timeout`, but the time that this task spends in `resolve` does not count."""
    async with asyncio.timeout(seconds) as limit:
        token = _limit.set((asyncio.current_task(), limit))
        try:
            yield limit
        finally:
            _limit.reset(token)


@contextmanager
def _timeout_paused() -> Iterator[None]:
    # Other tasks inherit the variable, and may outlive the timeout.
    task, limit = _limit.get((None, None))
    deadline = None if limit is None or limit.expired() else limit.when()
    if limit is None or deadline is None or task is not asyncio.current_task():
        yield
        return
    now = asyncio.get_running_loop().time
    remaining = deadline - now()
    limit.reschedule(None)
    try:
        yield
    finally:
        limit.reschedule(now() + remaining)


async def resolve(host: str, port: int) -> list[Target]:
    """Return the addresses of a host. Each lookup has its own thread, so it delays no other.

    Raises:
        OSError: There is no such host, or no name server answers.
    """
    with _timeout_paused():
        addresses = await reaching.addresses_of(host, port)
    return [_target(*address) for _, address in addresses]


def _target(host: str, port: int, _flow: int = 0, scope: int = 0) -> Target:
    return f"{host}%{scope}" if scope else host, port


async def connect_in_order(
    connect: Callable[..., Awaitable[T]],
    targets: Sequence[Target],
    tls: ssl.SSLContext | None,
    name: str,
) -> T:
    """Return a connection to the first target that accepts one.

    Args:
        connect: Takes the arguments of `asyncio.open_connection`.
        targets: The result of `resolve`.
        tls: The context for TLS; None for plain text.
        name: The name that the certificate must have.

    Raises:
        OSError: No target accepts a connection, or TLS fails.
    """
    for number, target in enumerate(targets, 1):
        try:
            return await connect(*target, ssl=tls, server_hostname=name if tls else None)
        except ssl.SSLError:
            raise
        except OSError:
            if number == len(targets):
                raise
    raise OSError(f"{name} does not resolve to an IP address")
