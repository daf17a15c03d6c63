"""Health checks that run a shell command, such as ``curl -fsS http://127.0.0.1/healthz``."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from asyncio.subprocess import DEVNULL, PIPE, STDOUT

OUTPUT_BYTES_MAX = 1024


class ExitStatus(Exception):
    """The command has failed."""


async def run_check(command: str) -> None:
    """Run a shell command; on cancellation, kill its whole process group.

    Raises:
        ExitStatus: It failed; the message has the exit code and the last line of its output.
    """
    process = await asyncio.create_subprocess_shell(
        command, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, start_new_session=True
    )
    assert process.stdout is not None
    output = b""
    try:
        while part := await process.stdout.read(OUTPUT_BYTES_MAX):
            output = (output + part)[-OUTPUT_BYTES_MAX:]
        status = await process.wait()
    except asyncio.CancelledError:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        raise
    if status:
        last = output.decode(errors="replace").strip().rpartition("\n")[2]
        raise ExitStatus(f"{status}, {last}" if last else str(status))
