"""Usage errors of coordctl name the argument, show the usage line and keep their exit codes."""

from __future__ import annotations

import argparse
import io
import re
import shlex
from collections.abc import Callable, Iterator

import pytest

from coordinator.cli.command import Context
from coordinator.cli.coordctl import build_parser, main
from coordinator.cli.help import HelpfulParser

pytestmark = pytest.mark.medium

Refusal = Callable[[str], tuple[int, list[str]]]

WITHOUT_ARGUMENTS = (
    *("auth init", "auth enable", "auth disable", "auth status", "auth login", "auth whoami"),
    *("alarm list", "alarm disarm", "lease list", "role list", "user list", "txn"),
)
WRONG_ARGUMENTS = [
    ("put", "", "<key>"),
    ("put", "k v --ignore-value", "--ignore-value [value]"),
    ("put", "k v --lease=zz", "--lease 'zz'"),
    ("get", "", "<key>"),
    ("get", "k --keys-only --count-only", "--keys-only --count-only"),
    ("get", "k --prefix --from-key", "--prefix --from-key"),
    ("get", "k z --prefix", "--prefix [range_end]"),
    ("get", "k --print-value-only -w json", "--print-value-only json"),
    ("del", "", "<key>"),
    ("del", "k z --from-key", "--from-key [range_end]"),
    ("watch", "", "<key>"),
    ("watch", "a b c", "'c'"),
    ("watch", "a --", "-- command"),
    ("compaction", "", "<revision>"),
    ("compaction", "1 2", "'2'"),
    ("lease grant", "", "<ttl>"),
    ("lease grant", "10s", "<ttl> '10s'"),
    ("lease revoke", "", "<id>"),
    ("lease revoke", "zz", "<id> 'zz'"),
    ("lease timetolive", "", "<id>"),
    ("lease keep-alive", "1 2", "'2'"),
    ("lock", "", "<name>"),
    ("lock", "-- true", "<name>"),
    ("elect", "-- true", "<name>"),
    ("elect", "a b c", "'c'"),
    ("elect", "-l a b", "--listen [value]"),
    ("member add", "", "<name>"),
    ("member add", "a", "--peer-urls"),
    ("member add", "a http://127.0.0.1:1", "'http://127.0.0.1:1' --peer-urls"),
    ("member remove", "", "<id>"),
    ("member promote", "zz", "<id> 'zz'"),
    ("member update", "1", "--peer-urls"),
    ("move-leader", "", "<id>"),
    ("make-mirror", "", "<destination>"),
    ("make-mirror", "127.0.0.1:1 --dest-prefix=a --no-dest-prefix", "--dest-prefix --no-dest-"),
    ("user add", "", "<name"),
    ("user add", ":x", "<name>"),
    ("user add", "ann --no-interactive", "password 'ann'"),
    ("user delete", "", "<name>"),
    ("user get", "ann bob", "'bob'"),
    ("user passwd", "", "<name>"),
    ("user grant-role", "ann", "<role>"),
    ("user revoke-role", "", "<name>"),
    ("role add", "", "<role>"),
    ("role delete", "", "<role>"),
    ("role get", "a b", "'b'"),
    ("role grant-permission", "r", "<read|write|readwrite>"),
    ("role grant-permission", "r read", "<key>"),
    ("role grant-permission", "r rw k", "'rw'"),
    ("role grant-permission", "r read k z --prefix", "--prefix [range_end]"),
    ("role grant-permission", "r read k --prefix --from-key", "--prefix --from-key"),
    ("role revoke-permission", "r", "<key>"),
    ("discovery status", "", "<url"),
    ("once", "job", "<command>"),
    ("consumer run", "group -- cat file", "<pattern>"),
    ("service register", "web -- sleep 1", "<address:port>"),
    ("service register", "web 127.0.0.1:1 sleep", "'sleep'"),
    ("run", "web --port=1 sleep", "'sleep' --"),
    ("run", "web --port=1", "-- command"),
    ("at", "5", "<command"),
    *((command, "extra", "unexpected") for command in WITHOUT_ARGUMENTS),
]
"""A command, its arguments, and the words that the error must contain."""


