"""The drill of both SDKs: its verdict detects each fault, and its short form passes."""

import pytest

from tests.drill.languages import Grant, check_counter, check_order, languages


def test_inexact_counters_are_detected():
    """Only an interrupted round may have counted without an acknowledgement."""
    assert check_counter(3, 3, [1, 3], interrupted=1) == []
    assert check_counter(3, 3, [1, 3], interrupted=0) != []
    assert check_counter(2, 3, [1, 2], interrupted=1) == ["3 writes have counted to 2"]
    assert check_counter(2, 2, [1, 1], interrupted=0) == ["1 was counted twice"]


def test_unfair_grants_are_detected():
    """A waiter may be neither overtaken nor silently queued anew."""
    last = Grant("a", ["a"], [])
    assert check_order([Grant("b", ["b", "a"], ["a"]), last], 0) == []
    assert check_order([Grant("b", ["a", "b"], ["a"]), last], 0) == ["b overtook a"]
    assert check_order([Grant("b", ["a"], ["a"]), last], 0) == ["b overtook a"]
    assert check_order([Grant("b", ["a", "b"], [])], 1) == []
    assert check_order([Grant("b", ["a", "b"], [])], 0) != []


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(300)
async def test_both_sdks_share_locks_through_faults(tmp_path):
    """Counters are exact and grants are in order, with a member killed and one paused."""
    report = await languages(tmp_path, seconds=5)
    assert report["violations"] == []
