"""The ``consumer`` commands: run workers that share messages, and manage their groups."""

from __future__ import annotations

import argparse
import asyncio
from typing import TYPE_CHECKING, Any

from coordinator.cli import output, tables
from coordinator.cli.command import CommandSet, Context, reads
from coordinator.cli.domains import listing, messages
from coordinator.cli.domains.piped import header_variables, require_program, run_piped
from coordinator.cli.values import integer, pairs, seconds
from coordinator_sdk.errors import CoordinatorError, MessageLost

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import Parser
    from coordinator_sdk.protocol.consumers import ConsumerGroupInfo, DeadLetter


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group(
        "consumer", "consumer groups: each message goes to one of many workers"
    )
    summary = "run a command for each message that this worker gets"
    parser = group.command("run", run, "<group> <pattern> -- <command> [arguments]", summary, 2)
    parser.epilog = (
        "The command gets the payload on standard input, and COORD_TOPIC, COORD_SEQUENCE, "
        "COORD_TRIES, the fencing token COORD_MESSAGE_TOKEN, and a header such as customer-id in "
        "COORD_HEADER_CUSTOMER_ID. Exit code 0 acknowledges the message; otherwise it is "
        "redelivered, and after --tries it becomes a dead letter. Any number of workers can run."
    )
    parser.add_argument("--workers", type=integer, default=1, help="concurrent commands")
    parser.add_argument("--count", type=integer, default=0, help="exit after this many messages")
    _add_settings(parser)
    summary = "create a group without workers, or change its settings"
    _add_settings(group.command("set", change, "<group> [pattern]", summary))
    listing.tabular(group.command("ls", ls, "[prefix]", "list the consumer groups"))
    reads(group.command("show", show, "<group>", "show the state and the backlog of a group"))
    listing.tabular(
        group.command("dead", dead, "<group>", "list the messages that nobody could handle")
    )
    _add_start(
        group.command(
            "rewind", rewind, "<group>", "redeliver earlier messages, or skip the backlog"
        )
    )
    group.command("replay", replay, "<group> [letter ...]", "redeliver dead letters")
    group.command("drop", drop, "<group> [letter ...]", "delete dead letters")
    group.command("rm", remove, "<group>", "remove a group; the messages stay")


def _add_settings(parser: Parser) -> None:
    """Add the flags for the settings of a group; omitted ones keep their current value."""
    add_flag = parser.add_argument
    add_flag("--tries", type=integer, help="attempts per message [5]")
    add_flag("--within", type=seconds, help="time limit of each attempt [30s]")
    _add_start(parser)
    add_flag("--ordered-by", metavar="HEADER", help="messages with the same value run in order")
    summary = "protect unhandled messages from retention"
    add_flag("--hold", action=argparse.BooleanOptionalAction, help=summary)
    messages.add_header_filter(parser)


def _add_start(parser: Parser) -> None:
    """Add the flags that choose where a group starts."""
    add_flag = parser.add_argument
    summary = "start with all messages, or only with new ones"
    add_flag("--start", choices=("earliest", "latest"), default="earliest", help=summary)
    add_flag("--since", type=messages.since, help="start at a time, or a duration ago such as 1h")


def _settings(context: Context) -> dict[str, Any]:
    """Convert the flags to the keyword arguments of `Topics.consume`."""
    flags = context.flags
    return {
        "ack_within": flags.within,
        "tries": flags.tries,
        "start": flags.start,
        "ordered_by": flags.ordered_by,
        "since": flags.since,
        "headers": pairs(flags.header) or None,
        "hold": flags.hold,
    }


# ---------------------------------------------------------------- working


async def run(context: Context) -> None:
    """Run a command for each message."""
    usage = (
        "consumer run takes a group and a pattern, then -- and the command: coordctl consumer "
        "run billing 'orders.>' -- ./bill.sh"
    )
    name, pattern, *command = context.arguments_and_command(2, usage)
    require_program(command[0])
    left = context.flags.count or -1  # Below 0 it never reaches 0: no limit.

    async with context.client() as client:
        consumer = client.topics.consume(pattern, group=name, **_settings(context))

        async def work() -> None:
            nonlocal left
            while left:
                left -= 1
                message = await anext(consumer)
                try:
                    async with message:
                        variables = {
                            **header_variables(message.headers),
                            "COORD_TOPIC": message.topic,
                            "COORD_SEQUENCE": str(message.sequence),
                            "COORD_TRIES": str(message.tries),
                            "COORD_MESSAGE_TOKEN": str(message.token),
                        }
                        code, _ = await run_piped(command, message.payload, variables)
                        if code:
                            note = f"exit status {code}"
                            output.notify(
                                f"{output.clean(message.topic)} {message.sequence}: {note}"
                            )
                            await message.retry(reason=note)
                except MessageLost as error:
                    output.notify(output.clean(str(error)))
                except CoordinatorError as error:  # A general failure recurs in `anext`.
                    place = f"{message.topic} {message.sequence}"
                    output.notify(output.clean(f"{place}: not acknowledged: {error}"))

        try:
            async with consumer, asyncio.TaskGroup() as group:
                for _ in range(max(1, context.flags.workers)):
                    group.create_task(work())
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None


