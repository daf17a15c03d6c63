"""Recorded scenarios end with the same leader and the same committed entries."""

from __future__ import annotations

from pathlib import Path

from tests.raft.checker.current import CurrentCore
from tests.raft.checker.recordings import Recording
from tests.raft.checker.scenarios import differences, exclusion

SAMPLE = """\
add-nodes 3 voters=(1,2,3) index=4
----
ok

# A comment.
campaign 2
----
ok

stabilize
----
INFO 2 became leader at term 1

propose 2 first
----
ok

stabilize
----
  HardState Term:1 Vote:2 Commit:6
  CommittedEntries:
  1/6 EntryNormal "first"
"""


def test_the_recorded_scenarios_have_the_same_outcomes(conformance_dir: Path) -> None:
    paths = (conformance_dir / "raft").rglob("*.txt")
    recordings = {path.name: Recording.parse(path.read_text()) for path in paths}
    found = {
        name: differences(each, CurrentCore)
        for name, each in recordings.items()
        if not exclusion(each)
    }
    assert found
    assert found == {name: [] for name in found}


def test_each_difference_in_the_outcome_is_reported() -> None:
    assert differences(Recording.parse(SAMPLE), CurrentCore) == []
    other = SAMPLE.replace("INFO 2", "INFO 3").replace(":6", ":7").replace('"first"', '"other"')
    assert len(differences(Recording.parse(other), CurrentCore)) == 3


def test_a_scenario_with_an_unknown_command_does_not_apply() -> None:
    assert not exclusion(Recording.parse(SAMPLE))
    assert "juggle" in exclusion(Recording.parse(SAMPLE.replace("campaign", "juggle")))
