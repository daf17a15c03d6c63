"""All workers of one client, which stop together."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import weakref
from typing import TYPE_CHECKING, Protocol

from .._connection.clock import now
from . import sigterm
from .slot import CLEANUP_SECONDS, Slot, enclosing_slots, finish_slots, leave_slots

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from .._connection.connection import ClusterConnection
    from .worker import Worker

DEFAULT_GRACE = 20.0
"""The default grace period in seconds; Kubernetes kills a process 30 s after SIGTERM."""
WITHDRAW_SECONDS = 1.0
"""How long SIGTERM waits for the cluster to confirm that the campaigns have ended."""

_log = logging.getLogger("coordinator_sdk")


class Campaign(Protocol):
    """A running call of `Elections.run`; `_grants.campaigns` implements it."""

    function_name: str

    @property
    def is_in_function(self) -> bool:
        """Whether the function is running."""

    def stop_waiting(self) -> None:
        """Interrupt a pause or a candidacy."""

    def stop_function(self) -> None:
        """Make the function stop, without ending its term."""

    async def withdraw(self) -> None:
        """Leave the election, unless the function still runs; release nothing else."""

    def interrupt_main_thread(self) -> None:
        """Raise from the signal handler, if the function is due to stop."""


class Workers:
    """The workers of one connection.

    Attributes:
        grace: The client's grace period, in seconds.
        slots: The occupied slots of all workers.
        campaigns: The running calls of `Elections.run`; any thread may add or remove one.
        is_terminating: Whether SIGTERM is about to end the process, so that none may lead.
        is_stopping: Whether the workers must take no more items.
        is_closing: Whether they stop because the client is being closed.
        handles_sigterm: Whether SIGTERM stops them; off in programs that do that themselves.
    """

    def __init__(
        self, link: ClusterConnection, grace: float, end_sessions: Callable[[], Awaitable[None]]
    ) -> None:
        self.grace = grace
        self.slots: set[Slot] = set()
        self.campaigns: set[Campaign] = set()
        self.is_terminating = False
        self.is_stopping = False
        self.is_closing = False
        self.handles_sigterm = True
        self._link = weakref.ref(link)
        self._end_sessions = end_sessions
        self._workers: weakref.WeakSet[Worker] = weakref.WeakSet()
        self._has_functions = False
        self._drains = 0
        self._drained = asyncio.Event()
        self._drained.set()
        self._signal_passed = asyncio.Event()
        self._signal_passed.set()

    def add(self, worker: Worker) -> None:
        """Register a worker."""
        self._workers.add(worker)
        self._watch_sigterm()

    def discard(self, worker: Worker) -> None:
        """Unregister a worker."""
        self._workers.discard(worker)
        sigterm.update()

    def expect_workers(self) -> None:
        """Record that tasks have been started which will register workers."""
        self._has_functions = True
        self._watch_sigterm()

    def _watch_sigterm(self) -> None:
        if self.handles_sigterm:
            sigterm.watch(self)

    @contextlib.contextmanager
    def campaigning(self, campaign: Campaign) -> Iterator[None]:
        """Register a campaign for the duration of a ``with``."""
        try:
            self.campaigns.add(campaign)
            if self.handles_sigterm:
                sigterm.watch_campaigns(self)
            yield
        finally:
            self.campaigns.discard(campaign)
            sigterm.update()

    @property
    def has_workers(self) -> bool:
        """Whether there is anything to drain."""
        return bool(self._has_functions or self._workers or self.slots)

    @property
    def is_active(self) -> bool:
        """Whether there is anything for SIGTERM to stop."""
        link = self._link()
        if link is None or link.closed:
            return False
        return self.has_workers or bool(self.campaigns)

    @property
    def running_loop(self) -> asyncio.AbstractEventLoop | None:
        """The event loop of the workers, if it is running and the client is open."""
        link = self._link()
        if link is None or link.closed or not link.is_begun or not link.own_loop.is_running():
            return None
        return link.own_loop

    async def drain(self, grace: float | None = None) -> None:
        """Stop all workers as `Worker.stop` does; the client stays usable."""
        self.is_stopping = True
        self._drains += 1
        self._drained.clear()
        try:
            workers = list(self._workers)
            for worker in workers:
                worker.stop_taking()
            await finish_slots(self.slots, self.grace if grace is None else grace)
            for worker in workers:
                await worker.wait_for_idle_lanes()
        finally:
            self._drains -= 1
            if not self._drains:
                self._drained.set()

    async def drain_for_close(self, grace: float | None) -> None:
        """Drain the workers of a client that is being closed."""
        self.is_closing = True
        await self.drain(grace)
        if grace != 0 and not enclosing_slots():
            # Otherwise the program could exit before its own handler has seen the signal.
            await self._signal_passed.wait()

    @property
    def is_draining(self) -> bool:
        """Whether a grace period is running, or the SIGTERM that began one is still held."""
        # The program's own handler runs before `signal_passed`, and must not wait for that.
        return bool(self._drains) or (sigterm.is_held() and not self._signal_passed.is_set())

    async def wait_until_drained(self) -> None:
        """Wait until no drain is in progress, and no SIGTERM is being held."""
        await self._drained.wait()
        await self._signal_passed.wait()

    # ------------------------------------------------------------- called by `sigterm`

    async def drain_for_signal(self, is_held: bool) -> None:
        """Drain the workers; if the signal is held, readers wait for `signal_passed`."""
        leave_slots()
        if is_held:
            self._signal_passed.clear()
        await self.drain()

    async def stop_campaigns(self, grace: float) -> None:
        """Stop the functions that lead, and give them ``grace`` seconds to clean up."""
        self.is_terminating = True
        deadline = now() + max(grace, CLEANUP_SECONDS)
        while (leading := self._leading()) and now() < deadline:
            for campaign in leading:
                campaign.stop_function()
            await asyncio.sleep(sigterm.POLL_SECONDS)
        for campaign in leading:
            _log.error(
                "%s did not stop after SIGTERM, so this process exits without resigning, and its "
                "successor must wait for the TTL",
                campaign.function_name,
            )

    def _leading(self) -> list[Campaign]:
        return [campaign for campaign in self.campaigns.copy() if campaign.is_in_function]

    async def release(self, had_workers: bool) -> None:
        """End the sessions of a client with workers, or else only its campaigns.

        The program runs until the signal takes effect, and may still rely on its other grants.
        """
        if had_workers and not self._leading():
            await self._end_sessions()
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WITHDRAW_SECONDS):
                await asyncio.gather(*(each.withdraw() for each in self.campaigns.copy()))

    def signal_passed(self) -> None:
        """Record that the program's own handler has got the signal."""
        self.is_terminating = False
        self._signal_passed.set()