async def change(context: Context) -> None:
    """Create a group, or change its settings."""
    usage = "consumer set takes a group and, for a new one, the pattern of its topics"
    name, *pattern = context.arguments(1, 2, usage)
    async with context.client() as client:
        result = await client.consumers.set(name, *pattern, **_settings(context))
    if not result.changed:
        lines = [f"consumer group {name} is unchanged"]
    else:
        lines = result.differences or [f"consumer group {name} is there"]
    output.answer(context, {"name": name, **output.plain(result)}, *map(output.clean, lines))


# ---------------------------------------------------------------- inspecting


def _row(group: ConsumerGroupInfo) -> tuple[object, ...]:
    return group.name, group.pattern, group.under_way, group.members, group.waiting, group.dead


ls = listing.ls(
    "consumers", ("GROUP", "TOPICS", "UNDER WAY", "BUSY MEMBERS", "COME AGAIN", "DEAD"), _row
)


async def show(context: Context) -> None:
    """Show the state of a group, and its backlog in each topic."""
    [name] = context.arguments(1, 1, "consumer show takes the name of a group")
    async with context.client() as client:
        group = await client.consumers.get(name, **context.reading)
        positions = await client.consumers.positions(name)
    value = {**output.plain(group), "positions": output.plain(positions)}

    def lines() -> Iterator[str]:
        yield f"{group.name} has the messages of {group.pattern}"
        for header, value in group.headers.items():
            yield f"  only those with {header}={value}"
        if group.hold:
            yield "  retention leaves what it has still to handle"
        yield f"  {group.under_way} under way, {group.waiting} come again"
        yield f"  busy members: {group.members}"
        if group.dead:
            yield f"  {group.dead} dead letters: coordctl consumer dead {group.name}"
        qualifier = "up to " if group.headers else ""
        for position in positions:
            count = f"{qualifier}{position.behind}" if position.behind else "none"
            yield f"  {position.topic}: {count} to come"

    output.answer(context, value, *map(output.clean, lines()))


async def dead(context: Context) -> None:
    """List dead letters."""
    [name] = context.arguments(1, 1, "consumer dead takes the name of a group")
    async with context.client() as client:
        letters = await client.consumers.dead_letters(name)

    def row(letter: DeadLetter) -> tuple[object, ...]:
        payload = output.decoded(letter.payload[:60])
        since = output.since(letter.died_ms)
        return letter.id, letter.topic, letter.sequence, letter.tries, since, letter.reason, payload

    titles = ("LETTER", "TOPIC", "SEQUENCE", "TRIES", "SINCE", "REASON", "PAYLOAD")
    tables.show(context, titles, list(map(row, letters)), letters)


async def rewind(context: Context) -> None:
    """Move a group to another position."""
    [name] = context.arguments(1, 1, "consumer rewind takes the name of a group")
    flags = context.flags
    async with context.client() as client:
        result = await client.consumers.rewind(name, start=flags.start, since=flags.since)
    value = {"name": name, "revision": result.revision}
    output.answer(context, value, f"consumer group {output.clean(name)} begins anew")


async def replay(context: Context) -> None:
    """Redeliver dead letters."""
    await _change_dead_letters(context, "replay", "come again")


async def drop(context: Context) -> None:
    """Delete dead letters."""
    await _change_dead_letters(context, "drop", "are forgotten")


async def _change_dead_letters(context: Context, verb: str, words: str) -> None:
    usage = f"consumer {verb} takes a group, and letters as `consumer dead` lists them"
    name, *letters = context.arguments(1, 1000, usage)
    async with context.client() as client:
        count = await getattr(client.consumers, verb)(name, letters or None)
        output.answer(context, {"name": name, "count": count}, f"{count} dead letters {words}")


async def remove(context: Context) -> None:
    """Remove a group."""
    [name] = context.arguments(1, 1, "consumer rm takes the name of a group")
    async with context.client() as client:
        result = await client.consumers.remove(name)
        value = {"name": name, "revision": result.revision}
        output.answer(context, value, f"consumer group {output.clean(name)} is removed")
