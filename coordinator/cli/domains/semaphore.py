"""The ``semaphore`` commands: inspect, resize and remove semaphores; force-release permits.

A permit is acquired with `lock NAME --permits LIMIT`.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import reads
from coordinator.cli.domains import listing, waits
from coordinator.cli.errors import UsageError
from coordinator.cli.values import integer_argument

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import SemaphoreInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("semaphore", "inspect and resize semaphores")
    listing.tabular(group.command("ls", ls, "[prefix]", "list the semaphores in use"))
    reads(group.command("show", show, "<name>", "show the permit holders and the queue"))
    summary = "show which resources the holders are waiting for, and who holds those resources"
    group.command("why", partial(waits.why, "semaphores"), "<name>", summary)
    group.command("resize", resize, "<name> <permits>", "change the number of permits")
    group.command(
        "rm", remove, "<name>", "remove a semaphore that has been resized and is no longer in use"
    )
    taking = group.command(
        "force-release",
        force_release,
        "<name> <ticket> --reason <why>",
        "release a holder's permits",
    )
    taking.add_argument("--reason", default="", help="reason to record and to show to the holder")


def _row(info: SemaphoreInfo) -> tuple[object, ...]:
    return info.name, info.limit, info.taken, info.waiting


def lines(info: SemaphoreInfo) -> Iterator[str]:
    """Describe the holders and the waiters of a semaphore."""
    if not info.limit:
        yield f"{info.name} is not in use"
        return
    yield f"{info.name}: {info.taken} of {info.limit} permits taken"
    for holder in info.holders:
        yield (
            f"  {holder.permits} by {output.process(holder)}, owner {holder.owner}, "
            f"token {holder.token}, for {output.since(holder.since_ms)}, ticket {holder.ticket}"
        )
    for place, waiter in enumerate(info.queue, 1):
        yield (
            f"  {place}. {output.process(waiter)} wants {waiter.permits}, owner {waiter.owner}, "
            f"waiting for {output.since(waiter.since_ms)}, ticket {waiter.ticket}"
        )
    if info.waiting > len(info.queue):
        yield f"  and {info.waiting - len(info.queue)} more"


ls = listing.ls("semaphores", ("SEMAPHORE", "PERMITS", "TAKEN", "WAITING"), _row)
show = listing.show("semaphores", lines)
remove = listing.change(
    lambda client, name: client.semaphores.remove(name),
    "semaphore {} removed",
    "semaphore {} does not exist",
    fields=("changed", "revision"),
)


async def resize(context: Context) -> None:
    """Change how many permits a semaphore has."""
    name, limit = context.arguments(2, 2)
    permits = integer_argument(limit, "semaphore resize")
    async with context.client() as client:
        changed = await client.semaphores.resize(name, permits)
        value = {"name": name, "limit": permits, "revision": changed.revision}
        output.answer(context, value, f"semaphore {output.clean(name)} has {permits} permits")


async def force_release(context: Context) -> None:
    """Release the permits of a holder, or cancel a waiter."""
    name, ticket = context.arguments(2, 2, "`semaphore show` lists the tickets")
    reason = context.flags.reason
    if not reason:
        raise UsageError("semaphore force-release needs --reason, which is shown to the holder")
    async with context.client() as client:
        changed = await client.semaphores.force_release(name, ticket, reason)
        value = {"name": name, "ticket": ticket, "revision": changed.revision}
        output.answer(context, value, f"permits of {output.clean(name)} released")
