"""The ``compaction``, ``alarm`` and ``defrag`` commands, with etcdctl's output."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from coordinator.cli import fields, output
from coordinator.cli.cluster import endpoint
from coordinator.cli.errors import ERROR, CommandError, UsageError
from coordinator_sdk import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import Client
    from coordinator_sdk.protocol.maintenance import Alarm

_NUMBERS = {"NOSPACE": 1, "CORRUPT": 2}


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    command = command_set.command(
        "compaction", compact, "<revision>", "discard the history before a revision"
    )
    command.add_argument(
        "--physical", action="store_true", help="wait until the disk space has been reclaimed"
    )
    group = command_set.group("alarm", "list or clear disk space and corruption alarms")
    group.command("list", list_alarms, "", "list the alarms", formats=fields.FORMATS)
    summary = "clear all alarms; an alarm is raised again if its cause persists"
    group.command("disarm", disarm, "", summary, formats=fields.FORMATS)
    command = command_set.command(
        "defrag", defragment, "", "reclaim unused disk space on each endpoint"
    )
    endpoint.cluster_flag(command)
    command.add_argument(
        "--data-dir",
        default="",
        metavar="DIR",
        help="not supported; offline defragmentation is never needed",
    )


async def compact(context: Context) -> None:
    """Compact the history below a revision."""
    [text] = context.arguments(1, 1)
    try:
        revision = int(text)
    except ValueError:
        raise CommandError(f"bad revision {text!r}: expected an integer", ERROR) from None
    async with context.client() as client:
        await client.kv.compact(revision, physical=context.flags.physical)
    output.answer(context, {"revision": revision}, f"compacted revision {revision}")


async def list_alarms(context: Context) -> None:
    """List the alarms."""
    async with context.client() as client:
        _print_alarms(context, client, await client.cluster.alarms())


async def disarm(context: Context) -> None:
    """Clear all alarms.

    A NOSPACE alarm that the cluster raised clears by itself once there is space. One that was
    raised by hand through the etcd API needs this command.
    """
    async with context.client() as client:
        _print_alarms(context, client, await client.cluster.disarm())
        with suppress(CoordinatorError):  # Listing alarms requires another permission.
            for name in sorted({each.alarm for each in await client.cluster.alarms()}):
                output.notify(
                    f"Warning: {name} is still raised because its cause persists; "
                    "`coordctl doctor` shows how to fix it"
                )


def _print_alarms(context: Context, client: Client, alarms: Sequence[Alarm]) -> None:
    if context.write_out == "fields":
        output.say(*fields.head_lines(output.header(client)))
        for alarm in alarms:
            output.say(*fields.lines(MemberID=alarm.member), f'"AlarmType" : {alarm.alarm}', "")
    elif context.is_json:
        listed = [{"memberID": alarm.member, "alarm": _NUMBERS[alarm.alarm]} for alarm in alarms]
        output.confirm(context, client, alarms=listed)
    else:
        output.say(*(f"memberID:{alarm.member} alarm:{alarm.alarm} " for alarm in alarms))


async def defragment(context: Context) -> int:
    """Release the unused disk space of each endpoint."""
    if context.flags.data_dir:
        raise UsageError(
            "--data-dir: offline defragmentation is not needed; a member reclaims space while it "
            "runs"
        )
    endpoints = await endpoint.endpoints_of(context)
    failed = 0
    answers = await endpoint.ask_each(
        context, endpoints, lambda client: client.cluster.defragment()
    )
    for url, answer in answers:
        if isinstance(answer, CoordinatorError):
            failed = ERROR
            output.notify(f"Failed to defragment etcd member[{url}] ({answer})")
        else:
            output.say(f"Finished defragmenting etcd member[{url}]")
    return failed
