"""The ``latch`` command: arrive, wait for the others, and see who is missing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import reads
from coordinator.cli.domains import listing
from coordinator.cli.values import seconds
from coordinator_sdk._connection.process import process_facts

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import LatchInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("latch", "use latches, which open once all parties have arrived")
    listing.tabular(
        group.command("ls", ls, "[prefix]", "list the latches at which a party has arrived")
    )
    reads(group.command("show", show, "<name>", "show who has arrived, and who is missing"))
    usage = "<name> <count, or comma-separated names>"
    arriving = group.command(
        "arrive", arrive, f"{usage} [party]", "record that a party has arrived"
    )
    arriving.epilog = (
        "The party is this host by default. A party that arrives twice is counted once."
    )
    arriving.add_argument(
        "--expire-after", type=seconds, help="remove the latch this long after its last arrival"
    )
    waiting = group.command("wait", wait, usage, "wait until all parties have arrived")
    waiting.add_argument("--timeout", type=seconds, help="how long to wait; forever by default")
    group.command("reset", reset, "<name>", "clear the arrivals, which closes the latch")
    group.command("rm", remove, "<name>", "remove a latch and its arrivals")


def _row(info: LatchInfo) -> tuple[object, ...]:
    return info.name, info.arrived, info.count, "open" if info.opened else "closed"


def lines(info: LatchInfo) -> Iterator[str]:
    """Describe who has arrived at a latch, and who is missing."""
    if not info.count:
        yield f"{info.name}: no arrivals"
        return
    state = f"open since revision {info.opened}" if info.opened else "closed"
    yield f"{info.name}: {info.arrived} of {info.count} have arrived, {state}"
    for arrival in info.arrivals:
        yield f"  {arrival.party}, {output.since(arrival.since_ms)} ago"
    if info.missing:
        yield f"  missing: {', '.join(info.missing)}"


ls = listing.ls("latches", ("LATCH", "ARRIVED", "OF", "STATE"), _row)
show = listing.show("latches", lines)
reset = listing.change(
    lambda client, name: client.latches.reset(name), "{}: closed again", "{}: no party had arrived"
)
remove = listing.change(
    lambda client, name: client.latches.remove(name), "{}: removed", "{}: no party had arrived"
)


def _parties(text: str) -> int | Iterable[str]:
    return int(text) if text.isdecimal() else text.split(",")


async def arrive(context: Context) -> None:
    """Arrive at a latch."""
    name, parties, *party = context.arguments(2, 3)
    async with context.client() as client:
        expire_after = context.flags.expire_after
        latch = client.groups.latch(name, _parties(parties), expire_after=expire_after)
        result = await latch.arrive(party[0] if party else process_facts()[1])  # The host.
    line = f"{output.clean(name)}: {result.arrived} of {result.count} have arrived"
    output.answer(context, result, line)


async def wait(context: Context) -> None:
    """Wait until a latch is open."""
    name, parties = context.arguments(2, 2)
    async with context.client() as client:
        await client.groups.latch(name, _parties(parties)).wait(timeout=context.flags.timeout)
