"""coordctl's argument parsing, its small input languages and its output, without a server."""

import argparse
import ast
import io
import json
import logging
import sys
from pathlib import Path

import pytest

import coordinator_sdk
from coordinator.cli import completion, errors, fields, output
from coordinator.cli.coordctl import build_parser, main
from coordinator.cli.domains import lock
from coordinator.cli.domains.service import split_address
from coordinator.cli.errors import CommandError
from coordinator.cli.global_flags import context_of
from coordinator.cli.keys import kv, txn
from coordinator.cli.values import hexadecimal, pairs, seconds
from coordinator_sdk import KeyValue
from coordinator_sdk.protocol.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Put,
    PutResult,
    Range,
    RangeResult,
    SortOrder,
    SortTarget,
    TxnResult,
)
from coordinator_sdk.protocol.locks import LockHolder, LockInfo


def parse(*words: str) -> argparse.Namespace:
    found, rest = build_parser().parse_known_args(list(words))
    assert rest == []
    return found


@pytest.fixture(autouse=True)
def _clean_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("COORDCTL_ENDPOINTS", "COORDINATOR_ENDPOINTS", "ETCDCTL_ENDPOINTS"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.medium
@pytest.mark.parametrize(
    "line",
    [
        "put a b --hex",
        "--endpoints h:1 member list",
        "lock a --permits 3 -- true",
        "at 5 get a",
        "member nonsense",
        "nonsense",
        "--nonsense get a",
        "--hex=maybe get a",
        "--endpoints",
        "--help get",
        "lock -h",
        "",
    ],
)
def test_a_single_command_parser_matches_the_full_parser(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The parser built for one command has the same results, errors and help as the full one."""
    words, answers = line.split(), []
    for wanted in ([], words):
        try:
            found = vars(build_parser(wanted).parse_known_args(words)[0])
            answers.append(str(found | {"run": getattr(found["run"], "__qualname__", "")}))
        except (CommandError, SystemExit) as error:
            answers.append(f"{error!r} {capsys.readouterr().out}")
    assert answers[0] == answers[1]


# ---------------------------------------------------------------- flags


@pytest.mark.parametrize(
    ("text", "value"),
    [("5s", 5), ("100ms", 0.1), ("1m30s", 90), ("1.5h", 5400), ("1d12h", 129_600), ("7", 7)],
)
def test_durations_are_written_as_in_go(text: str, value: float) -> None:
    """A duration is numbers with units, or a bare number of seconds."""
    assert seconds(text) == pytest.approx(value)


@pytest.mark.parametrize("text", ["", "s", "5x", "5s5", "-1s", " 5s"])
def test_invalid_durations_are_rejected(text: str) -> None:
    """A duration with another unit, sign or remainder is refused."""
    with pytest.raises(argparse.ArgumentTypeError, match="not a duration"):
        seconds(text)


@pytest.mark.medium
def test_flags_and_arguments_mix_in_any_order() -> None:
    """Flags and arguments mix in any order, global flags also before the command."""
    found = parse("-w", "json", "get", "--prefix", "a", "--limit", "3", "--endpoints=h:1", "b")
    assert (found.args, found.limit, found.prefix) == (["a", "b"], 3, True)
    assert (found.write_out, found.endpoints) == ("json", "h:1")


@pytest.mark.medium
def test_two_dashes_end_the_flags() -> None:
    """After -- everything is an argument, and its position is recorded."""
    found = parse("put", "key", "--", "--prefix")
    assert (found.args, found.dashed) == (["key", "--prefix"], 1)
    assert parse("put", "key", "value").dashed is None


@pytest.mark.medium
def test_a_switch_takes_true_and_false() -> None:
    """A switch may be written --prefix=true or --prefix=false, as in Go."""
    assert parse("get", "a", "--prefix=true").prefix is True
    assert parse("get", "a", "--prefix=false").prefix is False
    with pytest.raises(CommandError, match="must be true or false"):
        parse("get", "a", "--prefix=maybe")


@pytest.mark.medium
def test_negative_numbers_are_arguments() -> None:
    """A negative number is an argument or a value, not an unknown flag."""
    assert parse("get", "a", "--rev", "-1").rev == -1
    assert parse("lease", "grant", "-1").args == ["-1"]


@pytest.mark.slow
def test_unknown_flags_are_named() -> None:
    """An unknown flag or command is refused by its name."""
    with pytest.raises(CommandError, match=r"unknown flag: --bogus .*put `--` before"):
        parse("get", "a", "--bogus=1")
    with pytest.raises(CommandError, match="bogus"):
        parse("bogus")


@pytest.mark.medium
def test_endpoints_fall_back_to_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """Endpoints come from the flag, then coordctl's, the SDK's and etcdctl's variables."""
    assert context_of(parse("version")).endpoints == ["http://127.0.0.1:2379"]
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "etcd:1")
    assert context_of(parse("version")).endpoints == ["http://etcd:1"]
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", "sdk:1,sdk:2")
    assert context_of(parse("version")).endpoints == ["http://sdk:1", "http://sdk:2"]
    monkeypatch.setenv("COORDCTL_ENDPOINTS", "ctl:1")
    assert context_of(parse("version")).endpoints == ["http://ctl:1"]
    flag = parse("version", "--endpoints", "https://[::1]:7")
    assert context_of(flag).endpoints == ["https://[::1]:7"]


@pytest.mark.medium
@pytest.mark.parametrize("name", ["table", "bogus"])
def test_an_unsupported_output_format_is_rejected(name: str) -> None:
    """A format that a command lacks is rejected with a list of those it has."""
    with pytest.raises(CommandError, match="use simple, fields, json or protobuf") as refusal:
        context_of(parse("get", "a", "-w", name))
    assert refusal.value.status == 4


@pytest.mark.medium
@pytest.mark.parametrize("bad", ["ftp://x", "http://u:p@h:1", "http://h:1/path", "h:port"])
def test_bad_endpoints_are_refused(bad: str) -> None:
    """An endpoint that is malformed or holds credentials is rejected before anything is sent."""
    with pytest.raises(CommandError, match="endpoint") as refusal:
        context_of(parse("version", "--endpoints", bad))
    assert refusal.value.status == 128


@pytest.mark.medium
def test_a_lock_may_have_any_name() -> None:
    """`lock ls` lists, `lock --name ls` locks, and an unclear `ls` is refused."""
    assert parse("lock", "ls").run is parse("lock", "ls", "pre").run
    assert parse("lock", "ls").run is not parse("lock", "x").run
    named = parse("lock", "--name", "ls", "--", "cmd", "-x")
    assert (named.name, named.args, named.run) == ("ls", ["cmd", "-x"], parse("lock", "x").run)
    assert parse("lock", "x", "-w", "json", "ls").args == ["x", "ls"]


@pytest.mark.medium
@pytest.mark.parametrize(
    "words",
    [
        ["lock", "\udcff"],
        ["lock", "a", "--reason", "\udcff"],
        ["topic", "publish", "a", "b", "--header", "k=\udcff"],
        ["service", "ls", "\udcff", "--namespace", "x"],
        ["topic", "ls", "--namespace", "\udcff"],
    ],
)
def test_names_must_be_utf8(words: list[str]) -> None:
    """A name that is not UTF-8 is rejected before anything is sent."""
    with pytest.raises(CommandError, match="is not UTF-8") as refusal:
        context_of(parse(*words))
    assert refusal.value.status == 128


@pytest.mark.medium
def test_keys_and_payloads_are_any_bytes() -> None:
    """Keys, values, payloads and arguments of commands need not be UTF-8."""
    for words in (["put", "\udcff", "\udcfe"], ["topic", "publish", "a", "\udcff"]):
        assert context_of(parse(*words)).args == parse(*words).args
    context_of(parse("lock", "a", "--", "echo", "\udcff"))
    assert kv.encode("\udcff") == b"\xff"


@pytest.mark.parametrize("text", ["", "0x1", "zz", "8000000000000000", "-1"])
def test_ids_are_hexadecimal(text: str) -> None:
    """An id is up to 16 hexadecimal digits of a positive number."""
    assert hexadecimal("7fffffffffffffff", "bad") == (1 << 63) - 1
    with pytest.raises(CommandError, match="--lease") as refusal:
        hexadecimal(text, "--lease")
    assert refusal.value.status == 128


# ---------------------------------------------------------------- operations


def get(*words: str) -> Range:
    found = parse("get", *words)
    return kv.get_of(found, found.args)


@pytest.mark.medium
def test_get_becomes_a_range() -> None:
    """The flags of get become the bounds, order and filters of a range."""
    assert get("a") == Range(b"a")
    assert get("a", "c", "--limit=2", "--rev=-1") == Range(b"a", b"c", 2)
    assert get("a\xff", "--prefix") == Range("a\xff".encode(), "a\xff".encode()[:-1] + b"\xc0")
    assert get("", "--prefix") == get("", "--from-key") == Range(b"\0", b"\0")
    assert get("b", "--from-key", "--keys-only") == Range(b"b", b"\0", keys_only=True)
    assert get("a", "--consistency=s").serializable
    by = get("a", "--sort-by=modify")
    assert (by.sort_order, by.sort_target) == (SortOrder.ASCEND, SortTarget.MOD)
    assert get("a", "--order=DESCEND").sort_order == SortOrder.DESCEND


@pytest.mark.medium
@pytest.mark.parametrize(
    ("words", "status"),
    [
        (["a", "--prefix", "--from-key"], 128),
        (["a", "b", "--prefix"], 128),
        (["a", "--keys-only", "--count-only"], 128),
        ([], 128),
        (["a", "--sort-by=x"], 4),
        (["a", "--order=x"], 4),
        (["a", "--consistency=x"], 4),
    ],
)
def test_get_refuses_flags_that_exclude_each_other(words: list[str], status: int) -> None:
    """Flags that exclude each other, and unknown values, are refused with etcdctl's code."""
    with pytest.raises(CommandError) as refusal:
        get(*words)
    assert refusal.value.status == status


def test_words_are_split_as_in_a_shell() -> None:
    """Both kinds of quotes group words; escapes work inside double quotes."""
    assert txn.words('put k "a \\"b\\" \\x41\\u0042\\n" --lease=1') == [
        "put",
        "k",
        'a "b" AB\n',
        "--lease=1",
    ]
    assert txn.words("put 'a b' c") == ["put", "a b", "c"]


@pytest.mark.parametrize("line", ["put note plain words here", "del a b c", "get a b c d"])
def test_extra_words_are_refused(line: str) -> None:
    with pytest.raises(CommandError):
        txn.op_of(line)


def test_a_quote_has_to_be_closed() -> None:
    """A value that continues on the next line is rejected, not stored truncated."""
    with pytest.raises(CommandError, match="this line has an unclosed quote") as refusal:
        txn.op_of('put note "first line')
    assert refusal.value.status == 3


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (" a\u2003b\t", ["a", "b"]),
        ("a\"b c'd\\ e", ['a"b', "c'd\\", "e"]),
        (r'"a\"\n\\"b', ['a"\n\\', "b"]),
        (r"'a\n\'b", ["a\\n\\", "b"]),
        ("''\"\"", ["", ""]),
        ('"a\nb"', ["a\nb"]),
    ],
)
def test_the_first_character_decides_the_kind_of_a_word(line: str, expected: list[str]) -> None:
    """Only a leading quote quotes, and only double quotes have escapes."""
    assert txn.words(line) == expected


