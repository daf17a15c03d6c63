"""The server, coordctl and the agent read a duration with units in the same way."""

from argparse import ArgumentTypeError

import pytest

from coordinator.cli.values import seconds
from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.fields import parse_duration
from coordinator.config.values import duration_ms

PARSERS = {
    "server": lambda text: duration_ms(text) / 1000,
    "coordctl": seconds,
    "agent": lambda text: parse_duration(text, "TTL"),
}
pytestmark = pytest.mark.parametrize("parse", PARSERS.values(), ids=PARSERS)


def test_units_mean_the_same(parse) -> None:
    expected = {"0": 0, "0s": 0, "100ms": 0.1, ".5s": 0.5, "1m30s": 90, "1.5h": 5400, "1d": 86_400}
    assert {text: parse(text) for text in expected} == expected


def test_a_short_duration_is_not_zero(parse) -> None:
    """Zero often selects the default, or removes a limit."""
    assert 0 < parse("1ns") <= 0.001


def test_mistakes_are_rejected(parse) -> None:
    for text in (
        "",
        "-1s",
        "+1s",
        "5mm",
        "5min",
        "1.2.3s",
        "1,5s",
        "1h 30m",
        "1h30",
        "9" * 400 + "s",
    ):
        with pytest.raises((ValueError, ArgumentTypeError, Refusal)):
            parse(text)
