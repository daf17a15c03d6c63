"""The help of every command shows an example that works, and the reference names every command."""

import argparse
import re
import shlex
from collections.abc import Iterator

import pytest

from coordinator.cli import coordctl, examples, serve
from coordinator.cli.help import HelpfulParser
from tests.shape.source import ROOT


def commands(parser: argparse.ArgumentParser) -> Iterator[HelpfulParser]:
    """Yield a parser and those of all commands below it."""
    assert isinstance(parser, HelpfulParser)
    yield parser
    below = [a.choices for a in parser._actions if isinstance(a, argparse._SubParsersAction)]
    for children in (*below, getattr(parser, "words", {})):
        for child in children.values():
            yield from commands(child)


PROGRAMS = {program.PROGRAM: program.build_parser() for program in (coordctl, serve)}


def examples_of(page: str) -> list[str]:
    """Take the examples out of a page of help."""
    block = re.search(r"^examples:\n((?:  .+\n)+)", page, re.MULTILINE)
    return [line.strip() for line in block[1].splitlines()] if block else []


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_command_begins_with_an_example(program: str) -> None:
    """Help starts with a summary and an example: add yours to coordinator/cli/examples.py."""
    for parser in commands(PROGRAMS[program]):
        page = parser.format_help()
        shown = examples_of(page)
        assert shown, f"{parser.prog}: no example"
        assert page.index("examples:") < page.index("--help ")
        name = re.escape(parser.prog)
        assert [one for one in shown if re.search(rf"\b{name}\b", one)], (parser.prog, shown)


@pytest.mark.parametrize("program", PROGRAMS)
def test_the_examples_parse(program: str) -> None:
    """Each example is a command line that its program understands."""
    for parser in commands(PROGRAMS[program]):
        for line in examples_of(parser.format_help()):
            name, *words = shlex.split(re.sub(r" < .*|source <\(|\)$", "", line))
            if name in PROGRAMS:
                PROGRAMS[name].parse_known_args(words)


def test_empty_dashboard_pages_suggest_a_valid_command() -> None:
    """An empty dashboard page shows a command that creates content, not a listing."""
    sources = (ROOT / "dashboards/web/src/panels").rglob("*.svelte")
    text = "\n".join(source.read_text(encoding="utf-8") for source in sources)
    shown = [line for _, line in re.findall(r"""(["`])(coordctl (?:\\.|(?!\1).)+)\1""", text)]
    assert shown
    for line in shown:
        _, *words = shlex.split(re.sub(r"\$?\{\w+\}", "orders", line.replace('\\"', '"')))
        assert "ls" not in words[:2], line
        PROGRAMS["coordctl"].parse_known_args(words)


def test_no_example_is_left_over() -> None:
    """Each line of examples.py belongs to a command."""
    names = {parser.prog for parser in commands(PROGRAMS["coordctl"])}
    for line in examples.EXAMPLES.strip().splitlines():
        words = ["coordctl", *line.split()]
        assert {" ".join(words[:2]), " ".join(words[:3])} & names, line


def test_the_reference_names_every_command() -> None:
    """The reference has each command as a command line, or as a row of the page on coordctl."""
    text = (ROOT / "docs/reference/coordctl.md").read_text(encoding="utf-8")
    rows = [
        f"coordctl {command} {subcommand}"
        for first, second in re.findall(r"^\|(.*?)\|(.*?)\|", text, re.MULTILINE)
        for command in re.findall(r"`(.+?)`", first)
        for subcommand in ("", *re.findall(r"`(.+?)`", second))
    ]
    pages = [page.read_text(encoding="utf-8") for page in (ROOT / "docs/reference").glob("*.md")]
    lines = "\n".join([*pages, *rows])
    missing = [
        parser.prog
        for parser in commands(PROGRAMS["coordctl"])
        if not re.search(rf"\b{re.escape(parser.prog)}(?![\w-])", lines)
    ]
    assert missing == []