@pytest.mark.parametrize("line", ["'a", r'"a\"', '"a\\', '"a\\\nb"', r'"\Uffffffff" "'])
def test_an_unclosed_quote_is_the_first_error(line: str) -> None:
    """It is reported even after an invalid escape; a line feed cannot be escaped."""
    with pytest.raises(CommandError, match="this line has an unclosed quote"):
        txn.words(line)


def test_comparisons_are_parsed() -> None:
    """Every target and relation of a comparison is understood."""
    assert txn.compare_of('mod("k") > "0"') == Compare(
        CompareTarget.MOD, CompareResult.GREATER, b"k", 0
    )
    assert txn.compare_of('Mod("k") > "0"') == txn.compare_of('mod("k") > "0"')
    assert txn.op_of("PUT a b") == Put(b"a", b"b")
    assert txn.compare_of('val("k")="a b"') == Compare(
        CompareTarget.VALUE, CompareResult.EQUAL, b"k", value=b"a b"
    )
    assert txn.compare_of('lease("k") != "7f"').number == 0x7F
    assert txn.compare_of('c("k") < "5"').target == CompareTarget.CREATE
    assert txn.compare_of('ver("k(\\")") = "5"').key == b'k(")'


@pytest.mark.parametrize(
    "line",
    [
        'lease("a") = "ffffffffffffffffff"',
        'mod("a") = "9223372036854775808"',
        "bogus line",
        'mod("a") > "x"',
        'size("a") = "1"',
        'mod("a") ~ "1"',
        "mod(a) = 1",
    ],
)
def test_wrong_comparisons_are_refused(line: str) -> None:
    """A comparison that makes no sense is refused with the whole line."""
    with pytest.raises(CommandError, match="compar") as refusal:
        txn.compare_of(line)
    assert (refusal.value.status, line in str(refusal.value)) == (3, True)


