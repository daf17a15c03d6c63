"""The ``at`` command: run a listing as of a past revision or time."""

from __future__ import annotations

import argparse
import time
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from coordinator.cli import ignored_flags
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.global_flags import context_of
from coordinator.cli.values import seconds

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.cli.command import CommandSet, Context, Parser

USAGE = "<revision | 10m | 2030-01-31T12:00> <command …>"


def add(command_set: CommandSet, build: Callable[[], Parser]) -> None:
    """Add the command; ``build`` returns the parser of all commands."""
    summary = "run a get, ls or show command at a past revision or time"
    parser = command_set.command("at", partial(at, build), USAGE, summary)
    parser.is_raw = True
    parser.epilog = (
        "A plain number is a revision, and a duration is relative to now (10m means 10 minutes "
        "ago). A timestamp is in local time unless it includes a time zone. You can run get, or "
        "any ls or show command that reads stored state, such as lock ls or service show."
    )


async def at(build: Callable[[], Parser], context: Context) -> int | None:
    """Run a listing as of a revision or a time."""
    words = context.arguments(2, None)
    parsed, _ = build().parse_known_args(words[1:], _globals(context.flags))
    if not getattr(parsed, "reads_past", False):
        raise UsageError(
            "at: this command cannot read past state; use `get`, or an `ls` or `show` command "
            "such as `lock ls`"
        )
    inner = context_of(parsed)
    inner.signals, inner.credential = context.signals, context.credential
    if context.srv_domain:
        inner.endpoints = context.endpoints
    inner.revision = await _revision(inner, words[0])
    context.flags.usage_line = parsed.usage_line  # Further errors concern the inner command.
    ignored_flags.refuse(inner)
    return await inner.run()


def _globals(flags: argparse.Namespace) -> argparse.Namespace:
    command_specific = {"args", "dashed", "run", "text_args", "formats"}
    return argparse.Namespace(
        **{name: v for name, v in vars(flags).items() if name not in command_specific}
    )


async def _revision(context: Context, text: str) -> int:
    if text.isascii() and text.isdigit():
        if not 0 < int(text) < 1 << 63:
            raise UsageError(f"at: {text} is not a revision; revisions are positive")
        return int(text)
    moment = moment_of(text, time.time())
    async with context.client() as client:
        result = await client.cluster.revision_at(moment)
    if not result.revision:
        raise CommandError(f"at: the retained history starts after {text}")
    return result.revision


def moment_of(text: str, now: float, label: str = "at") -> float:
    """Parse a duration ago, or a date with time, to Unix time."""
    try:
        return now - seconds(text.removeprefix("-"))
    except argparse.ArgumentTypeError:
        pass
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        raise UsageError(
            f"{label}: {text!r} is not a revision, a duration such as 10m, or a date and time "
            "such as 2030-01-31T12:00"
        ) from None
