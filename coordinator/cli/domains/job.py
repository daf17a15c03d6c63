"""The ``once`` and ``job`` commands: run a command once in the whole cluster, and list jobs."""

from __future__ import annotations

import asyncio
import shlex
import signal
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.child import Child, Hold, finish, kill_delay, loss_flags
from coordinator.cli.command import CommandSet, Context, reads, worker_flags
from coordinator.cli.domains import listing
from coordinator.cli.errors import CommandError
from coordinator.cli.values import seconds
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk import JobInfo, Run

WORK_SHOWN_MAX = 200
TIMED_OUT = 124
"""The exit code after ``--time-limit``, as that of ``timeout``."""


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    summary = "run a command once across the cluster, while other callers wait for it to finish"
    parser = command_set.command("once", once, "<name> -- <command> [arguments]", summary, 1)
    parser.child_position = 1
    parser.epilog = (
        "The first caller runs the command while the other callers wait. If the command "
        "succeeds, they exit with status 0, and later calls exit immediately. If the command "
        "fails, the waiting callers fail too, and the next call runs it again. The command gets "
        "the fencing token in COORD_JOB_TOKEN. `coordctl job rm <name>` lets a job run again."
    )
    add_flag = parser.add_argument
    add_flag(
        "--ttl",
        type=seconds,
        default=10.0,
        help="how long the job stays claimed after this process dies",
    )
    add_flag(
        "--timeout",
        type=seconds,
        help="how long to wait for another caller's run; forever by default",
    )
    add_flag(
        "--expire-after", type=seconds, help="how long to keep the outcome; forever by default"
    )
    worker_flags(parser)
    loss_flags(parser)
    group = command_set.group("job", "inspect run-once jobs and their outcomes")
    listing.tabular(group.command("ls", ls, "[prefix]", "list running and finished jobs"))
    reads(group.command("show", show, "<name>", "show a job's runner and outcome"))
    group.command("rm", remove, "<name>", "delete a job's outcome, so that the job can run again")


# ---------------------------------------------------------------- running


async def once(context: Context) -> None:
    """Run a command, unless another process has run it or is running it."""
    name, *command = context.arguments_and_command(1)
    flags, has_run = context.flags, False

    async def work(run: Run) -> None:
        nonlocal has_run
        has_run = True
        await _perform(context, command, run)

    # The SDK records the function's name as the description of the job.
    work.__qualname__, work.__module__ = output.clean(shlex.join(command))[:WORK_SHOWN_MAX], ""
    async with context.client() as client:
        try:
            await client.jobs.once(
                name,
                work,
                timeout=flags.timeout,
                ttl=flags.ttl,
                time_limit=flags.time_limit,
                expire_after=flags.expire_after,
            )
        except TimeoutError as error:
            if isinstance(error, CoordinatorError):
                raise
            raise CommandError(f"job {name!r} has failed: {error}", TIMED_OUT) from None
        if has_run and context.signals.number:
            raise asyncio.CancelledError  # The outcome is stored; now the signal takes effect.
        if not has_run:
            job = await client.jobs.get(name)
            if job.last is not None:
                output.notify(
                    f"{output.clean(name)} already ran on "
                    f"{output.clean(output.process(job.last))} {output.since(job.last.ended_ms)} "
                    "ago"
                )


async def _perform(context: Context, command: list[str], run: Run) -> None:
    """Run the command, and wait for its exit even if this task is cancelled.

    Raises:
        CommandError: It has failed.
    """
    environment = {"COORD_JOB_TOKEN": str(run.token), "COORD_JOB_NAME": run.name}
    context.signals.catch_for_child()  # A signal during the start is for the command, too.
    hold = Hold(
        run.lost,
        context.flags.ttl,
        lambda: output.notify(f"job {run.name!r} was lost: {run.reason_lost}"),
    )
    async with Child.supervised(command, environment, kill_delay(context), hold=hold) as child:
        ending = asyncio.ensure_future(
            child.wait_and_forward(context.signals, grace=context.flags.grace)
        )
        try:
            code = await asyncio.shield(ending)
        except asyncio.CancelledError:
            if not run.lost.is_set():  # The time limit has passed.
                await finish(child.stop(context.flags.kill_after))
            await finish(ending)
            raise
    has_finished = context.signals.number == signal.SIGTERM and not (code or child.was_signalled)
    if context.signals.number and not has_finished:
        # The signal was for this process and is no failure of the job: another process runs it.
        raise asyncio.CancelledError
    if code:
        raise CommandError(f"exit status {code}", code)


# ---------------------------------------------------------------- inspecting


def _row(job: JobInfo) -> tuple[object, ...]:
    if (runner := job.runner) is not None:
        since = output.since(runner.since_ms)
        return job.name, job.state, output.process(runner), since, "", runner.work
    assert job.last is not None, "only what runs or has run is listed"
    last = job.last
    note = last.error or last.work
    took = f"{(last.ended_ms - last.started_ms) / 1000:.1f}s"
    return job.name, job.state, output.process(last), output.since(last.ended_ms), took, note


def lines(job: JobInfo) -> Iterator[str]:
    """Describe who runs a job, and how its last run ended."""
    if (runner := job.runner) is not None:
        yield (
            f"{job.name} runs on {output.process(runner)}, token {runner.token}, for "
            f"{output.since(runner.since_ms)}: {runner.work}"
        )
    if (last := job.last) is not None:
        seconds_taken = (last.ended_ms - last.started_ms) / 1000
        yield (
            f"{job.name} {'failed' if last.error else 'was done'} on {output.process(last)}, "
            f"token {last.token}, {output.since(last.ended_ms)} ago, after {seconds_taken:.1f} s: "
            f"{last.work}"
        )
        yield f"  {last.error or output.decoded(last.outcome)}"
        if last.expire_after_ms:
            yield f"  expires {output.span(last.expire_after_ms / 1000)} after it finished"


ls = listing.ls("jobs", ("JOB", "STATE", "PROCESS", "SINCE", "TOOK", "WORK OR ERROR"), _row)
show = listing.show("jobs", lines)
remove = listing.change(
    lambda client, name: client.jobs.forget(name), "job {} can run again", fields=("revision",)
)
