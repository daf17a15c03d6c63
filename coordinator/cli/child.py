"""Run a command while a lock or leadership is held: forward signals, and stop it on loss."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from typing import TYPE_CHECKING, Any

from coordinator.cli.errors import CommandError
from coordinator.cli.output import notify
from coordinator.cli.values import seconds

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from coordinator.cli.command import Context, Parser, Signals

ON_LOST = ("term", "kill", "ignore")
NOT_FOUND = 127
NOT_EXECUTABLE = 126


def loss_flags(parser: Parser) -> None:
    """Add the flags that choose how a command is stopped when its lock or leadership is lost."""
    add_flag = parser.add_argument
    add_flag(
        "--on-lost",
        choices=ON_LOST,
        default="term",
        help="how to stop the command if the lock, leadership or registration is lost",
    )
    add_flag("--kill-after", type=seconds, default=5.0, help="delay between SIGTERM and SIGKILL")


def not_found(program: str) -> CommandError:
    """Return the error for a program that does not exist."""
    hint = "; it is not run by a shell: remove the quotes, or use `sh -c`" if " " in program else ""
    return CommandError(f"{program}: command not found{hint}", NOT_FOUND)


async def spawn(
    command: Sequence[str], environment: Mapping[str, str], **options: Any
) -> asyncio.subprocess.Process:
    """Start a command with additional environment variables; ``options`` are those of `Popen`.

    Raises:
        CommandError: It cannot be started.
    """
    try:
        return await asyncio.create_subprocess_exec(
            *command, env={**os.environ, **environment}, **options
        )
    except FileNotFoundError:
        raise not_found(command[0]) from None
    except OSError as error:
        raise CommandError(f"{command[0]}: {error.strerror}", NOT_EXECUTABLE) from None


async def exit_status(process: asyncio.subprocess.Process) -> int:
    """Wait for a process; return its exit code, or 128 + n if signal n ended it."""
    code = await process.wait()
    return code if code >= 0 else 128 - code


class Child:
    """A child process that runs the user's command.

    It runs in its own process group, so that signals also reach its children. On a
    terminal it stays in the foreground group, where the keyboard's signals reach it anyway.
    """

    def __init__(self, process: asyncio.subprocess.Process, has_group: bool) -> None:
        self._process = process
        self._has_group = has_group
        self.was_signalled = False
        """Whether it has been sent a signal."""

    @classmethod
    async def start(cls, command: Sequence[str], environment: Mapping[str, str]) -> Child:
        """Start the command.

        Raises:
            CommandError: It cannot be started.
        """
        has_group = not sys.stdin.isatty()
        process = await spawn(command, environment, process_group=0 if has_group else None)
        return cls(process, has_group)

    @property
    def kill_target(self) -> int:
        """The number by which `kill` reaches the command: negative for its process group."""
        return -self._process.pid if self._has_group else self._process.pid

    async def wait(self) -> int:
        """Wait for the exit; returns the exit code, or 128 + n after signal n."""
        return await exit_status(self._process)

    def send(self, number: int) -> None:
        """Send a signal to the command."""
        self.was_signalled = True
        with contextlib.suppress(ProcessLookupError):
            if self._has_group:
                os.killpg(self._process.pid, number)
            else:
                self._process.send_signal(number)

    async def stop(self, number: int, kill_after: float) -> int:
        """Send a signal, and SIGKILL if the command still runs after a number of seconds."""
        self.send(number)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(kill_after):
                return await self.wait()
        self.send(signal.SIGKILL)
        return await self.wait()

    async def wait_while_held(
        self, context: Context, lost: asyncio.Event, why: Callable[[], str], grace: float = 0.0
    ) -> int:
        """Wait for the exit, and stop the command if the lock or leadership is lost.

        Args:
            context: Its signals are forwarded to the command; it has the flags of `loss_flags`.
            lost: Set when the lock or leadership is lost.
            why: Returns the message to print on loss.
            grace: Seconds for which a first SIGTERM is withheld, so that the command can finish.

        Returns:
            The exit code, or 128 + n if signal n ended the command.
        """
        running = asyncio.ensure_future(self.wait_and_forward(context.signals, grace=grace))
        losing = asyncio.ensure_future(lost.wait())
        await asyncio.wait({running, losing}, return_when=asyncio.FIRST_COMPLETED)
        losing.cancel()
        if not running.done():
            notify(why())
            if context.flags.on_lost == "term":
                await self.stop(signal.SIGTERM, context.flags.kill_after)
            elif context.flags.on_lost == "kill":
                self.send(signal.SIGKILL)
        return await running

    async def wait_and_forward(
        self,
        signals: Signals,
        before_stop: Callable[[], Awaitable[None]] | None = None,
        *,
        grace: float = 0.0,
    ) -> int:
        """Wait for the exit, and forward signals that coordctl gets to the command.

        Args:
            signals: The source of the signals.
            before_stop: Awaited before SIGTERM is forwarded; further SIGTERMs are
                ignored meanwhile.
            grace: Seconds for which a first SIGTERM is withheld; further signals are not.
        """
        queue = signals.catch()
        exited = asyncio.ensure_future(self.wait())
        stopping: asyncio.Future[None] | None = None
        withheld: asyncio.TimerHandle | None = None
        try:
            while True:
                next_signal = asyncio.ensure_future(queue.get())
                await asyncio.wait({exited, next_signal}, return_when=asyncio.FIRST_COMPLETED)
                if exited.done():
                    next_signal.cancel()
                    return exited.result()
                number = next_signal.result()
                if number == signal.SIGTERM and before_stop is not None:
                    if stopping is None:
                        stopping = asyncio.ensure_future(before_stop())
                        stopping.add_done_callback(lambda _: self.send(signal.SIGTERM))
                elif number == signal.SIGTERM and grace and withheld is None:
                    withheld = asyncio.get_running_loop().call_later(grace, self.send, number)
                elif self._has_group or number != signal.SIGINT:  # A terminal sends Ctrl-C itself.
                    self.send(number)
        finally:
            exited.cancel()
            if withheld is not None:
                withheld.cancel()
            if stopping is not None:
                stopping.cancel()
