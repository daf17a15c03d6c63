"""Runs commands of coordctl in one process, because a process for each costs several times more.

Run with the packages of a release and the URL of a server; standard input holds a JSON list of
commands, each a list of words. Prints a list of exit codes and outputs.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile

from coordinator.cli.coordctl import main


def run(url: str, words: list[str]) -> tuple[int, str]:
    """Run one command; return its exit code, and what it and its child processes print."""
    with tempfile.TemporaryFile() as output:
        os.dup2(output.fileno(), 1)
        try:
            status = main(["--endpoints", url, *words])
        except SystemExit as end:
            status = int(end.code or 0)
        sys.stdout.flush()
        output.seek(0)
        return status, output.read().decode()


if __name__ == "__main__":
    commands = json.load(sys.stdin)  # The commands then find their standard input empty.
    with open(os.dup(1), "w") as report:
        json.dump([run(sys.argv[1], words) for words in commands], report)
