"""The ``group`` commands: list groups, show their members and barrier, and remove a member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import reads
from coordinator.cli.domains import listing
from coordinator.cli.errors import UsageError
from coordinator_sdk.protocol.groups import RESERVE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import GroupInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("group", "inspect groups, their ranks and their barriers")
    listing.tabular(group.command("ls", ls, "[prefix]", "list the groups that have participants"))
    reads(
        group.command(
            "show",
            show,
            "<name>",
            "list the participants and show which of them are waiting at the barrier",
        )
    )
    removing = group.command(
        "remove", remove, "<name> <ticket> --reason <why>", "remove a participant"
    )
    removing.add_argument(
        "--reason", default="", help="reason to record and to show to the participant"
    )


def _row(info: GroupInfo) -> tuple[object, ...]:
    barrier = f"{info.barrier} {info.arrived}/{info.members}".strip() if info.arrived else "-"
    return info.name, info.members, info.size or "any", info.generation or "-", barrier


def lines(info: GroupInfo) -> Iterator[str]:
    """Describe the members of a group by rank, and who is missing at the barrier."""
    if not info.members:
        yield f"{info.name} has no participants"
        return
    wanted = f" of {info.size}" if info.size else ""
    state = f"generation {info.generation}" if info.generation else "waiting for the others"
    yield f"{info.name}: {info.members}{wanted} members, {state}"
    if info.arrived:
        yield f"  {info.arrived} waiting at barrier {info.barrier!r}"
    for member in info.places:
        barrier, place = "", "in reserve" if member.rank == RESERVE else f"rank {member.rank}"
        if info.arrived and member.rank != RESERVE:
            barrier = (
                ", waiting at the barrier" if member.has_arrived else (", not yet at the barrier")
            )
        yield (
            f"  {place}: {output.process(member)}, owner {member.owner}, "
            f"for {output.since(member.since_ms)}, ticket {member.ticket}{barrier}"
        )


ls = listing.ls("groups", ("GROUP", "MEMBERS", "SIZE", "GENERATION", "BARRIER"), _row)
show = listing.show("groups", lines)


async def remove(context: Context) -> None:
    """Remove a member from its group, for example one that hangs."""
    name, ticket = context.arguments(2, 2, "`group show` lists the tickets")
    reason = context.flags.reason
    if not reason:
        raise UsageError("group remove needs --reason, which is shown to the participant")
    async with context.client() as client:
        changed = await client.groups.remove(name, ticket, reason)
        value = {"name": name, "ticket": ticket, "revision": changed.revision}
        output.answer(context, value, f"participant removed from {output.clean(name)}")
