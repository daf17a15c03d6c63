"""The framework of coordctl: how a command is declared and parsed, and the context it runs in.

Flags can appear anywhere on the command line, except after ``--`` or the start of a child
command. The subcommands ``ls`` and ``list`` are interchangeable, except that ``lock list`` acquires
a lock named ``list``. ``help COMMAND`` means ``COMMAND --help``.
"""

from __future__ import annotations

import argparse
import asyncio
import functools
import math
import re
import signal
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import TYPE_CHECKING, Any, NoReturn, Self, TypedDict

from coordinator.cli import examples, prompt
from coordinator.cli.errors import UNSUPPORTED, CommandError, UsageError
from coordinator.cli.help import GLOBAL_FLAGS, HelpfulParser
from coordinator.cli.usage import check_count
from coordinator.cli.values import hexadecimal, seconds
from coordinator_sdk import TLS, Client, _internal
from coordinator_sdk._workers.registry import DEFAULT_GRACE
from coordinator_sdk.credentials import Credential, Password

if TYPE_CHECKING:
    from coordinator_sdk.protocol.cluster import MemberInfo

DEFAULT_ADDRESS = "127.0.0.1:2379"
DEFAULT_FORMATS = ("simple", "json")
ALL_FORMATS = ("simple", "fields", "json", "protobuf", "table")
SYNONYMS = {"list": "ls", "ls": "list"}
TRUE = ("true", "1", "t")
STOPPING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
FORWARDED_SIGNALS = (*STOPPING_SIGNALS, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)

# ---------------------------------------------------------------- parsing


Run = Callable[["Context"], Awaitable[int | None]]


