"""Completion scripts for shells, and the command of ``coordctl`` that prints them."""

from __future__ import annotations

import argparse
import shlex
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.cli.command import CommandSet, Context, Parser
    from coordinator.cli.help import HelpfulParser

SHELLS = ("bash", "zsh", "fish")

_BASH = """# bash completion of {program}: source <({program} completion bash)
_{program}() {{
    local word path="" current="${{COMP_WORDS[COMP_CWORD]}}" at
    for ((at = 1; at < COMP_CWORD; at++)); do
        word="${{COMP_WORDS[at]}}"
        case "$path $word" in
{paths}
        esac
    done
    local words=""
    case "$path" in
{words}
    esac
    COMPREPLY=($(compgen -W "$words" -- "$current"))
}}
complete -o default -F _{program} {program}
"""
_ZSH = """#compdef {program}
# zsh completion of {program}: source <({program} completion zsh)
autoload -U +X bashcompinit && bashcompinit
"""


def add(command_set: CommandSet, build: Callable[[], Parser]) -> None:
    """Add the command; ``build`` returns the parser of all commands."""
    from coordinator.cli import output
    from coordinator.cli.errors import UsageError

    async def run(context: Context) -> None:
        [shell] = context.arguments(1, 1)
        if shell not in SHELLS:
            raise UsageError(f"completion: {shell!r} is not one of {', '.join(SHELLS)}")
        output.write(script(shell, build()).encode())

    usage = "|".join(SHELLS)
    parser = command_set.command("completion", run, usage, "print a shell completion script")
    parser.set_defaults(connects=False)


def script(shell: str, parser: HelpfulParser) -> str:
    """Return the script that completes the commands of a program in a shell."""
    program = parser.prog
    tree = list(walk(parser, ""))
    if shell == "fish":
        return _fish(program, tree)
    paths = "\n".join(
        f'            {shlex.quote(path)}) path="$path $word" ;;' for path, *_ in tree if path
    )
    words = "\n".join(
        f"        {shlex.quote(path)}) words={shlex.quote(' '.join([*subcommands, *flags]))} ;;"
        for path, subcommands, flags in tree
    )
    bash = _BASH.format(program=program, paths=paths, words=words)
    return _ZSH.format(program=program) + bash if shell == "zsh" else bash


def walk(parser: HelpfulParser, path: str) -> Iterator[tuple[str, dict[str, str], list[str]]]:
    """Yield each command: its path, its subcommands with their summaries, and its flags."""
    subcommands: dict[str, str] = {}
    children: dict[str, HelpfulParser] = {}
    flags = []
    for action in parser.complete()._actions:
        if isinstance(action, argparse._SubParsersAction):
            children |= action.choices
            subcommands |= {choice.dest: choice.help or "" for choice in action._choices_actions}
        elif action.help != argparse.SUPPRESS:
            flags += [name for name in action.option_strings if name.startswith("--")]
    subcommands |= dict.fromkeys(parser.words, "")
    yield path, subcommands, flags
    for name, child in (children | parser.words).items():
        yield from walk(child, f"{path} {name}")


def _fish(program: str, tree: list[tuple[str, dict[str, str], list[str]]]) -> str:
    lines = [f"# fish completion of {program}: {program} completion fish | source"]
    for path, subcommands, flags in tree:
        names = path.split()
        seen = " ".join(f"__fish_seen_subcommand_from {name}; and" for name in names)
        none = f"not __fish_seen_subcommand_from {' '.join(subcommands)}" if subcommands else "true"
        condition = shlex.quote(f"{seen} {none}".strip())
        for word, summary in subcommands.items():
            description = f" -d {shlex.quote(summary)}" if summary else ""
            lines.append(f"complete -c {program} -f -n {condition} -a {word}{description}")
        lines += [f"complete -c {program} -n {condition} -l {flag[2:]}" for flag in flags if names]
    return "\n".join(lines) + "\n"
