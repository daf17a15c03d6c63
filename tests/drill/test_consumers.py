"""The verdict on consumer groups finds each kind of broken promise."""

from __future__ import annotations

import pytest

from tests.chaos.load import Change
from tests.drill.__main__ import main
from tests.drill.consumers import check_notes, check_order, effects
from tests.drill.group_worker import GROUPS

MESSAGES = [("work.near", 1), ("work.near", 2)]
GOOD = [
    f"{what} {group} {topic} {sequence}"
    for group in GROUPS
    for topic, sequence in MESSAGES
    for what in ("begun", "acknowledged")
]


def test_unhandled_messages_are_found() -> None:
    """A message that a group never began to handle is found; a redelivered one is no fault."""
    again = "begun in-order work.near 2"
    assert check_notes(MESSAGES, [*GOOD, again]) == []
    notes = [note for note in GOOD if note != again]
    assert check_notes(MESSAGES, notes) == ["in-order work.near 2 was never handled"]


def test_messages_that_were_acknowledged_twice_are_found() -> None:
    """A message whose acknowledgement was confirmed to two workers is found."""
    notes = [*GOOD, "acknowledged any-order work.near 1"]
    assert check_notes(MESSAGES, notes) == ["any-order work.near 1 was acknowledged 2 times"]


@pytest.mark.parametrize(
    ("numbers", "violation"),
    [
        ([1, 2, 3], None),
        ([1, 3, 2], "3 where 2 belongs"),
        ([1, 2, 2, 3], "2 where 3 belongs"),
        ([1, 2], "None where 3 belongs"),
        ([1, 2, 3, 3], "3 where None belongs"),
    ],
)
def test_effects_that_are_missing_doubled_or_out_of_order_are_found(
    numbers: list[int], violation: str | None
) -> None:
    """The effects of a customer's messages are compared number by number."""
    history: list[Change] = [
        (revision, b"workers/effects/ada", b"%d" % number)
        for revision, number in enumerate(numbers, 1)
    ]
    expected = [] if violation is None else [f"writes of ada: {violation}"]
    assert check_order("writes", {"ada": 3}, effects(history)) == expected


def test_seconds_is_refused_for_a_drill_without_a_duration(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """``--seconds`` for a drill whose length is given otherwise is refused."""
    with pytest.raises(SystemExit):
        main(["fuzz", "--seconds", "5"])
    assert "fuzz takes no --seconds" in capsys.readouterr().err
