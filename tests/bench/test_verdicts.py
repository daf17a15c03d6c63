"""The rule for wins, losses and ties."""

from __future__ import annotations

import pytest

from tests.bench.verdicts import verdict


@pytest.mark.parametrize(
    ("runs", "of_rates", "of_times"),
    [
        ([(111, 100), (300, 100)], "win", "loss"),
        ([(100, 111), (0, 1)], "loss", "win"),
        ([(110, 100), (300, 100)], "tie", "tie"),
        ([(100, 300), (100, 110)], "tie", "tie"),
        ([(300, 100), (100, 300)], "tie", "tie"),
        ([(0, 0), (0, 0)], "tie", "tie"),
        ([(300, 100)], "unconfirmed", "unconfirmed"),
        ([], "unconfirmed", "unconfirmed"),
    ],
)
def test_only_a_repeated_difference_counts(
    runs: list[tuple[float, float]], of_rates: str, of_times: str
) -> None:
    """Both runs must exceed the margin in the same direction."""
    assert verdict(runs, lower_is_better=False) == of_rates
    assert verdict(runs, lower_is_better=True) == of_times
