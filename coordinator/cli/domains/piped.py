"""Run a command that gets a payload on standard input."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
from typing import TYPE_CHECKING

from coordinator.cli.child import NOT_EXECUTABLE, Child, Hold, not_found
from coordinator.cli.errors import CommandError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

KILL_AFTER_SECONDS = 5.0
"""How long a command that is being stopped may ignore SIGTERM before it is killed."""


def require_program(program: str) -> None:
    """Check that a program can be executed, before any message is taken for it.

    Raises:
        CommandError: It cannot be started.
    """
    if shutil.which(program) is None:
        if os.path.dirname(program) and os.path.exists(program):
            raise CommandError(f"{program}: cannot be executed", NOT_EXECUTABLE)
        raise not_found(program)


def header_variables(headers: Mapping[str, str]) -> dict[str, str]:
    """Convert message headers to environment variables, in the style of CGI.

    A variable can't contain a zero byte, which release 0.5 could store; it is replaced by U+FFFD.
    """
    return {
        f"COORD_HEADER_{re.sub('[^A-Z0-9]', '_', name.upper())}": value.replace("\0", "\ufffd")
        for name, value in headers.items()
    }


async def run_piped(
    command: Sequence[str],
    payload: bytes,
    environment: Mapping[str, str],
    *,
    wants_output: bool = False,
    hold: Hold | None = None,
) -> tuple[int, bytes]:
    """Run a command with a payload; it is stopped if the caller is cancelled.

    Args:
        command: The command, with its arguments.
        payload: Its standard input.
        environment: Additional environment variables.
        wants_output: Whether to capture its standard output instead of inheriting ours.
        hold: What it runs under.

    Returns:
        Its exit status, and the captured output.

    Raises:
        CommandError: It cannot be started.
    """
    pipe = asyncio.subprocess.PIPE
    stdout = pipe if wants_output else None
    async with Child.supervised(
        command, environment, KILL_AFTER_SECONDS, hold=hold, stdin=pipe, stdout=stdout
    ) as child:
        output = await child.communicate(payload)
        return await child.wait(), output
