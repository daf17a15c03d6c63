"""Run a command that gets a payload on standard input."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import signal
from typing import TYPE_CHECKING

from coordinator.cli.child import NOT_EXECUTABLE, exit_status, not_found, spawn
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
) -> tuple[int, bytes]:
    """Run a command with a payload; it is stopped if the caller is cancelled.

    Args:
        command: The command, with its arguments.
        payload: Its standard input.
        environment: Additional environment variables.
        wants_output: Whether to capture its standard output instead of inheriting ours.

    Returns:
        Its exit status, and the captured output.

    Raises:
        CommandError: It cannot be started.
    """
    pipe = asyncio.subprocess.PIPE
    stdout = pipe if wants_output else None
    process = await spawn(command, environment, stdin=pipe, stdout=stdout, process_group=0)
    try:
        output, _ = await process.communicate(payload)
    except asyncio.CancelledError:
        if process.returncode is None:
            await _stop(process)
        raise
    return await exit_status(process), output or b""


async def _stop(process: asyncio.subprocess.Process) -> None:
    """End a command and its children, and wait for that even if the caller is cancelled again."""

    def send(number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)

    send(signal.SIGTERM)
    killing = asyncio.get_running_loop().call_later(KILL_AFTER_SECONDS, send, signal.SIGKILL)
    while process.returncode is None:
        with contextlib.suppress(asyncio.CancelledError):  # The caller raises the first one.
            await process.wait()
    killing.cancel()
