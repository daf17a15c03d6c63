"""The ``topic`` commands for messages that are not stored: signals and requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import worker_flags
from coordinator.cli.domains import messages
from coordinator.cli.domains.piped import header_variables, require_program, run_piped
from coordinator.cli.values import integer, pairs, seconds

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import Question


def add(group: CommandSet) -> None:
    """Add the commands."""
    summary = "send a signal to the current listeners without storing it"
    messages.add_header_flag(group.command("signal", send, "<topic> [payload]", summary, 1))
    listen_flag = group.command(
        "listen", listen, "<pattern>", "print signals as they arrive"
    ).add_argument
    listen_flag("--count", type=integer, default=0, help="exit after this many signals")
    listen_flag("--payload-only", action="store_true", help="print only payloads")
    summary = "send a request to a topic's server and print the reply"
    request_parser = group.command("request", request, "<topic> [payload]", summary, 1)
    messages.add_header_flag(request_parser)
    request_parser.add_argument(
        "--timeout", type=seconds, default=5.0, help="how long to wait for the reply [5s]"
    )
    summary = "reply to each request with the output of a command"
    serve_parser = group.command("serve", serve, "<pattern> -- <command> [arguments]", summary, 1)
    serve_parser.child_position = 1
    serve_parser.epilog = (
        "The command receives the payload on standard input. Its environment contains "
        "COORD_TOPIC and one variable per header, such as COORD_HEADER_CURRENCY for the currency "
        "header. If the exit code is not 0, the caller receives an error. Any number of servers "
        "can run, and each request goes to one of them."
    )
    serve_parser.add_argument(
        "--workers", type=integer, default=1, help="maximum number of commands to run at once"
    )
    worker_flags(serve_parser)


def _message(context: Context) -> tuple[str, bytes, dict[str, str]]:
    """Read topic, payload and headers; without a payload it comes from standard input."""
    args = context.arguments(1, 2)
    return args[0], messages.payload_of(args), pairs(context.flags.header)


async def send(context: Context) -> None:
    """Send a signal."""
    topic, payload, headers = _message(context)
    async with context.client() as client:
        await client.topics.signal(topic, payload, headers=headers)
        output.answer(context, {"topic": topic}, "sent")


async def listen(context: Context) -> None:
    """Print signals as they come."""
    [pattern] = context.arguments(1, 1)
    left, lost = context.flags.count, 0
    async with context.client() as client, client.topics.listen(pattern) as listener:
        async for signal in listener:
            if listener.lost > lost:
                output.notify(
                    f"{listener.lost - lost} signals were lost because they arrived too fast"
                )
                lost = listener.lost
            messages.print_message(context, signal, signal.topic)
            left -= 1
            if left == 0:
                return


async def request(context: Context) -> None:
    """Print the answer to a request."""
    topic, payload, headers = _message(context)
    timeout = context.flags.timeout
    async with context.client() as client:
        answer = await client.topics.request(topic, payload, timeout=timeout, headers=headers)
        if context.is_json:
            output.say_json(answer)
        else:
            output.write(output.shown(answer.payload, context.hex) + b"\n")


async def serve(context: Context) -> None:
    """Answer requests with the output of a command."""
    pattern, *command = context.arguments_and_command(1)
    require_program(command[0])

    async def answer(question: Question) -> bytes | None:
        variables = {**header_variables(question.headers), "COORD_TOPIC": question.topic}
        code, printed = await run_piped(command, question.payload, variables, wants_output=True)
        if not code:
            return printed.removesuffix(b"\n")
        note = f"exit status {code}"
        output.notify(f"{output.clean(question.topic)}: {note}")
        await question.fail(note)
        return None

    workers, time_limit = max(1, context.flags.workers), context.flags.time_limit
    async with context.worker_client() as client:
        await client.topics.serve(pattern).handle(answer, workers=workers, time_limit=time_limit)