class Parser(HelpfulParser):
    """An argument parser that takes flags at any place and reports errors in one line.

    Flags and arguments may be mixed in any order; what follows ``--`` are arguments only.
    Arguments end up in ``args``; ``dashed`` is the number of arguments before ``--``, or None
    without ``--``. ``command_name`` is the command without the program, such as ``lock ls``, and
    ``given_flags`` has the long flags that follow it. ``usage_line`` is the usage of the command.

    Attributes:
        is_raw: Whether flags are left unparsed, for a command that runs another one.
        lacks_globals: Whether the global flags still have to be added.
        child_position: How many arguments precede a child command that needs no ``--``.
    """

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.is_raw = False
        self.lacks_globals = False
        self.child_position: int | None = None

    def complete(self) -> Self:
        """Add the global flags, lazily: a run uses few of the more than 100 parsers."""
        if self.lacks_globals:
            self.lacks_globals = False
            _add_globals(self)
        return self

    def add_word(self, word: str, run: Run, usage: str) -> Parser:
        """Add a subcommand that is recognized only as the first argument, as in ``lock ls``."""
        prog = f"{self.prog} {word}"
        parser = Parser(prog=prog, usage=f"{prog} [flags] {usage}")
        parser.set_defaults(run=run, text_args=None, formats=DEFAULT_FORMATS, takes_args=True)
        parser.lacks_globals = True
        self.words[word] = parser
        return parser

    def format_help(self) -> str:
        """Format the help, with the examples of this command."""
        self.complete().examples = examples.of(self.prog)
        return super().format_help()

    def error(self, message: str) -> NoReturn:
        """Report a wrong command line and exit."""
        raise CommandError(f"{message}; see `{self.prog} --help`")

    def parse_known_args(  # type: ignore[override]
        self, args: Sequence[str] | None = None, namespace: argparse.Namespace | None = None
    ) -> tuple[argparse.Namespace, list[str]]:
        """Parse the rest of the command line; a parser with subcommands delegates to them."""
        self.complete()
        words = list(args or ())
        if self._subparsers is not None:
            at = self._command_index(words)
            if words[at : at + 1] == ["help"]:
                # After a `--`, the added flag would be an argument, and the command would run.
                names = takewhile(lambda word: not word.startswith("-"), words[at + 1 :])
                return self.parse_known_args([*names, "--help"], namespace)
            if at < len(words) and words[at] not in self.commands:
                synonym = SYNONYMS.get(words[at], "")
                words[at] = synonym if synonym in self.commands else words[at]
            normalized = [*self._normalize_switches(words[:at]), *words[at:]]
            return super().parse_known_args(normalized, namespace)
        if words and words[0] in self.words:
            return self.words[words[0]].parse_known_args(words[1:], namespace)
        if self.is_raw and words[:1] not in (["-h"], ["--help"]):
            parsed, _ = super().parse_known_args([], namespace)
            parsed.args, parsed.dashed = words, None
            parsed.usage_line = self.usage
            return parsed, []
        if self.child_position is not None:
            words = self._separate_child(words, self.child_position)
        flags, after, dashed = words, [], "--" in words
        if dashed:
            at = words.index("--")
            flags, after = words[:at], words[at + 1 :]
        flags = self._normalize_switches(flags)
        parsed, rest = super().parse_known_args(flags, namespace)
        parsed.command_name = self.prog.partition(" ")[2]
        parsed.usage_line = self.usage
        parsed.given_flags = {word.partition("=")[0] for word in flags if word.startswith("--")}
        for word in rest:
            if _is_flag(word):
                hint = self.flag_hint(word) or self._general_flag_hint()
                if word == "-o" and "command" in (self.usage or ""):  # It may be the child's flag.
                    hint += ", or put `--` before the command to run"
                self.error(f"unknown flag: {word.split('=')[0]} ({hint})")
        parsed.args = rest + after
        parsed.dashed = len(rest) if dashed else None
        return parsed, []

    def _separate_child(self, words: list[str], position: int) -> list[str]:
        """Put ``--`` before a child command that lacks it.

        Raises:
            UsageError: A later word could be meant for coordctl as well as for the child.
        """
        own = self._option_string_actions
        arguments: list[int] = []
        at = 0
        while len(arguments) <= position and at < len(words) and words[at] != "--":
            if not _is_flag(words[at]):
                arguments.append(at)
            elif words[at].partition("=")[0] == "--name" and self.prog.endswith(" lock"):
                position = 0  # The flag replaces the argument.
            at += 2 if words[at] in own and own[words[at]].nargs != 0 else 1
        if len(arguments) <= position:
            return words
        start = arguments[position]
        for word in words[start + 1 :]:
            name = word.partition("=")[0] if word.startswith("--") else word[:2]
            if name in own or word == "--":
                raise UsageError(
                    f"`{name}` could belong to coordctl or to the command {words[start]!r}; put "
                    "coordctl's flags first, then `--`, and then the command"
                )
        return [*words[:start], "--", *words[start:]]

    def _general_flag_hint(self) -> str:
        own = [
            action.option_strings[-1]
            for group in self._action_groups
            if group.title != GLOBAL_FLAGS
            for action in group._group_actions
            if action.option_strings and action.help != argparse.SUPPRESS
        ]
        what = (
            "the command to run"
            if "command" in (self.usage or "")
            else "an argument that starts with a dash"
        )
        return f"this command has {', '.join(own)}; put `--` before {what}"

    def command_of(self, words: Sequence[str]) -> str:
        """Return the command that a command line names; empty if it has none or asks for help."""
        at = self.complete()._command_index(list(words))
        asks_for_help = {"-h", "--help"} & {*words[:at]}
        return words[at] if at < len(words) and not asks_for_help else ""

    def _command_index(self, words: list[str]) -> int:
        """Count the words before the name of a command.

        An unknown flag is rejected here, or its value would be reported as an unknown command.
        """
        at = 0
        while at < len(words) and words[at].startswith("-"):
            name, equals, _ = words[at].partition("=")
            action = self._option_string_actions.get(name)
            if action is None and name[:2] not in self._option_string_actions:
                hint = self.flag_hint(name)
                self.error(f"unknown flag: {name}" + (hint and f" ({hint})"))
            takes_next = action is not None and action.nargs != 0 and not equals
            at += 2 if takes_next else 1
        return at

    def _normalize_switches(self, words: list[str]) -> list[str]:
        """Remove ``=true`` and ``=false`` from boolean flags."""
        switches = {
            name
            for action in self._actions
            if action.nargs == 0
            for name in action.option_strings
            if name.startswith("--")
        }
        normalized = []
        for word in words:
            name, equals, value = word.partition("=")
            if not equals or name not in switches:
                normalized.append(word)
            elif value.lower() in TRUE:
                normalized.append(name)
            elif value.lower() not in ("false", "0", "f"):
                self.error(f"{name}: must be true or false, not {value!r}")
            elif f"--no-{name[2:]}" in switches:
                normalized.append(f"--no-{name[2:]}")
        return normalized


def _is_flag(word: str) -> bool:
    return word.startswith("-") and word != "-" and not re.fullmatch(r"-\d+(\.\d+)?", word)


class _SkippedParser(Parser):
    """A no-op parser for the commands that were not invoked, so that they cost no time."""

    def __init__(self) -> None:
        """Skip the costly setup of argparse."""

    def add_argument(self, *_: Any, **options: Any) -> argparse.Action:
        """Ignore the flag."""
        return _IGNORED_ACTION

    def add_word(self, word: str, run: Run, usage: str) -> Parser:
        """Ignore the subcommand."""
        return self

    def set_defaults(self, **_: Any) -> None:
        """Ignore the defaults."""


