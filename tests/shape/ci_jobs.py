"""Finds out which tests exist, and which of them the Makefile and the CI scripts select.

The module is also the pytest plugin with which `collect` lists the tests.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import pytest

from tests.shape.source import ROOT


@dataclass
class Case:
    """A collected test, with the names of its markers and of the guarantees that it tests."""

    id: str
    markers: list[str]
    guarantees: list[str]


class Selection:
    """The tests that a command line of pytest selects."""

    def __init__(self, arguments: list[str]) -> None:
        unknown = [word for word in arguments if word.startswith(("-k", "--deselect"))]
        assert not unknown, "jobs must select tests by path and by marker"
        self._markers = compile(arguments[arguments.index("-m") + 1] or "True", "-m", "eval")
        self.paths = [word for word in arguments if word.startswith("tests/")] or ["tests"]
        self.has_profile = "--profile=production" in arguments
        self._ignored = [word.split("=")[1] for word in arguments if word.startswith("--ignore=")]

    def __contains__(self, case: Case) -> bool:
        if not eval(self._markers, {}, defaultdict(bool, dict.fromkeys(case.markers, True))):
            return False
        is_in = PurePosixPath(case.id.partition("::")[0]).is_relative_to
        return any(map(is_in, self.paths)) and not any(map(is_in, self._ignored))


def selection_of_make(*arguments: str) -> Selection:
    """Return the tests that make would run with these arguments."""
    # An outer make exports its own MARK and ARGS.
    environment = {"PATH": os.environ["PATH"]}
    command = ["make", "--dry-run", *arguments]
    recipe = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
    (line,) = re.findall(r" -m pytest (.+)", recipe)
    return Selection(shlex.split(line))


def selections_of_script(path: str) -> list[Selection]:
    """Return the tests of each job in a CI script, except for the repetitions on other engines."""
    script = (ROOT / path).read_text(encoding="utf-8").replace("\\\n", "")
    selections = []
    if re.search(r"^ +make check\b", script, re.MULTILINE):
        selections.append(selection_of_make("check"))
    for call in re.findall(r"^ +(?:\w+=\S+ )*tested (.+)", script, re.MULTILINE):
        _, target, arguments, *variables = shlex.split(call.replace("$", "$$"))
        if "--engine" not in arguments:
            selections.append(selection_of_make(target, f"ARGS={arguments}", *variables))
    return selections


def collect(folder: Path) -> list[Case]:
    """Return every test, with the markers that it has after all hooks have run."""
    file = folder / "cases.json"
    command = [sys.executable, "-m", "pytest", "--collect-only", "-qqq", "-p", __name__]
    subprocess.run(command, cwd=ROOT, env=os.environ | {"CASES_FILE": str(file)}, check=True)
    return [Case(*fields) for fields in json.loads(file.read_text(encoding="utf-8"))]


def pytest_collection_finish(session: pytest.Session) -> None:
    """Write the list of tests for `collect`."""
    cases = [
        (
            item.nodeid,
            [marker.name for marker in item.iter_markers()],
            [marker.args[0] for marker in item.iter_markers("guarantee")],
        )
        for item in session.items
    ]
    Path(os.environ["CASES_FILE"]).write_text(json.dumps(cases), encoding="utf-8")
