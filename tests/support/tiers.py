"""A pytest plugin that marks the tests which CI leaves to the nightly run as ``deferred``.

A slow test is deferred unless it tests a guarantee or a threat, or is in ``tests/ci_sample.txt``.
"""

import re
from functools import cache
from pathlib import Path

import pytest

SAMPLE = Path(__file__).parent.parent / "ci_sample.txt"
SLOW_TIMEOUT_SECONDS = 180
"""Slow tests get more time by default, since several of them share the cores."""


@cache
def sample() -> list[str]:
    """Return the entries of the sample."""
    lines = SAMPLE.read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def is_named(node_id: str, entry: str) -> bool:
    """Return whether an entry names a test, its function or its file."""
    return _pattern(entry).match(node_id) is not None


@cache
def _pattern(entry: str) -> re.Pattern[str]:
    return re.compile(re.escape(entry).replace(r"\*", ".*") + r"($|\[|::)")


def is_deferred(node_id: str, markers: set[str]) -> bool:
    """Return whether CI leaves out a test with these markers."""
    if "nightly" in markers:
        return True
    if "slow" not in markers or markers & {"guarantee", "threat"}:
        return False
    return not any(is_named(node_id, entry) for entry in sample())


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers that follow from a test's own, before any of them selects tests."""
    markers = {marker.name for marker in item.iter_markers()}
    if is_deferred(item.nodeid, markers):
        item.add_marker(pytest.mark.deferred)
    if "nightly" in markers:
        item.add_marker(pytest.mark.slow)
    if markers & {"slow", "nightly"} and "timeout" not in markers:
        item.add_marker(pytest.mark.timeout(SLOW_TIMEOUT_SECONDS))
