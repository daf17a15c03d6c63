"""Hold a lock or leadership until a signal or while a command runs; show who holds and waits."""

from __future__ import annotations

import asyncio
import math
import time
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.child import Child, Hold, kill_delay
from coordinator.cli.errors import CommandError
from coordinator.cli.process_tree import POLL_SECONDS
from coordinator_sdk._internal import ticket_of
from coordinator_sdk.errors import CoordinatorError, OutcomeUnknown

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from coordinator.cli.command import Context
    from coordinator_sdk import ElectionInfo, LockInfo
    from coordinator_sdk._grants.grants import Grant
    from coordinator_sdk.protocol.elections import ElectionLeader
    from coordinator_sdk.protocol.locks import LockHolder

KILL_MARGIN_SECONDS = 0.5
"""How long before a hand-over's deadline a command is killed; the request takes time to arrive."""
READ_SECONDS = 0.5
"""How long it may take to read whether a successor still waits."""


async def hold(
    context: Context,
    grant: Grant,
    noun: str,
    release: Callable[[], Awaitable[None]],
    announce: Callable[[], None],
    command: Sequence[str],
    environment: Mapping[str, str],
    count_waiters: Callable[[], Awaitable[int]],
    time_limit: float | None = None,
) -> int | None:
    """Hold a grant until a signal or while a command runs, then release it.

    Args:
        context: The invocation.
        grant: The lock, permit or leadership.
        noun: Its kind, for messages.
        release: Releases the grant.
        announce: Prints that it is held; called only without a command.
        command: The command to run; empty to wait for a signal.
        environment: Variables that describe the grant to the command.
        count_waiters: Reads how many others wait for it.
        time_limit: Seconds after which the command is stopped.

    Raises:
        CommandError: The grant was lost, or its command had to be stopped.
    """
    name, code, reason = f"{noun} {grant.name!r}", None, ""
    if command:
        code, reason = await _run(
            context, grant, name, command, environment, count_waiters, time_limit
        )
        if grant.lost.is_set():
            end = "continued without it" if context.flags.on_lost == "ignore" else "was stopped"
            raise CommandError(f"{name} was lost, and {command[0]!r} {end}")
    else:
        await wait_for_signal(context, grant.lost, announce)
        if grant.lost.is_set():
            raise CommandError(f"{name} was lost: {grant.reason_lost}")
    try:
        await release()
    except OutcomeUnknown:
        output.notify("Warning: the cluster is unreachable; the grant expires with its TTL")
    if reason:
        raise CommandError(f"{name} was given up, and {command[0]!r} was stopped: {reason}")
    if code:
        output.notify(f"Error: exit status {code}")
    return code


async def _run(
    context: Context,
    grant: Grant,
    name: str,
    command: Sequence[str],
    environment: Mapping[str, str],
    count_waiters: Callable[[], Awaitable[int]],
    time_limit: float | None,
) -> tuple[int, str]:
    """Run a command to its end; return its exit code, and why it was stopped early, if it was."""
    session, kill_after, reason = grant.session, kill_delay(context), ""
    assert session is not None

    async def stop_at_time_limit(kill_after: float) -> None:
        nonlocal reason
        if time_limit is not None:
            await asyncio.sleep(time_limit)
            reason = reason or f"it exceeded its time limit of {time_limit:g} s"
            await child.stop(kill_after)

    async def stop_for_hand_over(kill_after: float) -> None:
        nonlocal reason
        request = getattr(grant, "asked_to_leave", None)  # Permits are not handed over.
        hand_over, kill_at = 0, math.inf  # A member of 0.15.0 reports no hand-over.
        is_awaited = True
        while request is not None and await request.wait():
            ticket = ticket_of(request)
            if ticket.hand_over != hand_over:  # Each request restarts the time.
                hand_over, within = ticket.hand_over, ticket.within_ms / 1000 or math.inf
                kill_at = time.monotonic() + within - KILL_MARGIN_SECONDS
                is_awaited = True
            if (left := kill_at - time.monotonic()) <= kill_after + READ_SECONDS:
                if is_awaited := await may_be_awaited(count_waiters, is_awaited, left):
                    reason = reason or f"a hand-over was requested: {output.clean(request.reason)}"
                    await child.stop(max(min(kill_at - time.monotonic(), kill_after), 0))
                    return
            await asyncio.sleep(POLL_SECONDS)

    hold = Hold(
        grant.lost,
        session.ttl,
        lambda: output.notify(f"{name} was lost: {grant.reason_lost}"),
        # After a forced release, the next holder has started already.
        lambda: session.alive and "--kill-after" in context.flags.given_flags,
    )
    context.signals.catch_for_child()  # A signal during the start is for the command, too.
    async with Child.supervised(command, environment, kill_after, hold=hold) as child:
        stops = stop_at_time_limit, stop_for_hand_over
        tasks = [asyncio.create_task(stop(kill_after)) for stop in stops if kill_after is not None]
        try:
            return await child.wait_and_forward(context.signals), reason
        finally:
            for task in tasks:
                task.cancel()


async def may_be_awaited(
    count_waiters: Callable[[], Awaitable[int]], was_awaited: bool, seconds_left: float
) -> bool:
    """Return whether a successor may be waiting; without one, a hand-over lets the holder stay.

    A failed read repeats the previous answer, as long as there is time for another read.
    """
    try:
        async with asyncio.timeout(READ_SECONDS):
            return await count_waiters() > 0
    except (CoordinatorError, TimeoutError):
        return was_awaited or seconds_left <= 3 * READ_SECONDS


async def wait_for_signal(
    context: Context, lost: asyncio.Event, announce: Callable[[], None]
) -> None:
    """Wait for a signal or for ``lost``; signals are already caught when ``announce`` runs."""
    signals = context.signals.catch()
    announce()
    waits = [asyncio.ensure_future(signals.get()), asyncio.ensure_future(lost.wait())]
    await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for wait in waits:
        wait.cancel()


def row(
    info: LockInfo | ElectionInfo, holder: LockHolder | ElectionLeader | None, note: str
) -> tuple[object, ...]:
    """Build a table row: name, token, holder, age, number of waiters, and a note."""
    assert holder is not None, "only what is held is listed"
    since = output.since(holder.since_ms)
    return info.name, holder.token, output.process(holder), since, info.waiting, note
