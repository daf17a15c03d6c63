"""The shard worker: one campaign, as in `Elections.run`, for each part that a process is assigned.

A part stops in this order: it admits no more requests, the running ones end, its function is
cancelled and ends, and its lock is released. `Campaign` and `Serving` implement those steps.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import defaultdict
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from .._base.work import call_in_thread
from .._connection.calls import log_crash
from .._connection.losses import is_handled
from .._grants.campaigns import RESTART_SECONDS, RESTART_SECONDS_MAX, Campaign, ask_thread_to_stop
from .._grants.cancel_on_loss import Body
from .._grants.serving import Serving
from .._grants.ticket import HELD
from .._parts.backoff import doubling
from .._workers.worker import Worker
from ..errors import (
    ClientClosed,
    CoordinatorError,
    InvalidRequest,
    LimitDiffers,
    PermissionDenied,
    SessionLost,
)
from ..locks import Lock
from ..protocol._owners import SHARDS
from ..protocol.groups import _WITHDRAWN, part_owner
from ..protocol.services import CRITICAL, DRAINING, MAINTENANCE
from ..protocol.tickets import _SDK_TICKET
from ._shares import WITHDRAWN, ShareMember

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._base.work import Work
    from .._parts.listing import Grants

BATCH = 50
BATCH_SECONDS = 0.01
"""Parts start in batches with this pause, so that thousands of them cannot delay a renewal."""

_log = logging.getLogger("coordinator_sdk")


class Part(Lock, Serving):
    """One part of some shards, as a lock; passed to the function of `Groups.shards`.

    Pass ``guard=part`` to its writes: the cluster refuses them once another process may own it.

    Attributes:
        number: Its number, from 0.
    """

    __module__ = "coordinator_sdk.shares"  # its public import path

    _is_background = True
    number: int
    _member: ShareMember

    @property
    def _place(self) -> tuple[str, int, int]:
        return SHARDS + self._member.name, self._member._parts, self.number

    def _cancel_function(self, task: asyncio.Task[Any]) -> None:
        """Cancel it only once, because a lost session both stops it and is a loss."""
        if isinstance(self._body, Body):
            if is_handled(self.lost):
                return
            self._body.is_cleaning_up = True
        task.cancel()


class _ShardMember(ShareMember):
    """A participant that owns parts only while it gets traffic."""

    def _must_hand_over(self) -> bool:
        return self._instances.are_all((*WITHDRAWN, CRITICAL))


class _WithdrawnMember(ShareMember):
    """Stands for a process that gets no traffic, so that the cluster still knows of its shards."""

    _ticket_prefix = _SDK_TICKET

    def _must_hand_over(self) -> bool:
        # A host that is being drained must hold nothing.
        return not self._instances.are_all((DRAINING, MAINTENANCE, CRITICAL))


class ShardWorker:
    """Takes part in a group, and runs a function for each part that its rank is assigned."""

    def __init__(self, groups: Grants[Any], name: str, parts: int, ttl: float, work: Work) -> None:
        self._groups, self._ttl, self._work = groups, ttl, work
        self._connection = groups._connection
        self._change = asyncio.Event()
        self._member = _ShardMember(groups, name, parts, ttl, self._change.set)
        self._withdrawn = _WithdrawnMember(groups, name + _WITHDRAWN, parts, ttl, self._change.set)
        self._assigned: dict[int, asyncio.Task[None]] = {}
        self._running: set[asyncio.Task[None]] = set()
        """The tasks of all parts, including those that are stopping."""
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        """A lost part may return while its former function is still cleaning up."""

    async def run(self, answered: Callable[[CoordinatorError | None], None]) -> None:
        """Work until the client stops its workers; see `WorkerPart._expect_answer`."""
        following = asyncio.create_task(self._follow(answered))
        worker = Worker(self._connection, following.cancel)
        if worker.is_stopping:
            following.cancel()
        # A second cancellation after the grace period would cut off the functions' cleanup.
        slot = worker.begin(cancel=lambda: None)
        try:
            await asyncio.wait([following])
            log_crash(following)
            self._assign(frozenset())
            await self._member.leave()
            await self._withdrawn.leave()
            if self._running:
                await asyncio.wait(self._running)
        finally:
            following.cancel()
            self._assign(frozenset())
            answered(None)
            slot.end()
            worker.close()

    async def _follow(self, answered: Callable[[CoordinatorError | None], None]) -> None:
        """Keep the running parts equal to the assigned ones."""
        member, pauses = self._member, doubling(RESTART_SECONDS, RESTART_SECONDS_MAX)
        while True:
            self._change.clear()
            self._assign(member.assigned)  # Joining again may take as long as an outage.
            try:
                await member.settle()
                await self._withdrawn.settle()
            except ClientClosed:
                return
            except CoordinatorError as error:
                _log.error("this process takes no part of shards %r: %s", member.name, error)
                is_final = isinstance(error, InvalidRequest | LimitDiffers | PermissionDenied)
                answered(error if is_final else None)
                await pauses.sleep()
                continue
            answered(None)
            pauses.reset()
            self._assign(member.assigned)
            if len(self._assigned) < len(member.assigned):
                await asyncio.sleep(BATCH_SECONDS)
            else:
                await self._change.wait()

    def _assign(self, numbers: frozenset[int]) -> None:
        """Stop all other parts, and start the next batch of these."""
        for number in self._assigned.keys() - numbers:
            self._assigned.pop(number).cancel()
        for number in islice(numbers.difference(self._assigned), BATCH):
            task = self._assigned[number] = asyncio.create_task(self._own(number))
            self._running.add(task)
            task.add_done_callback(self._running.discard)

    async def _own(self, number: int) -> None:
        """Run a part's function whenever its lock is held, until this is cancelled."""
        lead = partial(self._new_part, number)
        campaign = Campaign(self._work, lead, self._connection, is_unattended=True)
        campaign.start_seconds = 0
        async with self._turns[number]:
            with contextlib.suppress(ClientClosed), campaign.workers.campaigning(campaign):
                await campaign.run()

    def _new_part(self, number: int, timeout: float | None) -> Part:
        part = Part(self._groups, f"{self._member.name}/{number}", timeout, self._ttl, None, None)
        part.number, part._member = number, self._member
        part._owner_prefix = part_owner(self._member.owner)
        return part


async def run_in_own_thread(function: Callable[[], object], part: Part) -> None:
    """Run a part's ordinary function. If this is cancelled, ask it to stop, and wait for it."""
    call = asyncio.ensure_future(call_in_thread(function, part.name))
    try:
        await asyncio.wait([call])
    except asyncio.CancelledError:
        ask_thread_to_stop(part, "it is being handed over")
        while not call.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([call])
        if part._state == HELD:  # It only looked lost, and must still be released.
            part.reason_lost = ""
            part.lost.clear()
        if not call.cancelled() and not isinstance(call.exception(), SessionLost | None):
            _log.error("%s failed while it was stopping", part.name, exc_info=call.exception())
        raise
    call.result()
