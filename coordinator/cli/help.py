"""What ``--help`` prints: examples, commands in sections, flags with kinds and defaults."""

from __future__ import annotations

import argparse
import shutil
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self

from coordinator.cli.terminal import safe_message

if TYPE_CHECKING:
    from collections.abc import Sequence

GLOBAL_FLAGS: Final = "global flags"
"""The title of the flags that every command takes; only the top-level help lists them."""
WIDTH_MAX: Final = 100
LISTED_COMMANDS_MAX: Final = 15
"""Most commands that an error message lists."""
KINDS: Final = {"seconds": "DURATION", "integer": "N", "int": "N"}
"""The metavar of a flag, by the name of the function that parses it."""
INTENDED_COMMANDS: Final = {
    "coordctl set": "coordctl put",
    "coordctl delete": "coordctl del",
    "coordctl rm": "coordctl del",
    "coordctl ls": "coordctl get --prefix --keys-only ''",
    "coordctl list": "coordctl get --prefix --keys-only ''",
    "coordctl status": "coordctl endpoint status",
    "coordctl health": "coordctl endpoint health",
    "coordctl publish": "coordctl topic publish",
    "coordctl subscribe": "coordctl topic subscribe",
    "coordctl register": "coordctl service register",
    "coordctl unlock": "coordctl lock release",
    "coordctl serve": "coordinator serve",
}
"""Likely guesses for which a similar spelling does not find the right command."""
FLAG_ADVICE: Final = {
    "coordctl put --ttl": "create a lease with `coordctl lease grant`, and pass its ID as --lease",
    **dict.fromkeys(
        (f"coordinator serve {flag}" for flag in ("--port", "-p", "--host", "--bind", "--listen")),
        "set the address and port with --listen-client-urls http://127.0.0.1:PORT",
    ),
}
"""What to use instead of flags that other programs have."""


class Formatter(argparse.HelpFormatter):
    """Formats flags with the kind of their value and their default: ``--ttl DURATION … [10s]``."""

    def __init__(self, prog: str, *args: Any, **kwargs: Any) -> None:
        kwargs["width"] = min(shutil.get_terminal_size().columns, WIDTH_MAX) - 2
        kwargs["max_help_position"] = 30
        super().__init__(prog, *args, **kwargs)

    def _get_default_metavar_for_optional(self, action: argparse.Action) -> str:
        reader = getattr(action.type, "__name__", "")
        return KINDS.get(reader, super()._get_default_metavar_for_optional(action))

    def _get_help_string(self, action: argparse.Action) -> str | None:
        text = (action.help or "").replace(" (default: %(default)s)", "")
        default = action.default
        if not action.option_strings or default in (argparse.SUPPRESS, "0") or not default:
            return text
        if getattr(action.type, "__name__", "") == "seconds":
            default = f"{default / 60:g}m" if default % 60 == 0 else f"{default:g}s"
        elif not isinstance(default, str | int) or isinstance(default, bool):
            return text
        if str(default) in text:
            return text  # The help already mentions the default.
        return f"{text} [{str(default).replace('%', '%%')}]"

    def add_examples(self, lines: Sequence[str]) -> None:
        """Add example commands, one per line and unwrapped."""
        text = "\n".join(["examples:", *(f"  {line}" for line in lines)])
        self._add_item(lambda: f"{text}\n\n", [])