def test_txn_operations_are_parsed() -> None:
    """The operations of a transaction have the flags of their commands."""
    assert txn.op_of('put a "b c" --lease=ff') == Put(b"a", b"b c", 255)
    assert txn.op_of("get a --prefix") == Range(b"a", b"b")
    assert txn.op_of("del a b --prev-kv") == Delete(b"a", b"b", True)
    for line in ("frobnicate a", "put a", "get", "put a b --bogus"):
        with pytest.raises(CommandError, match=line) as refusal:
            txn.op_of(line)
        assert refusal.value.status == 3


def test_addresses_and_pairs_are_parsed() -> None:
    """Addresses with their port, and name=value pairs, are read."""
    assert split_address("10.0.0.5:80") == ("10.0.0.5", 80)
    assert split_address("[::1]:80") == ("::1", 80)
    assert split_address("db:0") == ("db", 0)
    assert pairs(["a=b=c", "d="]) == {"a": "b=c", "d": ""}
    for bad in ("h:70000", "h:x", "h:", "db", "8080", ":8080", "::1", "[::1]", "http://db:80"):
        with pytest.raises(CommandError):
            split_address(bad)
    with pytest.raises(CommandError):
        pairs(["novalue"])


# ---------------------------------------------------------------- printing


def test_answers_look_as_in_etcdctl() -> None:
    """A record is two lines; the answers of a transaction are separated by empty lines."""
    record = KeyValue(b"k", 1, 2, 3, 0, b"v")
    answer = TxnResult(5, True, [PutResult(5, record), RangeResult(5, [record])])
    assert output.response_lines(answer, False) == b"SUCCESS\n\nOK\nk\nv\n\nk\nv\n"
    assert output.record_lines(record, True) == b"\\x6b\n\\x76\n"


