"""Stops the command of ``coordctl run`` if coordctl is killed, so that its port is released.

A small shell process waits for the end of a pipe that only coordctl holds open. Unlike Linux's
parent-death signal, that works on every POSIX system, and reaches the command's process group.
"""

from __future__ import annotations

import asyncio
import contextlib
from asyncio.subprocess import DEVNULL, PIPE
from typing import TYPE_CHECKING, Final

from coordinator.cli import output

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

KILL_AFTER_SECONDS: Final = 30
"""How long the command has between SIGTERM and SIGKILL."""
_SCRIPT: Final = """
read -r target || exit
read -r _
kill -s TERM -- "$target"
[ -z "$1" ] || { rm -f -- "$1/run"; rmdir -- "$1"; }
left=$2
while kill -s 0 -- "$target"; do
    [ "$left" -gt 0 ] || { kill -s KILL -- "$target"; exit; }
    left=$((left - 1))
    sleep 1
done
"""


@contextlib.asynccontextmanager
async def watchdog(folder: str) -> AsyncIterator[Callable[[int], None]]:
    """Run the watchdog, and yield a function that tells it what to stop, as `kill` names it.

    Args:
        folder: The folder of coordctl's socket, which the watchdog removes; may be empty.
    """
    command = ("/bin/sh", "-c", _SCRIPT, "coordctl-watchdog", folder, str(KILL_AFTER_SECONDS))
    process = None
    try:
        # In a session of its own, it survives signals to coordctl's process group.
        process = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=DEVNULL, stderr=DEVNULL, start_new_session=True
        )
    except OSError as error:
        output.notify(f"the command will keep running if coordctl is killed: /bin/sh: {error}")

    def watch(target: int) -> None:
        if process is not None and process.stdin is not None:
            process.stdin.write(b"%d\n" % target)

    try:
        yield watch
    finally:
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
