"""The command ``coordctl``: drive a cluster from the shell.

The commands for keys, leases, members and endpoints are those of etcdctl, with its flags and
its output; services, locks, elections, jobs, topics and sessions are our own. Exit codes: 0 done,
1 failed, 2 no connection, 3 wrong input, 4 an unsupported value, 128 wrong arguments. A command
that is interrupted by a signal exits by that signal.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
import traceback
from contextlib import contextmanager
from importlib import import_module
from typing import TYPE_CHECKING, Final

from coordinator import __version__
from coordinator.cli import completion, errors, examples, ignored_flags, output, past
from coordinator.cli.command import CommandSet, Context, Parser
from coordinator.cli.domain_commands import NOUNS
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.global_flags import context_of
from coordinator.storage.errors import StorageError
from coordinator_sdk import CoordinatorError
from coordinator_sdk.client import namespace_of
from coordinator_sdk.protocol.cluster import PROTOCOL_VERSION

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

PROGRAM = "coordctl"
NOTICE_SECONDS = 2.0
EPILOG = (
    "Every global flag can also be set in the environment, for example COORDCTL_ENDPOINTS for "
    "--endpoints. COORDINATOR_ENDPOINTS and etcdctl's environment variables are also read."
)

_MAIN_NOUNS: Final = ("service", "lock", "election", "topic")
_OTHER_NOUNS: Final = [noun for noun in NOUNS if noun not in _MAIN_NOUNS]
SECTIONS: Final[Mapping[str, Mapping[str, Sequence[str]]]] = {
    "services, locks, elections and topics": {"domains": (*_MAIN_NOUNS, "consumer", "run")},
    "keys": {"keys": ("kv", "watch", "txn", "lease")},
    "other primitives": {"domains": (*_OTHER_NOUNS, "config", "session")},
    "cluster operations": {
        "cluster": (
            *("doctor", "monitoring", "top", "endpoint", "member", "drain", "snapshot"),
            *("upgrade", "maintenance", "check", "mirror"),
        )
    },
    "teams, access control and audit": {
        "cluster": ("namespace", "quota"),
        "access": ("auth", "user", "role", "role_rule", "api_key", "certs", "blame"),
    },
}
"""The modules that declare commands, by section and package, in the order of the help."""
_MODULE_OF: Final = {
    **dict.fromkeys(("put", "get", "del"), "kv"),
    **dict.fromkeys(("events", "metrics"), "monitoring"),
    **dict.fromkeys(("compaction", "alarm", "defrag"), "maintenance"),
    "elect": "election",
    "once": "job",
    "move-leader": "member",
    "hand-over": "drain",
    "make-mirror": "mirror",
}
"""The module of each command that is not named after it."""


def build_parser(words: Sequence[str] = ()) -> Parser:
    """Build the parser tree; given a command line, only the branch that it needs."""
    parser = Parser(
        prog=PROGRAM,
        usage=f"{PROGRAM} <command> [arguments] [flags]",
        description="Command-line client for a Coordinator cluster.",
        epilog=EPILOG,
    )
    parser.add_argument("--version", action="version", version=f"{PROGRAM} {__version__}")
    parser.lacks_globals = True
    command = parser.command_of(words)
    command_set = CommandSet(parser, command)
    # Importing all modules would take longer than most commands do.
    wanted = _MODULE_OF.get(command, command.replace("-", "_"))
    for title, packages in SECTIONS.items():
        command_set.section(title)
        for package, modules in packages.items():
            for module in modules:
                if wanted in ("", module):
                    import_module(f"coordinator.cli.{package}.{module}").add(command_set)
    command_set.section("other commands")
    past.add(command_set, build_parser)
    completion.add(command_set, build_parser)
    version = command_set.command("version", show_version, "", "print the version of coordctl")
    version.set_defaults(connects=False, takes_args=True)
    return build_parser() if command_set.is_empty else parser


async def show_version(context: Context) -> None:
    """Print the version."""
    output.answer(
        context,
        {"version": __version__, "protocol": PROTOCOL_VERSION},
        f"coordctl version: {__version__}",
        f"protocol version: {PROTOCOL_VERSION}",
    )


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command; return its exit code."""
    words = list(sys.argv[1:] if argv is None else argv)
    context: Context | None = None
    try:
        _check_environment()
        parsed, _ = build_parser(words).parse_known_args(words)
        context = context_of(parsed)
        ignored_flags.refuse(context)
        context.prepare()
        with _passing_on(context.namespace):
            return asyncio.run(_perform(context)) or 0
    except CommandError as error:
        if context and isinstance(error, UsageError):
            usage_line = context.flags.usage_line
            return _fail(str(error), error.status, words, _usage_hint(context), usage_line)
        return _fail(str(error), error.status, words, error.hint)
    except (CoordinatorError, StorageError) as error:
        message = errors.message_of(error, words)
        return _fail(message, errors.status_of(error), words, errors.hint(error))
    except BrokenPipeError:
        # The reader closed the pipe: exit silently by SIGPIPE, as other programs do.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return _exit_by_signal(signal.SIGPIPE)
    except (KeyboardInterrupt, asyncio.CancelledError):
        return _exit_by_signal(context.signals.number if context else signal.SIGINT)


