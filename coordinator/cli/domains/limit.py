"""The ``limit`` commands: take units of a rate limit, see who uses them, set another rate."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import reads
from coordinator.cli.domains import listing
from coordinator.cli.values import integer, integer_argument, seconds

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import LimitInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("limit", "use and manage rate limits that all clients share")
    listing.tabular(group.command("ls", ls, "[prefix]", "list the rate limits in use"))
    reads(group.command("show", show, "<name>", "show the rate, the holders and the queue"))
    taking = group.command(
        "take",
        take,
        "<name> <units> --rate <n>",
        "wait until units are available, and consume them",
    )
    taking.epilog = (
        "For example, `coordctl limit take api 1 --rate 10 && curl https://api.example.com` "
        "delays the request until the rate limit allows it."
    )
    taking.add_argument("--rate", type=integer, required=True, help="units per period")
    taking.add_argument("--timeout", type=seconds, help="how long to wait; forever by default")
    setting = group.command(
        "set", change, "<name> <rate>", "set the number of units allowed per period"
    )
    for parser in (taking, setting):
        parser.add_argument("--per", type=seconds, default=1.0, help="the period of the rate")
        parser.add_argument(
            "--burst",
            type=integer,
            help="maximum number of units that can accumulate; defaults to the rate",
        )
    group.command(
        "rm",
        remove,
        "<name>",
        "remove an unused rate limit and its configured rate",
    )


def _rate(info: LimitInfo) -> str:
    return f"{info.rate} per {info.per_ms / 1000:g}s"


def lines(info: LimitInfo) -> Iterator[str]:
    """Describe the rate of a limit, its holders and its waiters."""
    if not info.rate:
        yield f"{info.name} is not in use"
        return
    yield f"{info.name}: {_rate(info)}, burst {info.burst}, {info.free} free"
    for holder in info.holders:
        since = output.since(holder.since_ms)
        yield f"  {holder.units} taken by {output.process(holder)}, {since} ago"
    for place, waiter in enumerate(info.queue, 1):
        since = output.since(waiter.since_ms)
        yield f"  {place}. {output.process(waiter)} wants {waiter.units}, waiting for {since}"
    if info.waiting > len(info.queue):
        yield f"  and {info.waiting - len(info.queue)} more"


ls = listing.ls(
    "limits",
    ("LIMIT", "RATE", "BURST", "FREE", "WAITING"),
    lambda info: (info.name, _rate(info), info.burst, info.free, info.waiting),
)
show = listing.show("limits", lines)
remove = listing.change(
    lambda client, name: client.limits.remove(name),
    "limit {} removed",
    "limit {} does not exist",
    fields=("changed", "revision"),
)


async def take(context: Context) -> None:
    """Take units, waiting until there are enough."""
    name, units = _named_number(context, "<units>")
    flags = context.flags
    async with context.client() as client:
        budget = client.limits.rate(name, flags.rate, per=flags.per, burst=flags.burst)
        async with budget.take(units, timeout=flags.timeout):
            value = {"name": name, "units": units}
    output.answer(context, value, f"{units} units of {output.clean(name)} taken")


async def change(context: Context) -> None:
    """Set the rate of a limit."""
    name, rate = _named_number(context, "<rate>")
    async with context.client() as client:
        await client.limits.resize(name, rate, per=context.flags.per, burst=context.flags.burst)
        info = await client.limits.get(name)
    words = f"limit {output.clean(name)} is {_rate(info)}, burst {info.burst}"
    output.answer(context, info, words)


def _named_number(context: Context, number_name: str) -> tuple[str, int]:
    name, number = context.arguments(2, 2)
    return name, integer_argument(number, number_name)
