"""Faults for the clients in the test's own process: partitions, expired sessions, time jumps."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import weakref
from functools import partial
from typing import TYPE_CHECKING, Any

from .._blocking.wrappers import unwrap
from .._connection.connection import ClusterConnection, now
from .._connection.loop_bound import begun_connections
from ..errors import ConnectionLost

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from .. import sync
    from ..client import Client

WAIT_SECONDS = 5.0
"""How long to wait for a client's event loop, which its program may keep busy."""

_cut_off: weakref.WeakSet[ClusterConnection] = weakref.WeakSet()


def connections_to(urls: Collection[str]) -> list[ClusterConnection]:
    """Return the open connections of this process to any of these endpoints."""
    return [
        connection
        for connection in begun_connections()
        if isinstance(connection, ClusterConnection)
        and not connection.closed
        and not connection.own_loop.is_closed()
        and any(endpoint.url in urls for endpoint in connection._rotation.all)
    ]


def renewed_leases(urls: Collection[str]) -> frozenset[int]:
    """Return the leases that clients in this process keep alive, unless they are cut off."""
    return frozenset(
        lease
        for connection in connections_to(urls)
        if connection not in _cut_off
        for lease in list(connection.renewals.by_lease)
    )


def end_leases(urls: Collection[str], leases: Sequence[int]) -> None:
    """Notify the clients that renew these leases that they have ended."""
    for connection in connections_to(urls):
        own = [lease for lease in leases if lease in connection.renewals.by_lease]
        if own and connection not in _cut_off:
            _run_in_loop(
                connection, partial(connection.renewals.answered, own, [0] * len(own), now())
            )


def pass_time(urls: Collection[str], seconds: float) -> None:
    """Advance time for the clients that are cut off, by moving their lease deadlines closer."""

    def shorten(connection: ClusterConnection) -> None:
        for renewal in connection.renewals.by_lease.values():
            renewal.deadline -= seconds
        connection.run_due()

    for connection in connections_to(urls):
        if connection in _cut_off:
            _run_in_loop(connection, partial(shorten, connection))


@contextlib.contextmanager
def cut_off(client: Client | sync.Client) -> Iterator[None]:
    """Cut a client off for the duration of a ``with``, as if its network were down."""
    connection: ClusterConnection = unwrap(client)._connection
    healed = asyncio.Event()
    attempt: Any = connection.connector.try_endpoint

    async def attempt_after_healing(*arguments: Any) -> None:
        await healed.wait()
        await attempt(*arguments)

    connection.connector.try_endpoint = attempt_after_healing  # type: ignore[method-assign,assignment]
    _cut_off.add(connection)
    error = ConnectionLost("the test has partitioned this client from the cluster")
    _run_in_loop(connection, partial(connection.abort, error))
    try:
        yield
    finally:
        _cut_off.discard(connection)
        del connection.connector.try_endpoint
        _run_in_loop(connection, healed.set)


def _run_in_loop(connection: ClusterConnection, work: Callable[[], object]) -> None:
    """Call a function in the event loop of a client, and wait for it."""
    if not connection.is_begun or connection.own_loop.is_closed():
        return
    may_call_here = not connection.own_loop.is_running()
    with contextlib.suppress(RuntimeError):  # No event loop runs in this thread.
        may_call_here |= not connection.is_elsewhere()
    if may_call_here:
        work()
        return
    is_done = threading.Event()

    def do() -> None:
        work()
        is_done.set()

    connection.own_loop.call_soon_threadsafe(do)
    is_done.wait(WAIT_SECONDS)
