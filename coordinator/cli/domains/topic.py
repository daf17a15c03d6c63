"""The ``topic`` commands: create, publish, subscribe and list."""

from __future__ import annotations

from functools import partial, wraps
from typing import TYPE_CHECKING, Any

from coordinator.cli import output, tables
from coordinator.cli.domains import listing, messages, publishing, signals
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.values import integer, pairs, seconds, size_bytes
from coordinator_sdk.errors import NotFound, TopicTruncated

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import TopicInfo, TopicMessage
    from coordinator_sdk.protocol.topics import TopicGap


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("topic", "publish and subscribe to durable topics")
    summary = "create a topic, or change its retention limits"
    create_flag = group.command("create", create, "<topic>", summary).add_argument
    summary = "create or change the retention rule for matching topics"
    rule_flag = group.command("set-rule", set_rule, "<pattern>", summary).add_argument
    for flag, parse, about in (
        ("--max-age", seconds, "how long to keep messages, e.g. 24h"),
        ("--max-messages", integer, "how many messages to keep"),
        ("--max-bytes", size_bytes, "how many bytes to keep, e.g. 10MiB"),
    ):
        for add_limit in (create_flag, rule_flag):
            add_limit(flag, type=_or_default(parse), help=f"{about}; 0 for no limit, or 'default'")
    rule_flag(
        "--max-idle",
        type=_or_default(seconds),
        help="delete a topic after this long without a publish, e.g. 24h; 0 for never",
    )
    listing.tabular(group.command("rules", rules, "", "list retention rules by precedence"))
    remove_rule = partial(remove, "retention rule", "delete_rule")
    group.command("rm-rule", remove_rule, "<pattern>", "delete a retention rule")
    publishing.add(group)
    summary = "print messages from matching topics as they arrive"
    parser = group.command("subscribe", subscribe, "<pattern>", summary)
    add_flag = parser.add_argument
    add_flag(
        "--start",
        default="latest",
        help="latest, earliest, last (the last message of each topic), or a sequence number",
    )
    add_flag(
        "--since",
        type=messages.since,
        help="start this long ago (e.g. 1h) or at this time (e.g. 2030-01-31T12:00)",
    )
    add_flag("--after-revision", type=integer, help="start after this revision instead")
    add_flag("--count", type=integer, default=0, help="exit after this many messages")
    add_flag("--skip-gaps", action="store_true", help="continue if unread messages were removed")
    add_flag("--payload-only", action="store_true", help="print only payloads")
    add_flag("--name", default="", help="subscription name to show to operators")
    messages.add_header_filter(parser)
    last_parser = group.command("last", last, "[pattern]", "print the last message of each topic")
    last_parser.add_argument("--payload-only", action="store_true", help="print only payloads")
    messages.add_header_filter(last_parser)
    listing.tabular(group.command("ls", ls, "[pattern]", "list the topics that match a pattern"))
    remove_topic = partial(remove, "topic", "delete")
    group.command("rm", remove_topic, "<topic>", "delete a topic and its messages")
    signals.add(group)


def _or_default(parse: Callable[[str], float]) -> Callable[[str], float | str]:
    """Extend the parser of a limit to accept the word ``default``."""

    @wraps(parse)
    def parse_limit(text: str) -> float | str:
        return text if text == "default" else parse(text)

    return parse_limit


def _given_limits(context: Context, *more: str) -> dict[str, Any]:
    return {
        name: None if value == "default" else value
        for name in ("max_age", "max_messages", "max_bytes", *more)
        if (value := getattr(context.flags, name)) is not None
    }


async def create(context: Context) -> None:
    """Create a topic, or change the limits that are given."""
    [topic] = context.arguments(1, 1)
    limits = _given_limits(context)
    async with context.client() as client:
        try:
            await client.topics.get(topic)
            change = "changed"
        except NotFound:
            change = "created"
        result = await client.topics.create(topic, **limits)
        word = change if result.changed else "is unchanged"
        output.answer(context, result, f"topic {output.clean(topic)} {word}")


