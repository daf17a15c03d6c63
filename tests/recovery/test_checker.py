"""The checker accepts a correct outcome, and each of its rules detects a violation."""

from dataclasses import replace

import pytest

from tests.recovery.checker import Outcome, judge
from tests.recovery.journal import LOCK, WORK, Journal, Shift, Write

FIRST = Shift("a", token=5, began_at=0, worked_until=1)
SECOND = Shift("b", token=7, began_at=2, worked_until=3)
JOURNAL = Journal(
    shifts={LOCK: [FIRST, SECOND]},
    writes=[Write("one", 1, 0, 0), Write("undone", 2, 0, 0)],
    instances={"running"},
    readings={"subscriber": [["one", "undone"], ["one", "two"]]},
)
CORRECT = Outcome(
    JOURNAL,
    may_lose=lambda write: write.revision > 1,
    stuck=[],
    unavailable=[],
    instances={"running"},
    tokens={f"{WORK}{LOCK}/1": 5, f"{WORK}{LOCK}/2": 7},
    messages=["one", "two"],
    handled={"one": 1, "two": 1},
)


def journal(**changes):
    return {"journal": replace(JOURNAL, **changes)}


def test_a_correct_outcome_is_accepted():
    assert judge(CORRECT) == {}


@pytest.mark.parametrize(
    ("rule", "changes"),
    [
        ("exclusion", journal(shifts={LOCK: [FIRST, replace(SECOND, began_at=0.5)]})),
        ("tokens", journal(shifts={LOCK: [FIRST, replace(SECOND, token=5)]})),
        ("tokens", {"tokens": dict(reversed(CORRECT.tokens.items()))}),
        ("progress", {"stuck": ["holder"]}),
        ("progress", {"unavailable": [LOCK]}),
        ("instances", {"instances": set()}),
        ("instances", {"instances": {"running", "gone"}}),
        ("subscribers", journal(readings={"skips": [["two"]]})),
        ("subscribers", journal(readings={"is not told": [["one", "undone", "two"]]})),
        ("subscribers", journal(readings={"is told late": [["two"], ["one", "two"]]})),
        ("consumers", {"handled": {"one": 1}}),
        ("consumers", {"handled": {"one": 1, "two": 2}}),
        ("writes", {"may_lose": lambda write: False}),
    ],
)
def test_a_violation_is_detected(rule, changes):
    assert list(judge(replace(CORRECT, **changes))) == [rule]
