"""Errors about the arguments of a command, named as in its usage line."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from coordinator.cli.errors import UsageError

if TYPE_CHECKING:
    from argparse import Namespace

_WORD = re.compile(r"<[^>]*>|\S+")


def missing(name: str, advice: str = "") -> UsageError:
    """Return the error for an argument or a required flag that was not given."""
    return _error(f"missing argument {name}", advice)


def surplus(word: str, advice: str = "") -> UsageError:
    """Return the error for an argument that the command has no use for."""
    return _error(f"unexpected argument {word!r}", advice)


def conflict(flag: str, other: str) -> UsageError:
    """Return the error for a flag that was given with a flag or an argument that it excludes."""
    return UsageError(f"{flag} and {other} cannot be combined")


def check_count(
    flags: Namespace, words: list[str], least: int, most: int | None, advice: str = ""
) -> None:
    """Check the number of positional arguments.

    Args:
        flags: The parsed command line. If it sets ``hides_args``, no argument is quoted.
        words: The arguments to count.
        least: How many are required. The usage line must begin with their names.
        most: How many are allowed; None for any number.
        advice: What the error should say that the usage line does not.

    Raises:
        UsageError: An argument is missing or surplus; the message names the first one.
    """
    if len(words) < least:
        declared = _WORD.findall(flags.usage_line.partition("[flags]")[2])
        names = [word for word in declared if word != "--"]
        raise missing(names[len(words)], advice)
    if most is not None and len(words) > most:
        if getattr(flags, "hides_args", False):
            raise _error(f"unexpected argument number {most + 1}, which may be a secret", advice)
        raise surplus(words[most], advice)


def _error(problem: str, advice: str) -> UsageError:
    return UsageError(f"{problem}; {advice}" if advice else problem)