class EpilogFormatter(Formatter):
    """Keeps the lines of the text below the flags as they are."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return "".join(indent + line for line in text.splitlines(keepends=True))


class HelpfulParser(argparse.ArgumentParser):
    """A parser whose help begins with examples.

    Attributes:
        examples: Whole command lines.
        sections: The section title of each command, by name; commands without one come last.
        words: Subcommands that are recognized only as the first argument, with their parsers.
    """

    def __init__(self, *, examples: Sequence[str] = (), **kwargs: Any) -> None:
        super().__init__(formatter_class=Formatter, allow_abbrev=False, **kwargs)
        self.examples = examples
        self.sections: dict[str, str] = {}
        self.words: dict[str, HelpfulParser] = {}

    def exit(self, status: int = 0, message: str | None = None) -> NoReturn:
        """Exit after an error, whose message may quote the command line."""
        super().exit(status, message and safe_message(message))

    @property
    def commands(self) -> list[str]:
        """The names of the subcommands."""
        groups = (each for each in self._actions if isinstance(each, argparse._SubParsersAction))
        return [name for group in groups for name in group.choices]

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Suggest the closest command for an unknown one; argparse would print all of them."""
        if isinstance(action, argparse._SubParsersAction) and value not in action.choices:
            from difflib import get_close_matches

            hint = ""
            if intended := INTENDED_COMMANDS.get(f"{self.prog} {value}"):
                hint = f" (did you mean `{intended}`?)"
            elif closest := get_close_matches(value, self.commands, n=1, cutoff=0.7):
                hint = f" (did you mean `{self.prog} {closest[0]}`?)"
            elif len(self.commands) <= LISTED_COMMANDS_MAX:
                hint = f" (choose from {', '.join(self.commands)})"
            self.error(f"unknown command {value!r}{hint}")
        super()._check_value(action, value)

    def flag_hint(self, word: str) -> str:
        """Return what to use instead of an unknown flag; empty if nothing is similar."""
        from difflib import get_close_matches

        flag = word.partition("=")[0]
        closest = get_close_matches(flag, self._option_string_actions, n=1, cutoff=0.8)
        hint = f"did you mean {closest[0]}?" if closest and flag not in closest else ""
        is_format = flag in ("-o", "-ojson", "-oyaml", "--json", "--output", "--format")
        if is_format and "-w" in self._option_string_actions:
            hint = "choose the output format with -w, as in `-w json`"
        return FLAG_ADVICE.get(f"{self.prog} {flag}", hint)

    def parse_command(self, words: Sequence[str] | None) -> argparse.Namespace:
        """Parse like `parse_args`, but let the subcommand explain an unknown argument."""
        parsed, unknown = self.parse_known_args(words)
        if unknown:
            group = next(a for a in self._actions if isinstance(a, argparse._SubParsersAction))
            command = group.choices[getattr(parsed, group.dest)]
            hint = command.flag_hint(unknown[0]) or f"see `{command.prog} --help`"
            if not unknown[0].startswith("-"):
                hint = f"each value needs a flag, and lists are separated by commas; {hint}"
            self.error(f"unrecognized arguments: {' '.join(unknown)} ({hint})")
        return parsed

    def complete(self) -> Self:
        """Add the flags that are built lazily, and return the parser."""
        return self

    def format_help(self) -> str:
        """Format the help."""
        formatter = self._get_formatter()
        assert isinstance(formatter, Formatter)
        formatter.add_usage(self.usage, self._actions, self._mutually_exclusive_groups)
        formatter.add_text(self.description)
        if self.examples:
            formatter.add_examples(self.examples)
        is_top_level = " " not in self.prog
        for action in self._actions:
            if isinstance(action, argparse._SubParsersAction):
                self._add_commands(formatter, action)
        for group in self._action_groups:
            flags = [action for action in group._group_actions if action.option_strings]
            if flags and (is_top_level or group.title != GLOBAL_FLAGS):
                formatter.start_section(group.title)
                formatter.add_text(group.description)
                formatter.add_arguments(flags)
                formatter.end_section()
        if not is_top_level and any(group.title == GLOBAL_FLAGS for group in self._action_groups):
            program = self.prog.partition(" ")[0]
            formatter.add_text(
                f"For global flags, such as --endpoints and --user, see {program} --help"
            )
        for paragraph in (self.epilog or "").split("\n\n"):
            formatter.add_text(paragraph)
        return formatter.format_help()

    def _add_commands(self, formatter: Formatter, commands: Any) -> None:
        titles = dict.fromkeys([*self.sections.values(), "commands"])
        for title in titles:
            rows = [
                row
                for row in commands._choices_actions
                if self.sections.get(row.dest, "commands") == title
            ]
            if rows:
                formatter.start_section(title)
                formatter.add_arguments(rows)
                formatter.end_section()
