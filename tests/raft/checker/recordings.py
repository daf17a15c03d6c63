"""Reads scenarios that were recorded from etcd-io/raft: their commands, and how they ended.

A file is a series of blocks. Each has a command line, optional input lines, ``----``, and the
recorded output up to the next empty line.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_LEADER = re.compile(
    r"(\d+)(?: became leader at term |: StateLeader \S+ Term:"
    r"|->\d+ Msg(?:App|Heartbeat) Term:)(\d+)"
)
_COMMIT = re.compile(r"Term:(\d+) .*?Commit:(\d+)")
_ENTRY = re.compile(r"\d+/(\d+) Entry\w+ (.*)")


class Command(NamedTuple):
    """One command, with its numeric arguments, its other words and its ``key=value`` options."""

    name: str
    numbers: tuple[int, ...]
    words: tuple[str, ...]
    options: dict[str, str]

    def ids(self, option: str) -> tuple[int, ...]:
        return tuple(map(int, re.findall(r"\d+", self.options.get(option, ""))))


class Outcome(NamedTuple):
    """How a scenario ends. Parts of a recording are silent, so it may show only some of this.

    Attributes:
        commit: The final commit index; 0 if it is not shown.
        entries: The command or change of each committed entry that is shown, by index.
    """

    leader: int
    commit: int
    entries: dict[int, str]


class Recording(NamedTuple):
    commands: list[Command]
    output: list[str]

    @staticmethod
    def parse(text: str) -> Recording:
        commands: list[Command] = []
        output: list[str] = []
        for block in re.split(r"\n\s*\n", re.sub(r"(?m)^#.*\n", "", text)):
            head, separator, result = block.partition("\n----")
            output += result.splitlines() if separator else block.splitlines()
            if separator:
                name, *arguments = head.split()
                options = dict(each.split("=", 1) for each in arguments if "=" in each)
                plain = [each for each in arguments if "=" not in each]
                numbers = tuple(int(each) for each in plain if each.isdigit())
                words = tuple(each for each in plain if not each.isdigit())
                commands.append(Command(name, numbers, words, options))
        return Recording(commands, [line.strip() for line in output])

    def outcome(self) -> Outcome:
        text = "\n".join(self.output)
        term, leader = max(((int(t), int(m)) for m, t in _LEADER.findall(text)), default=(0, 0))
        commits = [int(commit) for each, commit in _COMMIT.findall(text) if int(each) == term]
        entries = {}
        is_committed = False
        for line in self.output:
            if not (entry := _ENTRY.fullmatch(line)):
                is_committed = line == "CommittedEntries:"
            elif is_committed:
                entries[int(entry[1])] = entry[2].strip('"')
        return Outcome(leader, max(commits, default=0), entries)