@pytest.mark.medium
@pytest.mark.parametrize("is_terminal", [True, False])
def test_put_prompts_for_a_value_only_at_a_terminal(
    is_terminal: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """`put KEY` at a terminal says that it awaits the value there; in a pipe it says nothing."""
    typed = io.TextIOWrapper(io.BytesIO(b"hello"))
    monkeypatch.setattr(typed, "isatty", lambda: is_terminal)
    monkeypatch.setattr(sys, "stdin", typed)
    flags = parse("put", "greeting")
    assert kv.put_of(flags, flags.args).value == b"hello"
    assert ("Ctrl-D" in capsys.readouterr().err) == is_terminal


@pytest.mark.medium
def test_put_refuses_an_assignment_only_at_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ctrl-D would store an empty key `color=red`; a script may pipe a value for such a key."""
    typed = io.TextIOWrapper(io.BytesIO(b"hello"))
    monkeypatch.setattr(sys, "stdin", typed)
    flags = parse("put", "color=red")
    assert kv.put_of(flags, flags.args).key == b"color=red"
    monkeypatch.setattr(typed, "isatty", lambda: True)
    with pytest.raises(CommandError, match="separate a key and its value"):
        kv.put_of(flags, flags.args)
    assert kv.put_of(flags, ["color=red", "yes"]).key == b"color=red"


@pytest.mark.medium
def test_ls_and_list_are_synonyms() -> None:
    """Every group accepts both words; where they are arguments, they stay as typed."""
    tree = completion.walk(build_parser(), "")
    groups = {path.strip() for path, commands, _ in tree if {"ls", "list"} & {*commands}}
    assert {"service", "member"} < groups
    for group in groups - {"lock"}:
        parse_group = build_parser([group]).parse_known_args
        assert parse_group([group, "ls"]) == parse_group([group, "list"])
    assert parse("service", "list", "list").args == ["list"]
    assert parse("lock", "list").run is lock.hold


@pytest.mark.medium
@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("services", "'services' (did you mean `coordctl service`?); see `coordctl --help`"),
        ("service shwo", "(did you mean `coordctl service show`?)"),
        ("set a b", "(did you mean `coordctl put`?)"),
        ("get a --prefx", "(did you mean --prefix?)"),
        ("--endpoint x get a", "(did you mean --endpoints?)"),
        ("put a b --ttl=5", "`coordctl lease grant`"),
        ("session xyz", "(choose from ls, end)"),
        ("xyz", "unknown command 'xyz'; see `coordctl --help`"),
    ],
)
def test_an_unknown_command_gets_a_short_hint(
    words: str, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The error suggests the closest command, and lists the commands only if they are few."""
    assert main(words.split()) == 1
    assert text in capsys.readouterr().err


@pytest.mark.parametrize("command", ["lock show", "lock why", "job ls", "schedule pause"])
def test_a_usage_error_names_the_command(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Commands that share an implementation report their own names."""
    assert main([*command.split(), "a", "b"]) == errors.BAD_ARGUMENTS
    assert f"\nUsage: coordctl {command} " in capsys.readouterr().err


def test_json_leaves_out_what_is_empty() -> None:
    """The JSON of an answer is etcd's: base64, numbers, no empty fields."""
    record = KeyValue(b"k", 1, 2, 3, 0, b"")
    created = output.response_json(RangeResult(9, [record], False, 1), {"revision": 9})
    assert json.loads(json.dumps(created)) == {
        "header": {"revision": 9},
        "kvs": [{"key": "aw==", "create_revision": 1, "mod_revision": 2, "version": 3}],
        "count": 1,
    }


def test_structs_become_json_with_names() -> None:
    """Our own structs are printed with field names, ids as 16 digits, bytes in base64."""
    created = output.plain(LockInfo("default", "n", LockHolder(7, 255, "o", "t", 1)))
    assert created["holder"]["session"] == "00000000000000ff"
    assert (created["holder"]["token"], created["queue"]) == (7, [])


def test_control_characters_in_names_are_escaped() -> None:
    """Control characters in names are shown as escapes, and tables stay aligned."""
    lines = output.columns(("A", "B"), [("x\x1b[31m\n", 1), ("long name", 22)])
    assert lines[1].startswith("x\\x1b[31m\\n")
    assert lines[1].index("1", 12) == lines[2].index("22")


def test_durations_are_printed_in_two_units() -> None:
    """A duration is printed in its two largest units."""
    shown = [output.span(value) for value in (0.25, 12, 61, 3700, 90_000)]
    assert shown == ["0.2s", "12s", "1m1s", "1h1m", "1d1h"]


def test_bytes_are_quoted_as_in_go() -> None:
    """What a watch hands to its command is quoted as with %q."""
    assert fields.quoted(b'a"\n\xff\x01') == '"a\\"\\n\\xff\\x01"'
    assert fields.quoted("ключ".encode()) == '"ключ"'


@pytest.mark.slow
def test_rewritten_advice_still_occurs_in_sdk_errors() -> None:
    """Each text that coordctl replaces with its flags still occurs in an SDK error."""
    folder = Path(coordinator_sdk.__file__).parent
    texts = [
        node.value
        for file in folder.rglob("*.py")
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8")))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    ]
    for advice, _ in errors.SDK_ADVICE:
        assert any(advice in text for text in texts), advice


def test_main_leaves_the_logging_setup_unchanged() -> None:
    """A program that runs a command by `main` logs afterwards as it did before."""
    logger = logging.getLogger("coordinator_sdk")
    before = list(logger.handlers)
    assert main(["version"]) == 0
    assert logger.handlers == before
