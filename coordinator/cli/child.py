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
from coordinator.cli.process_tree import POLL_SECONDS, ProcessTree
from coordinator.cli.values import seconds
from coordinator.cli.watchdog import watchdog

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

    from coordinator.cli.command import Context, Parser, Signals

ON_LOST = ("term", "kill", "ignore")
NOT_FOUND = 127
NOT_EXECUTABLE = 126
SCAN_SECONDS = 0.5
"""How often the descendants of a command without its own process group are looked up."""
SERVER_KILL_AFTER_SECONDS = 30.0
"""How long a registered server has between SIGTERM and SIGKILL if coordctl ends before it."""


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


def kill_after_loss(context: Context) -> float | None:
    """Return the seconds from a loss to SIGKILL; None if the command may continue."""
    delays = {"term": context.flags.kill_after, "kill": 0.0, "ignore": None}
    delay: float | None = delays[context.flags.on_lost]
    return delay


async def finish(work: Awaitable[object]) -> None:
    """Await cleanup despite further cancellations; the caller re-raises the first one."""
    task = asyncio.ensure_future(work)
    while not task.done():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait({task})
    task.result()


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


class Child:
    """A child process that runs the user's command.

    It runs in its own process group, so that signals also reach its children. On a
    terminal it stays in the foreground group, where the keyboard's signals reach it anyway.
    """

    def __init__(self, process: asyncio.subprocess.Process, has_group: bool) -> None:
        self._process = process
        self._has_group = has_group
        self._tree = ProcessTree(process.pid)
        self.was_signalled = False
        """Whether it has been sent a signal."""
        self._signals: set[int] = set()
        self._steps: set[int] = set()
        """The processes that ran when a signal came; those that its cleanup starts may stay."""

    @classmethod
    async def start(
        cls, command: Sequence[str], environment: Mapping[str, str], **pipes: int | None
    ) -> Child:
        """Start the command; ``pipes`` are `Popen`'s ``stdin`` and ``stdout``.

        Raises:
            CommandError: It cannot be started.
        """
        has_group = "stdin" in pipes or sys.stdin is None or not sys.stdin.isatty()
        process = await spawn(command, environment, process_group=0 if has_group else None, **pipes)
        return cls(process, has_group)

    @classmethod
    @contextlib.asynccontextmanager
    async def supervised(
        cls,
        command: Sequence[str],
        environment: Mapping[str, str],
        kill_after: float | None,
        folder: str = "",
        **pipes: int | None,
    ) -> AsyncIterator[Child]:
        """Start the command, and stop it if the block raises or coordctl is killed.

        Args:
            command: The command, with its arguments.
            environment: Additional environment variables.
            kill_after: Seconds between SIGTERM and SIGKILL; None lets the command continue.
            folder: As for `watchdog`.
            pipes: As for `start`.
        """
        if kill_after is None:
            yield await cls.start(command, environment, **pipes)
            return
        async with watchdog(kill_after, folder) as stop_if_killed:
            child = await cls.start(command, environment, **pipes)
            stop_if_killed(child._process.pid)
            try:
                yield child
            except BaseException:
                await finish(child.stop(kill_after))
                raise

    async def communicate(self, payload: bytes) -> bytes:
        """Write the command's standard input, and return its captured output when it exits."""
        output, _ = await self._process.communicate(payload)
        return output or b""

    async def wait(self) -> int:
        """Wait for the exit; returns the exit code, or 128 + n after signal n."""
        code = await self._process.wait()
        return code if code >= 0 else 128 - code

    async def _wait_for_steps(self) -> int:
        """Like `wait`, but also wait for the steps that a signalled script leaves running."""
        while not self._has_group and self._process.returncode is None:
            # A terminal's signal ends a script at once, and its orphans cannot be found afterward.
            self._tree.running()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SCAN_SECONDS):
                    await self.wait()
        code = await self.wait()
        # A program may treat SIGHUP as a request to reload, and exit much later.
        if self._signals - {signal.SIGHUP} or code - 128 in self._signals:
            await self._end_steps()
        return code

    async def _end_steps(self) -> None:
        """Send SIGTERM to the steps that have not had it, and wait until all have exited."""
        for pid, row in self._tree.running().items():
            is_reached = not self._has_group or row.group == self._process.pid
            if pid in self._steps and not (is_reached and signal.SIGTERM in self._signals):
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(pid, signal.SIGTERM)
        notice = "waiting for the command's remaining processes; another signal kills them"
        timer = asyncio.get_running_loop().call_later(1, notify, notice)
        try:
            while self._steps & self._tree.running().keys():  # noqa: ASYNC110 - not our children
                await asyncio.sleep(POLL_SECONDS)
        finally:
            timer.cancel()

    def _note_signal(self, number: int) -> None:
        self._signals.add(number)
        self._steps = set(self._tree.running())

    def send(self, number: int) -> None:
        """Send a signal to the command."""
        self.was_signalled = True
        self._note_signal(number)
        with contextlib.suppress(ProcessLookupError):
            if self._has_group:
                os.killpg(self._process.pid, number)
            elif number == signal.SIGTERM:
                self._tree.send(number)
            else:
                self._process.send_signal(number)

    async def stop(self, kill_after: float) -> None:
        """Stop the command and its descendants, with SIGKILL after ``kill_after`` seconds."""
        self.was_signalled = True
        await self._tree.stop(kill_after)
        self._steps.clear()
        await self.wait()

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
            if (kill_after := kill_after_loss(context)) is not None:
                await self.stop(kill_after)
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
        exited = asyncio.ensure_future(self._wait_for_steps())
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
                if self._signals and self._process.returncode is not None:
                    await self.stop(0)
                elif number == signal.SIGTERM and before_stop is not None:
                    if stopping is None:
                        stopping = asyncio.ensure_future(before_stop())
                        stopping.add_done_callback(lambda _: self.send(signal.SIGTERM))
                elif number == signal.SIGTERM and grace and withheld is None:
                    withheld = asyncio.get_running_loop().call_later(grace, self.send, number)
                elif self._has_group or number != signal.SIGINT:  # A terminal sends Ctrl-C itself.
                    self.send(number)
                else:
                    self._note_signal(number)
        finally:
            exited.cancel()
            if withheld is not None:
                withheld.cancel()
            if stopping is not None:
                stopping.cancel()
