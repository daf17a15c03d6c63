"""Run a command that gets a payload on standard input."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import signal
from typing import TYPE_CHECKING

from coordinator.cli.child import NOT_EXECUTABLE, NOT_FOUND, exit_status, spawn
from coordinator.cli.errors import CommandError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


def find(program: str) -> None:
    """See that a program is there, before anything is taken for it.

    Raises:
        CommandError: It cannot be started.
    """
    if shutil.which(program) is None:
        if os.path.dirname(program) and os.path.exists(program):
            raise CommandError(f"{program}: cannot be executed", NOT_EXECUTABLE)
        raise CommandError(f"{program}: command not found", NOT_FOUND)


def headers_of(headers: Mapping[str, str]) -> dict[str, str]:
    """Give the headers of a message as variables, named as web servers do it for their programs."""
    return {
        f"COORD_HEADER_{re.sub('[^A-Z0-9]', '_', name.upper())}": value
        for name, value in headers.items()
    }


async def perform(
    command: Sequence[str], payload: bytes, facts: Mapping[str, str], *, wants_output: bool = False
) -> tuple[int, bytes]:
    """Run a command with a payload; it is stopped if the caller is cancelled.

    Args:
        command: The command, with its arguments.
        payload: What it reads.
        facts: What is added to its environment.
        wants_output: Whether to collect what it prints; else it prints that itself.

    Returns:
        Its exit status, and what it has printed.

    Raises:
        CommandError: It cannot be started.
    """
    pipe = asyncio.subprocess.PIPE
    stdout = pipe if wants_output else None
    process = await spawn(command, facts, stdin=pipe, stdout=stdout, process_group=0)
    try:
        output, _ = await process.communicate(payload)
    except asyncio.CancelledError:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGTERM)
            await process.wait()
        raise
    return await exit_status(process), output or b""
