"""Flags and output shared by the commands that send or receive messages."""

from __future__ import annotations

import argparse
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.keys import kv
from coordinator.cli.values import seconds

if TYPE_CHECKING:
    from coordinator.cli.command import Context, Parser
    from coordinator_sdk import TopicMessage, TopicSignal


def add_header_flag(parser: Parser, summary: str = "message header; may be repeated") -> None:
    """Add ``--header`` to a command that sends messages."""
    parser.add_argument("--header", action="append", default=[], metavar="NAME=VALUE", help=summary)


def add_header_filter(parser: Parser) -> None:
    """Add ``--header`` to a command that receives messages."""
    add_header_flag(parser, "receive only messages with this header; may be repeated")


def since(text: str) -> datetime | timedelta:
    """Parse ``--since``: a duration ago, such as ``1h``, or a date with time."""
    try:
        return timedelta(seconds=seconds(text))
    except argparse.ArgumentTypeError:
        pass
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither a duration such as 10m nor a date and time such as "
            "2030-01-31T12:00"
        ) from None


def payload_of(args: list[str]) -> bytes:
    """Return the argument after the topic or, if there is none, standard input."""
    return kv.encode(args[1]) if len(args) > 1 else output.read_input("the payload")


def print_message(context: Context, message: TopicMessage | TopicSignal, label: str) -> None:
    """Print a message as JSON, or its payload after ``label``."""
    if context.is_json:
        output.say_json(message)
        return
    lead = b"" if context.flags.payload_only else f"{output.clean(label)} ".encode()
    output.write(lead + output.shown(message.payload, context.hex) + b"\n")