_IGNORED_ACTION = argparse.Action([], "ignored")
_SKIPPED = _SkippedParser()


class CommandSet:
    """Adds commands and groups of commands to a parser.

    Args:
        parser: The parser that the commands belong to.
        wanted: The only command or group to build; by default, all.
    """

    def __init__(self, parser: Parser, wanted: str = "") -> None:
        self._parser = parser
        self._wanted = wanted
        self._section = ""
        self._children = None
        if parser is not _SKIPPED:
            self._children = parser.add_subparsers(
                metavar="<command>", required=True, parser_class=Parser, prog=parser.prog
            )

    @property
    def is_empty(self) -> bool:
        """Whether no command has the wanted name."""
        return self._children is None or not self._children.choices

    def _add_parser(self, name: str, usage: str, summary: str) -> Parser:
        if self._children is None or self._wanted not in ("", name):
            return _SKIPPED
        if self._section:
            self._parser.sections[name] = self._section
        parser = self._children.add_parser(
            name,
            help=summary,
            description=summary[0].upper() + summary[1:] + ".",
            usage=f"{self._parser.prog} {name} [flags] {usage}".rstrip(),
        )
        parser.lacks_globals = True
        return parser

    def section(self, title: str) -> None:
        """Start a new section of the help for the commands that follow."""
        self._section = title

    def command(
        self,
        name: str,
        run: Run,
        usage: str,
        summary: str,
        text_args: int | None = None,
        *,
        formats: Sequence[str] = DEFAULT_FORMATS,
    ) -> Parser:
        """Add a command.

        Args:
            name: Its name.
            run: The coroutine function that implements it.
            usage: Its arguments, required ones first, for the help and for usage errors. If it is
                empty, any argument is refused.
            summary: What it does, in one line.
            text_args: How many leading arguments must be UTF-8; the others may be any bytes. By
                default, all.
            formats: The values of ``--write-out`` that it supports.
        """
        parser = self._add_parser(name, usage, summary)
        parser.set_defaults(run=run, text_args=text_args, formats=formats, takes_args=bool(usage))
        return parser

    def group(self, name: str, summary: str) -> CommandSet:
        """Add a group of commands, such as ``lock`` or ``member``."""
        return CommandSet(self._add_parser(name, "<command> ...", summary))


def _add_globals(parser: argparse.ArgumentParser) -> None:
    """Add the flags that every command takes, before or after its name."""
    flags = parser.add_argument_group(GLOBAL_FLAGS)

    def add(*names: str, **options: Any) -> None:
        flags.add_argument(*names, default=argparse.SUPPRESS, **options)

    add("--endpoints", metavar="URL,...", help=f"members to connect to [{DEFAULT_ADDRESS}]")
    add("--dial-timeout", type=seconds, help="timeout for connecting [2s]")
    add("--command-timeout", type=seconds, help="timeout for each call [5s]")
    add(
        "-w",
        "--write-out",
        metavar="FORMAT",
        help=f"{', '.join(ALL_FORMATS)}; support varies by command [simple]",
    )
    add("--hex", action="store_true", help="print bytes as hexadecimal digits")
    add(
        "--namespace",
        metavar="NAME",
        help="namespace for services, locks, topics and other objects [default]",
    )
    add("--debug", action="store_true", help="show a traceback when an error occurs")
    add("--cacert", metavar="FILE", help="CA certificates to trust")
    add("--cert", metavar="FILE", help="client certificate")
    add("--key", metavar="FILE", help="private key for the client certificate")
    add(
        "--insecure-skip-tls-verify",
        action="store_true",
        help="skip verification of the server's certificate",
    )
    add(
        "--insecure-transport",
        action="store_true",
        help="allow unencrypted connections; set to false to use HTTPS for all endpoints",
    )
    add(
        "--no-insecure-transport",
        dest="insecure_transport",
        action="store_false",
        help=argparse.SUPPRESS,
    )
    add(
        "--user",
        metavar="NAME[:PASSWORD]",
        help="user to log in as; you are prompted if the password is omitted",
    )
    add("--password", metavar="TEXT", help="password for --user; visible in the process list")
    add("--token", metavar="TOKEN", help="bearer token to use instead of --user")
    add("--api-key", metavar="KEY", help="API key to use instead of --user")
    add("-d", "--discovery-srv", metavar="DOMAIN", help="domain whose SRV records list the members")
    add("--discovery-srv-name", metavar="NAME", help="suffix of the SRV service name")
    add(
        "--insecure-discovery",
        action=argparse.BooleanOptionalAction,
        help="also use SRV records for non-TLS endpoints [true]",
    )
    for name in ("--keepalive-time", "--keepalive-timeout"):
        add(
            name,
            type=seconds,
            help="accepted for compatibility with etcdctl; the server sets the interval",
        )


