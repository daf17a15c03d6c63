"""Summarize the JUnit reports of a CI run, and fail it if it has proved less than it should.

A skipped test fails the run unless its reason is in ``tests/allowed_skips.toml``. A test that
passed only when it was run again is named, and more than `RERUNS_MAX` of those fail the run.
So do a collected test without a result and a safety test that has failed even once;
`tools.ci_plugin` lists those.
"""

from __future__ import annotations

import os
import re
import sys
import tomllib
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

ALLOWED_SKIPS: Final = Path(__file__).resolve().parent.parent / "tests" / "allowed_skips.toml"
RERUN_SUFFIX: Final = "-rerun"
NOT_RUN_SUFFIX: Final = ".not-run"
UNSAFE_SUFFIX: Final = ".unsafe"
RERUNS_MAX: Final = 3
SLOWEST_FILES: Final = 10
MESSAGE_CHARACTERS_MAX: Final = 2000


@dataclass
class Summary:
    """The outcomes of all parts of a run; a test is named with its part.

    Attributes:
        rerun: Tests that failed, and then passed alone, each with the message of its failure.
        not_run: Tests that were collected, but have no result.
        unsafe: Safety tests that have failed, for another reason than their environment.
        skipped: The reason of each skipped test.
    """

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    rerun: dict[str, str] = field(default_factory=dict)
    not_run: list[str] = field(default_factory=list)
    unsafe: list[str] = field(default_factory=list)
    skipped: dict[str, str] = field(default_factory=dict)

    def add_part(self, report: Path) -> None:
        """Add the report of one part, and that of its rerun if there is one."""
        rerun_report = report.with_stem(report.stem + RERUN_SUFFIX)
        reruns = _outcomes(rerun_report) if rerun_report.exists() else {}
        for test, (outcome, reason) in _outcomes(report).items():
            name = f"{report.stem}: {test}"
            if outcome == "skipped":
                self.skipped[name] = reason
            elif outcome == "passed":
                self.passed += 1
            elif reruns.get(test) == ("passed", ""):
                self.passed += 1
                self.rerun[name] = reason
            else:
                self.failed.append(name)


def _listed(listing: Path) -> list[str]:
    """Return the tests in a listing of `tools.ci_plugin`, each named with its part."""
    return [f"{listing.stem}: {test}" for test in listing.read_text(encoding="utf-8").splitlines()]


def _print_slowest_files(report: Path) -> None:
    """Print how long the tests of the slowest files took."""
    seconds: defaultdict[str, float] = defaultdict(float)
    for case in ElementTree.parse(report).iter("testcase"):
        seconds[case.get("file", "")] += float(case.get("time", 0))
    print(f"{report.stem}: the slowest files")
    for file in sorted(seconds, key=seconds.__getitem__, reverse=True)[:SLOWEST_FILES]:
        print(f"{seconds[file]:8.0f} s  {file}")


def _outcomes(report: Path) -> dict[str, tuple[str, str]]:
    """Return the outcome of each test in a report, and the reason if it did not pass."""
    outcomes: dict[str, tuple[str, str]] = {}
    for case in ElementTree.parse(report).iter("testcase"):
        if case.get("name") is None:  # An interrupted test leaves an empty element.
            continue
        test = f"{case.get('classname')}::{case.get('name')}"
        if failures := case.findall("failure") + case.findall("error"):
            outcomes[test] = "failed", failures[0].get("message", "")
        elif (skipped := case.find("skipped")) is not None:
            # A module that is skipped as a whole has its reason in the element's text.
            is_module = skipped.get("message") == "collection skipped"
            reason = skipped.text if is_module else skipped.get("message")
            outcomes.setdefault(test, ("skipped", reason or ""))
        else:  # A test that fails in its teardown is listed twice, and stays failed.
            outcomes.setdefault(test, ("passed", ""))
    return outcomes


def main(folder: Path) -> int:
    """Print the summary of the reports in a folder, and return the exit status."""
    summary = Summary()
    # A session that died has a listing but no report.
    sessions = {path.stem for path in folder.glob("*") if path.suffix in (".xml", NOT_RUN_SUFFIX)}
    for session in sorted(sessions):
        summary.not_run += _listed(folder / (session + NOT_RUN_SUFFIX))
        report = folder / f"{session}.xml"
        if report.exists() and not session.endswith(RERUN_SUFFIX):
            summary.add_part(report)
            summary.unsafe += _listed(report.with_suffix(UNSAFE_SUFFIX))
            _print_slowest_files(report)
    allowed = tomllib.loads(ALLOWED_SKIPS.read_text(encoding="utf-8"))["skip"]
    if os.geteuid() == 0:
        allowed = [entry for entry in allowed if not entry.get("unless_root")]
    problems = [f"failed: {name}" for name in summary.failed]
    problems += [
        f"a safety test has failed, whatever its rerun shows: {name}" for name in summary.unsafe
    ]
    problems += [f"never ran: {name}" for name in summary.not_run]
    explained: Counter[str] = Counter()
    for name, reason in summary.skipped.items():
        entries = (
            entry
            for entry in allowed
            if re.search(entry["tests"], name) and re.search(entry["reason"], reason)
        )
        if (entry := next(entries, None)) is None:
            problems.append(f"skipped, but not listed in {ALLOWED_SKIPS.name}: {name}: {reason}")
        else:
            explained[entry["why"]] += 1
    if len(summary.rerun) > RERUNS_MAX:
        problems.append(f"{len(summary.rerun)} tests needed a rerun; at most {RERUNS_MAX} may")
    if not summary.passed:
        problems.append(f"no test has passed according to the reports in {folder}")
    for why, count in explained.items():
        print(f"{count} skipped: {why}")
    for name, message in summary.rerun.items():
        print(f"passed only in a rerun: {name}")
        print(f"    {message[:MESSAGE_CHARACTERS_MAX]}")
    for problem in problems:
        print(problem)
    print(
        f"{summary.passed} passed, {len(summary.failed)} failed, {len(summary.skipped)} skipped, "
        f"{len(summary.not_run)} never ran"
    )
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