@contextmanager
def _passing_on(namespace: str) -> Iterator[None]:
    """Let every child command inherit a namespace, whether it uses an SDK or coordctl."""
    names = ["COORDINATOR_NAMESPACE"] if namespace != namespace_of(os.environ) else []
    names += os.environ.keys() & {"COORDCTL_NAMESPACE"}
    before = {name: os.environ.get(name) for name in names}
    os.environ.update(dict.fromkeys(names, namespace))
    try:
        yield
    finally:  # A program may call `main` repeatedly.
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


def _check_environment() -> None:
    if os.environ.get("ETCDCTL_API", "3") == "2":
        raise CommandError(
            "ETCDCTL_API=2 selects the etcd v2 API, which coordctl does not support; unset it, "
            "or set ETCDCTL_API=3; for v2, use etcdctl and start the members with --enable-v2"
        )


class Notices(logging.Handler):
    """Prints notices of the SDK, such as a lost connection, if the command still waits.

    The delay avoids duplicates: a command that fails at once reports the same error itself.
    """

    def emit(self, record: logging.LogRecord) -> None:
        """Print a notice after a moment, unless the command has ended by then."""
        text = " ".join(record.getMessage().split())
        asyncio.get_running_loop().call_later(NOTICE_SECONDS, output.notify, text)


async def _perform(context: Context) -> int | None:
    context.signals.install()
    notices = Notices()
    logging.getLogger("coordinator_sdk").addHandler(notices)
    try:
        if context.srv_domain:
            from coordinator.cli import srv  # Slow to import: it loads the server's settings.

            context.endpoints = await srv.endpoints_of(
                context.srv_domain, context.srv_name, allow_insecure=context.allow_insecure
            )
        return await context.run()
    finally:  # Leave no handler behind in a program that calls `main`.
        logging.getLogger("coordinator_sdk").removeHandler(notices)


def _usage_hint(context: Context) -> str:
    program = f"coordctl {getattr(context.flags, 'command_name', '')}".rstrip()
    shown = [f"Example: {line}" for line in examples.of(program)[:1]]
    quoting = "Quote an argument that contains a space, `>` or `*`, which the shell interprets."
    return "\n".join([*shown, quoting, f"See `{program} --help`."])


def _fail(message: str, status: int, words: list[str], hint: str = "", usage_line: str = "") -> int:
    """Print an error and any usage line; the hint only on a terminal, to keep logs short."""
    if "--debug" in words:
        output.notify(traceback.format_exc().rstrip())
    output.notify(f"Error: {' '.join(message.split())}")
    if usage_line:
        output.notify(f"Usage: {usage_line.rstrip()}")
    if sys.stderr.isatty():
        for line in hint.splitlines():
            output.notify(line)
    return status


def _exit_by_signal(number: int) -> int:
    """End the process by the signal itself, so that shells see the right status."""
    signal.signal(number or signal.SIGINT, signal.SIG_DFL)
    os.kill(os.getpid(), number or signal.SIGINT)
    return 128 + number


if __name__ == "__main__":
    sys.exit(main())
