"""Hold a lock or leadership until a signal or while a command runs; show who holds and waits."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.child import Child, Hold, kill_delay
from coordinator.cli.errors import CommandError
from coordinator_sdk.errors import OutcomeUnknown

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from coordinator.cli.command import Context
    from coordinator_sdk import ElectionInfo, LockInfo
    from coordinator_sdk._grants.grants import Grant
    from coordinator_sdk.protocol.elections import ElectionLeader
    from coordinator_sdk.protocol.locks import LockHolder


async def hold(
    context: Context,
    grant: Grant,
    noun: str,
    release: Callable[[], Awaitable[None]],
    announce: Callable[[], None],
    command: Sequence[str],
    environment: Mapping[str, str],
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
        time_limit: Seconds after which the command is stopped.

    Raises:
        CommandError: The grant was lost, or its command had to be stopped.
    """
    name, code, reason = f"{noun} {grant.name!r}", None, ""
    if command:
        code, reason = await _run(context, grant, name, command, environment, time_limit)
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
    time_limit: float | None,
) -> tuple[int, str]:
    """Run a command to its end; return its exit code, and why it was stopped early, if it was."""
    session, kill_after, reason = grant.session, kill_delay(context), ""
    assert session is not None
    request = getattr(grant, "asked_to_leave", asyncio.Event())  # Permits are not handed over.

    async def stop_when_due(kill_after: float) -> None:
        nonlocal reason
        try:
            await asyncio.wait_for(request.wait(), time_limit)
            reason = f"a hand-over was requested: {output.clean(getattr(request, 'reason', ''))}"
        except TimeoutError:
            reason = f"it exceeded its time limit of {time_limit:g} s"
        await child.stop(kill_after)

    hold = Hold(
        grant.lost,
        session.ttl,
        lambda: output.notify(f"{name} was lost: {grant.reason_lost}"),
        # After a forced release, the next holder has started already.
        lambda: session.alive and "--kill-after" in context.flags.given_flags,
    )
    context.signals.catch_for_child()  # A signal during the start is for the command, too.
    async with Child.supervised(command, environment, kill_after, hold=hold) as child:
        stopping = None if kill_after is None else asyncio.create_task(stop_when_due(kill_after))
        try:
            return await child.wait_and_forward(context.signals), reason
        finally:
            if stopping is not None:
                stopping.cancel()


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