# ---------------------------------------------------------------- running


@functools.cache
def ignored_at_start() -> frozenset[int]:
    """Return the signals that coordctl's parent made it ignore, as ``nohup`` does."""
    return frozenset(n for n in FORWARDED_SIGNALS if signal.getsignal(n) == signal.SIG_IGN)


class Signals:
    """Handles SIGINT, SIGTERM and SIGHUP: they cancel the command, or go into a queue.

    Attributes:
        number: The last signal received, or 0.
    """

    def __init__(self) -> None:
        self.number = 0
        self._task: asyncio.Task[Any] | None = None
        self._caught: asyncio.Queue[int] | None = None
        self._drain: Callable[[], Awaitable[None]] | None = None
        self._draining: asyncio.Future[None] | None = None

    def install(self) -> None:
        """Install the handlers; signals cancel the task that calls this."""
        self._task = asyncio.current_task()
        loop = asyncio.get_running_loop()
        ignored = ignored_at_start()
        for number in STOPPING_SIGNALS:
            # A script's `&` ignores SIGINT, but scripts do use it to stop coordctl.
            if number != signal.SIGHUP or number not in ignored:
                loop.add_signal_handler(number, self._on_signal, number)

    def catch(self) -> asyncio.Queue[int]:
        """Put signals into a queue from now on, and do not cancel the command."""
        if self._caught is None:
            self._caught = asyncio.Queue()
        return self._caught

    def catch_for_child(self) -> asyncio.Queue[int]:
        """Like `catch`, but also queue the signals that mean nothing to coordctl itself."""
        queue = self.catch()
        for number in FORWARDED_SIGNALS:
            if number not in STOPPING_SIGNALS or number in ignored_at_start():
                asyncio.get_running_loop().add_signal_handler(number, queue.put_nowait, number)
        return queue

    def drain_first(self, drain: Callable[[], Awaitable[None]]) -> None:
        """Await ``drain`` before SIGTERM cancels the command; another signal cancels at once."""
        self._drain = drain

    def _on_signal(self, number: int) -> None:
        is_first, self.number = not self.number, number
        if self._caught is not None:
            self._caught.put_nowait(number)
        elif self._draining is not None:
            self._draining.cancel()
        elif is_first and number == signal.SIGTERM and self._drain is not None:
            self._draining = asyncio.ensure_future(self._drain())
            self._draining.add_done_callback(self._cancel_command)
        else:
            self._cancel_command()

    def _cancel_command(self, _: object = None) -> None:
        self._draining = None
        if self._task is not None:
            self._task.cancel()


def worker_flags(parser: Parser) -> None:
    """Add the flags of a command that runs another one for each item of work."""
    parser.add_argument(
        "--grace",
        type=seconds,
        default=DEFAULT_GRACE,
        help=f"how long a running command may take to finish after SIGTERM [{DEFAULT_GRACE:g}s]",
    )
    parser.add_argument(
        "--time-limit",
        type=seconds,
        help="stop a command that runs longer than this; no limit by default",
    )


class ReadOptions(TypedDict):
    """The revision at which a listing reads, and whether the read is serializable."""

    revision: int
    serializable: bool


def reads(parser: Parser) -> None:
    """Mark a command as a listing: it works with ``at``, and takes ``--consistency``."""
    parser.set_defaults(reads_past=True)
    parser.add_argument(
        "--consistency",
        default="l",
        help="l (linearizable) or s (serializable: any member responds, even without a leader)",
    )


def split_at_dashes(flags: argparse.Namespace) -> tuple[list[str], list[str]]:
    """Return the positional arguments before ``--``, and those after it."""
    at = len(flags.args) if flags.dashed is None else flags.dashed
    return flags.args[:at], flags.args[at:]


def is_serializable(flags: argparse.Namespace) -> bool:
    """Parse ``--consistency``."""
    consistency: str = flags.consistency
    if consistency not in ("l", "s"):
        raise CommandError(f"--consistency: must be l or s, not {consistency!r}", UNSUPPORTED)
    return consistency == "s"


class ExplicitClient(Client):
    """A client that uses no secret from the environment, which may be for another cluster."""

    def _environment(self) -> dict[str, str]:
        return {}