async def set_rule(context: Context) -> None:
    """Create a retention rule, or change the limits that are given."""
    [pattern] = context.arguments(1, 1)
    async with context.client() as client:
        result = await client.topics.set_rule(pattern, **_given_limits(context, "max_idle"))
    word = "set" if result.changed else "is unchanged"
    output.answer(context, result, f"retention rule {output.clean(pattern)} {word}")


async def remove(noun: str, method: str, context: Context) -> None:
    """Delete a topic or a retention rule, with the given method of `Topics`."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        result = await getattr(client.topics, method)(name)
    if not result.changed:
        raise CommandError(f"{noun} {name!r} does not exist")
    output.answer(context, result, f"{noun} {output.clean(name)} deleted")


async def rules(context: Context) -> None:
    """List the retention rules."""
    async with context.client() as client:
        found = await client.topics.rules(revision=context.revision)
    rows = [
        (
            rule.pattern,
            _retention(rule.retention),
            output.span(rule.max_idle_ms / 1000) if rule.max_idle_ms else "unlimited",
        )
        for rule in found
    ]
    tables.show(context, ("PATTERN", "KEEPS", "MAX IDLE"), rows, found)


def start_of(text: str, after_revision: int | None) -> dict[str, Any]:
    """Parse where a subscription starts."""
    if after_revision is not None:
        return {"start": "revision", "position": after_revision}
    if text in ("latest", "earliest", "last"):
        return {"start": text}
    if text.isascii() and text.isdigit() and int(text) < 1 << 63:
        return {"start": "sequence", "position": int(text)}
    raise UsageError(f"--start {text!r}: expected latest, earliest, last or a sequence number")


async def subscribe(context: Context) -> None:
    """Print messages as they come."""
    flags = context.flags
    [pattern] = context.arguments(1, 1)
    start = start_of(flags.start, flags.after_revision)
    left = flags.count
    async with context.client() as client:
        subscription = client.topics.subscribe(
            pattern,
            on_gap="continue" if flags.skip_gaps else "raise",
            name=flags.name,
            since=flags.since,
            headers=pairs(flags.header),
            **start,
        )
        try:
            async with subscription:
                async for message in subscription:
                    while subscription.gaps:
                        output.notify(gap_notice(subscription.gaps.popleft()))
                    _print(context, message)
                    left -= 1
                    if left == 0:
                        return
        except TopicTruncated as error:
            raise CommandError(f"{error.message}; pass --skip-gaps to continue") from error


def gap_notice(gap: TopicGap) -> str:
    """Explain why a subscription does not continue with the next sequence."""
    if "*" in gap.topic or ">" in gap.topic:
        return f"{output.clean(gap.topic)}: messages of deleted topics may have been missed"
    cause = "retention removed messages before they were read"
    if gap.after_sequence >= gap.first_sequence:
        cause = (
            f"the topic no longer reaches sequence {gap.after_sequence}: a failover lost messages, "
            "or it was restored or recreated"
        )
    return f"{output.clean(gap.topic)}: {cause}; continuing at sequence {gap.first_sequence}"


async def last(context: Context) -> None:
    """Print the last message of each topic."""
    words = context.arguments(0, 1)
    async with context.client() as client:
        for message in await client.topics.last(*words, headers=pairs(context.flags.header)):
            _print(context, message)


def _print(context: Context, message: TopicMessage) -> None:
    messages.print_message(context, message, f"{message.topic} {message.sequence}")


def _row(topic: TopicInfo) -> tuple[object, ...]:
    span = topic.first_sequence, topic.last_sequence
    return topic.topic, topic.messages, *span, topic.bytes, _retention(topic.retention)


def _retention(retention: Any) -> str:
    parts = []
    if retention.max_age_ms:
        parts.append(output.span(retention.max_age_ms / 1000))
    if retention.max_messages:
        parts.append(f"{retention.max_messages} messages")
    if retention.max_bytes:
        parts.append(f"{retention.max_bytes} bytes")
    return ", ".join(parts) or "everything"


ls = listing.ls("topics", ("TOPIC", "MESSAGES", "FIRST", "LAST", "BYTES", "KEEPS"), _row)
