"""Parse the values of flags and arguments: durations, integers, ids and pairs."""

from __future__ import annotations

import argparse
import re

from coordinator.cli.errors import BAD_INPUT, CommandError, UsageError
from coordinator.durations import parse_seconds
from coordinator_sdk.files import text_of

_ID_MAX = (1 << 63) - 1
_SECONDS_MAX = 1e13
"""Longer than any real duration, and short enough for a `timedelta` and for 64-bit milliseconds."""


def seconds(text: str) -> float:
    """Parse a duration such as ``5s``, ``1m30s`` or ``7d``; a bare number is seconds."""
    try:
        total = float(text) if re.fullmatch(r"\d+(\.\d*)?", text) else parse_seconds(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is {error}") from None
    if total > _SECONDS_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is too long for a duration")
    return total


def integer(text: str) -> int:
    """Parse a signed 64-bit integer."""
    try:
        number = int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number") from None
    if not -(1 << 63) <= number < 1 << 63:
        raise argparse.ArgumentTypeError(f"{text!r} does not fit in 64 bits")
    return number


def size_bytes(text: str) -> int:
    """Parse a size such as ``1048576`` or ``100MiB``."""
    from coordinator.config import values  # Slow to import: it loads the server's settings.

    try:
        return integer(str(values.size_bytes(text)))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {error}") from None


def pairs(words: list[str]) -> dict[str, str]:
    """Parse ``NAME=VALUE`` pairs."""
    values = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not equals or not name:
            raise UsageError(f"invalid pair {word!r}; expected NAME=VALUE")
        values[name] = value
    return values


def integer_argument(text: str, name: str) -> int:
    """Parse a positional argument as an integer; ``name`` begins the error message."""
    try:
        return integer(text)
    except argparse.ArgumentTypeError as error:
        raise UsageError(f"{name}: {error}") from None


def hexadecimal(text: str, name: str) -> int:
    """Parse a hexadecimal ID; ``name`` is its argument or flag, for the error message."""
    if not re.fullmatch(r"[0-9a-fA-F]+", text) or int(text, 16) > _ID_MAX:
        raise UsageError(f"{name}: {text!r} is not a hexadecimal number from 0 to {_ID_MAX:x}")
    return int(text, 16)


def input_line(data: bytes) -> str:
    """Decode a line of standard input. Invalid UTF-8 becomes surrogates, as in an argument."""
    try:
        return text_of(data, "surrogateescape").removesuffix("\n").removesuffix("\r")
    except ValueError as error:
        raise CommandError(f"standard input: {error}", BAD_INPUT) from None