@dataclass
class Context:
    """One run of coordctl: the parsed command line, and how to connect to the cluster.

    Attributes:
        flags: The flags of the command, by name.
        args: Its positional arguments.
        dashed: The number of arguments before ``--``; None without ``--``.
        endpoints: URLs of members.
        dial_timeout: Timeout for connecting, in seconds.
        command_timeout: Timeout for each call, in seconds.
        write_out: The output format, one of the command's ``formats``.
        hex: Whether bytes are printed as hexadecimal digits.
        namespace: The namespace of services, locks, elections, jobs and topics.
        tls: The TLS options; None for the defaults.
        credential: What to log in with; None to stay anonymous.
        prompt_user: The user whose password must be prompted for; empty for none.
        signals: The signal handlers.
        revision: The revision at which listings read; 0 for the current one.
        srv_domain: The domain whose SRV records list the members; empty if endpoints are given.
        srv_name: Suffix of the SRV service name, for several clusters in one domain.
        allow_insecure: Whether SRV records without TLS are used.
        cluster: The ID of the cluster whose members the command has listed; 0 before that.
    """

    flags: argparse.Namespace
    args: list[str]
    dashed: int | None
    endpoints: list[str]
    dial_timeout: float
    command_timeout: float
    write_out: str
    hex: bool
    namespace: str
    tls: TLS | None = None
    credential: Credential | None = None
    prompt_user: str = ""
    signals: Signals = field(default_factory=Signals)
    revision: int = 0
    srv_domain: str = ""
    srv_name: str = ""
    allow_insecure: bool = True
    cluster: int = 0

    @property
    def reading(self) -> ReadOptions:
        """The read options of a listing."""
        return {"revision": self.revision, "serializable": is_serializable(self.flags)}

    @property
    def is_json(self) -> bool:
        """Whether to print JSON."""
        return self.write_out == "json"

    def client(self, *endpoints: str, waits: bool = True) -> Client:
        """Create a client; ``async with`` connects and closes it.

        Args:
            endpoints: URLs from the command line or from `members`; by default, all of the former.
            waits: Whether connecting waits for the cluster.
        """
        urls = endpoints or self.endpoints
        client = ExplicitClient(
            *urls,
            tls=self.tls if any(url.startswith("https:") for url in urls) else None,
            auth=self.credential,
            connect_timeout=self.dial_timeout if waits else 0,
            timeout=self.command_timeout,
            namespace=self.namespace,
            spread="none",  # Commands such as `status` report on the first member that answers.
        )
        _internal.connection_of(client).expect_cluster(self.cluster, self.endpoints)
        _internal.connection_of(client).workers.handles_sigterm = False  # `Signals` does.
        return client

    async def members(self, client: Client) -> list[MemberInfo]:
        """List the members; their plain-text URLs get the credential only within this cluster."""
        members = await client.cluster.members()
        self.cluster = client.cluster.header.cluster
        return members

    def worker_client(self) -> Client:
        """Create a client whose workers SIGTERM drains; the command needs `worker_flags`."""
        client = self.client()
        workers = _internal.connection_of(client).workers
        # After its own grace period, the SDK would return messages whose commands are stopping.
        workers.grace = math.inf

        async def drain() -> None:
            draining = asyncio.create_task(workers.drain_for_signal(is_held=True))
            await asyncio.wait([draining], timeout=self.flags.grace)

        self.signals.drain_first(drain)
        return client

    def prepare(self) -> None:
        """Ask for passwords at the terminal before anything else starts."""
        prompts = getattr(self.flags, "prompts", None)
        if prompts is not None:
            prompts(self)
        if self.prompt_user and getattr(self.flags, "connects", True):
            password = prompt.ask("Password: ", sys.stderr)
            if not password:
                raise UsageError(f"no password was entered for user {self.prompt_user!r}")
            self.credential = Password(self.prompt_user, password)

    async def run(self) -> int | None:
        """Run the command, and return its exit code."""
        if not self.flags.takes_args:
            self.arguments(0, 0)
        status: int | None = await self.flags.run(self)
        return status

    def arguments(self, least: int, most: int | None, advice: str = "") -> list[str]:
        """Return the positional arguments, after checking their number with `check_count`."""
        check_count(self.flags, self.args, least, most, advice)
        return self.args

    def id_argument(self, name: str = "<id>") -> int:
        """Return the only positional argument, which must be a hexadecimal ID."""
        [text] = self.arguments(1, 1)
        return hexadecimal(text, name)

    def arguments_and_command(self, count: int) -> list[str]:
        """Return the positional arguments, which must be ``count`` words and then a command."""
        if self.dashed is not None:
            check_count(self.flags, self.args[: self.dashed], count, count)
        return self.arguments(count + 1, None)