def leaves(parser: HelpfulParser) -> Iterator[HelpfulParser]:
    """Yield the parser of every command that can be run."""
    if parser.get_default("run"):
        yield parser
    for child in parser.words.values():
        yield from leaves(child)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from leaves(child)


@pytest.fixture(scope="module")
def usages() -> dict[str, str]:
    """Return the usage that ``--help`` shows, by command."""
    return {
        parser.prog.removeprefix("coordctl "): (parser.usage or "").rstrip()
        for parser in leaves(build_parser())
    }


@pytest.fixture
def refusal(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Refusal:
    """Run a command line that must neither connect nor print; return its exit code and errors."""
    monkeypatch.setattr(Context, "client", lambda *_, **__: pytest.fail("it tried to connect"))
    monkeypatch.setattr("coordinator.cli.prompt.read_line", lambda: "")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"nonsense\n")))

    def run(line: str) -> tuple[int, list[str]]:
        status = main(shlex.split(line))
        printed = capsys.readouterr()
        assert printed.out == ""
        return status, printed.err.splitlines()

    return run


@pytest.mark.parametrize(("command", "arguments", "named"), WRONG_ARGUMENTS)
def test_a_usage_error_names_the_argument_and_shows_the_usage(
    refusal: Refusal, usages: dict[str, str], command: str, arguments: str, named: str
) -> None:
    """The error is followed by the usage line, also without a terminal."""
    status, [error, usage] = refusal(f"{command} {arguments}")
    assert (status, usage) == (128, f"Usage: {usages[command]}")
    assert [word for word in named.split() if word not in error] == []


@pytest.mark.parametrize(
    ("line", "status", "named"),
    [
        ("get k --order=up", 4, "--order 'up'"),
        ("get k --sort-by=size", 4, "--sort-by 'size'"),
        ("get k --consistency=x", 4, "--consistency 'x'"),
        ("get k -w table", 4, "--write-out 'table'"),
        ("get k -w xml", 4, "--write-out 'xml'"),
        ("member add a --peer-urls=a:1", 1, "--peer-urls 'a:1'"),
        ("txn", 3, "nonsense"),
    ],
)
def test_an_unsupported_value_is_named(
    refusal: Refusal, line: str, status: int, named: str
) -> None:
    """These errors have exit codes of their own."""
    code, [error] = refusal(line)
    assert code == status
    assert [word for word in named.split() if word not in error] == []


def test_every_required_argument_is_named(refusal: Refusal, usages: dict[str, str]) -> None:
    """Each command refuses to run without an argument that its usage line requires."""
    for command, usage in usages.items():
        declared = usage.partition("[flags]")[2]
        required = re.match(r"( <[^>]*>| --(?= <))*", declared)
        assert required is not None
        flags = {"limit take": "--rate=1", "run": "--port=1", "service maintenance": "--off"}
        for given, name in enumerate(re.findall(r"<[^>]*>", required[0])):
            status, lines = refusal(f"{command} {flags.get(command, '')} {'x ' * given}")
            assert (status, lines[1:]) == (128, [f"Usage: {usage}"])
            assert name in lines[0], command


def test_at_shows_the_usage_of_the_inner_command(refusal: Refusal, usages: dict[str, str]) -> None:
    """The usage line belongs to the command that lacks the argument."""
    status, [_, usage] = refusal("at 5 lock show")
    assert (status, usage) == (128, f"Usage: {usages['lock show']}")


@pytest.mark.parametrize(
    "line", ["user add ann", "user passwd ann", "auth init", "auth login", "api-key revoke 1"]
)
def test_a_surplus_secret_is_not_repeated(refusal: Refusal, line: str) -> None:
    """A password that is given as an argument by mistake stays out of logs."""
    status, lines = refusal(f"{line} hunter2")
    assert (status, "hunter2" in "".join(lines)) == (128, False)
