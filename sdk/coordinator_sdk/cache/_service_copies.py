"""The local copies of services that a client keeps for its transports, adapters and channels.

Each of those borrows a copy, and has its own picker over it. A loan ends when its borrower drops
it. The copy then stays up to date for the next borrower, until other services need its place.

A copy belongs to one event loop. After a fork, or in a new loop, the client opens new copies, which
start from the contents of the former ones if the cluster is unreachable.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import weakref
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from .._by_name.loans import SERVICES_MAX, Loan, LookupTimedOut
from .._connection.calls import note_failure, start_task
from .._connection.clock import now
from ..errors import ClientClosed, CoordinatorError, PermissionDenied
from ..protocol.services import ServiceDiscover, ServiceHistory
from . import Cache
from ._expiry_picker import ExpiryPicker

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .._by_name.loans import LookupTimeouts, Selection
    from ..client import Client
    from ._copy import InstanceChanges, LocalCopy

CATCH_UP_SECONDS: Final = 1.0
"""How long a new borrower waits for the latest changes, before it uses a copy as it is."""
POLL_SECONDS: Final = 0.05
"""How often a lookup that has outlasted the connect timeout checks for an outage."""
CLOSE_SECONDS: Final = 1.0
"""How long a closing client waits for its copies to be saved."""

_Key = tuple[str, str | None]
"""A service, and the folder in which its copy is saved."""


@dataclass(eq=False)
class _SharedCopy:
    """The copy of one service, the task that opens it, and its current loans."""

    cache: Cache
    opening: asyncio.Task[None]
    loans: weakref.WeakSet[Loan]

    def lend(self, service: str, selection: Selection) -> Loan:
        """Return a loan with a new picker."""
        cache, keep_seconds = self.cache, selection.keep_seconds
        zone, tags, version = selection.zone, selection.tags, selection.version
        if keep_seconds:
            namespace = cache._scope.namespace
            picker = ExpiryPicker(
                service,
                lambda ids: cache._connection.call_unasked(ServiceHistory(namespace, service, ids)),
                keep_seconds,
                zone=zone,
                tags=tags,
                version=version,
            )
            picker.update(cache._copy.frozen_instances(service), cache.revision)
            loan = Loan(picker, cache)
        else:
            loan = Loan(cache.picker(service, zone=zone, tags=tags, version=version), cache)
        self.loans.add(loan)
        return loan

    async def wait_until_usable(self, timeouts: LookupTimeouts) -> None:
        """Wait for current instances; settle for older ones after half of the connect timeout."""
        began = now()
        half = None if timeouts.connect is None else timeouts.connect / 2
        if self.opening.done():
            self._check_opening()
            await self._catch_up(CATCH_UP_SECONDS if half is None else min(half, CATCH_UP_SECONDS))
            return
        await asyncio.wait([self.opening], timeout=half)
        if not self.opening.done() and not self.cache.revision:
            await asyncio.wait([self.opening], timeout=half)
        deadline = math.inf if timeouts.read is None else began + timeouts.read
        while self._expects_instances() and (left := deadline - now()) > 0:
            await asyncio.wait([self.opening], timeout=min(left, POLL_SECONDS))
        if self.opening.done():
            self._check_opening()
        elif not self.cache.revision:
            reason = self.cache._connection.protocol_state.last_error
            raise LookupTimedOut(
                f"the cluster did not answer within the call's timeout, after {now() - began:.2g} s"
                + (f": {reason}" if reason else "")
            )

    def _expects_instances(self) -> bool:
        """Return whether the first instances are still missing, with no sign of an outage."""
        if self.opening.done() or self.cache.revision:
            return False
        connection = self.cache._connection
        return connection.leaderless is None and (
            connection.connected or connection.protocol_state.last_error is None
        )

    def _check_opening(self) -> None:
        if self.opening.cancelled():
            raise ClientClosed("the client has been closed")
        self.opening.result()

    async def _catch_up(self, within: float) -> None:
        """Let a new borrower see what was registered before it asked, as a new copy would."""
        connection = self.cache._connection
        if connection.stands_still:
            return
        scope = self.cache._scope
        read = ServiceDiscover(scope.namespace, scope.services[0])
        try:
            async with asyncio.timeout(within):
                await self.cache.reached((await connection.call_once(read, within)).revision)
        except PermissionDenied:
            raise
        except (CoordinatorError, TimeoutError):
            pass

    def has_instances(self) -> bool:
        """Return whether the service has any instance, which a mistyped name never has."""
        return any(self.cache._copy.services.values())

    async def close(self) -> None:
        """Stop updating the copy, and save it."""
        self.opening.cancel()
        await asyncio.wait([self.opening])
        for picker in _expiry_pickers(self.loans):
            picker.stop()
        await self.cache.close()


def _expiry_pickers(loans: weakref.WeakSet[Loan]) -> Iterator[ExpiryPicker]:
    return (loan.picker for loan in list(loans) if isinstance(loan.picker, ExpiryPicker))


def _update_pickers(
    loans: weakref.WeakSet[Loan], copy: LocalCopy, changes: InstanceChanges
) -> None:
    for picker in _expiry_pickers(loans):
        picker.update(changes, copy.revision)


class ServiceCopies:
    """A client's copies of services; its coroutines run in the client's event loop."""

    def __init__(self) -> None:
        self._copies: dict[_Key, _SharedCopy] = {}
        """The most recently borrowed one comes last."""
        self._former: dict[_Key, Cache] = {}
        """The copies of the parent process or an earlier event loop, until they are replaced."""
        self._closing: set[asyncio.Task[None]] = set()

    def successor(self) -> ServiceCopies:
        """Return the copies for a forked child or another event loop."""
        known = {key: copy.cache for key, copy in self._copies.items() if copy.cache.revision}
        successor = ServiceCopies()
        older = list(self._former.items())
        successor._former = dict(older[-SERVICES_MAX:] if known else older) | known
        return successor

    async def borrow(
        self,
        client: Client,
        service: str,
        selection: Selection,
        timeouts: LookupTimeouts,
        connects: bool,
    ) -> Loan:
        """Borrow the copy of a service; with ``connects``, opening it first connects the client.

        Raises:
            LookupTimedOut: No instances are known within ``timeouts``. The lookup continues.
            CoordinatorError: The lookup has failed.
        """
        key = service, _folder_of(selection)
        copy = self._copies.pop(key, None) or self._add(client, key, selection, connects)
        self._copies[key] = copy
        loan = copy.lend(service, selection)
        try:
            self._evict()
            await copy.wait_until_usable(timeouts)
        except BaseException:
            copy.loans.discard(loan)  # The traceback refers to it.
            raise
        loan.is_provisional = not copy.opening.done()
        return loan

    def _add(self, client: Client, key: _Key, selection: Selection, connects: bool) -> _SharedCopy:
        cache = Cache(client, (), [key[0]], selection.disk)
        opening = asyncio.create_task(
            self._open(client, key, cache, connects), name="coordinator-lookup"
        )
        opening.add_done_callback(note_failure)  # Its borrowers may have stopped waiting.
        copy = _SharedCopy(cache, opening, weakref.WeakSet())
        cache._copy.on_instances = partial(_update_pickers, copy.loans, cache._copy)
        return copy

    async def _open(self, client: Client, key: _Key, cache: Cache, connects: bool) -> None:
        try:
            if (former := self._former.get(key)) is not None:
                cache._start_from(former)
            elif connects:
                await client._connection.reach()
            await cache.open()
        except BaseException:
            if key in self._copies and self._copies[key].cache is cache:
                del self._copies[key]
            raise
        self._former.pop(key, None)

    def _evict(self) -> None:
        """Close surplus copies that nobody borrows: the empty ones first, then the oldest."""
        surplus = len(self._copies) - SERVICES_MAX
        if surplus > 0:
            unused = [key for key, copy in self._copies.items() if not copy.loans]
            unused.sort(key=lambda key: self._copies[key].has_instances())
            for key in unused[:surplus]:
                self._start_closing(key)

    def _start_closing(self, key: _Key) -> None:
        task = start_task(self._copies.pop(key).close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)

    async def save(self, selection: Selection) -> None:
        """Write the unsaved changes of the copies in a borrower's folder."""
        wanted = _folder_of(selection)
        for (_, folder), copy in list(self._copies.items()):
            if folder == wanted and copy.opening.get_loop() is asyncio.get_running_loop():
                await copy.cache._save()

    async def close(self) -> None:
        """Close all copies."""
        for key in list(self._copies):
            self._start_closing(key)
        if self._closing:
            await asyncio.wait(self._closing, timeout=CLOSE_SECONDS)


def _folder_of(selection: Selection) -> str | None:
    if selection.disk is None:
        return None
    with contextlib.suppress(TypeError):  # The cache explains what is wrong with the value.
        return os.fspath(selection.disk)
    return repr(selection.disk)
