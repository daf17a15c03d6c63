"""The drill of repeated tickets: its verdict detects each fault, and its short form passes."""

import pytest

from tests.drill.tickets import check_history, tickets


def test_overlaps_and_falling_tokens_are_detected():
    """Each holder counts the next value, with a higher token."""

    def after_first(token: int, value: int) -> list[str]:
        rounds = ((5, 1), (token, value))
        return check_history([[("granted", "a", t), ("counted", "a", v)] for t, v in rounds])

    assert after_first(6, 2) == []
    assert after_first(6, 1) == ["a: 1 was counted after 1"]
    assert after_first(4, 2) == ["a: token 4 followed 5"]
    assert check_history([[("interrupted", "a", "lock_lost")]]) != []


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(180)
async def test_a_history_with_duplicates_leaves_no_lock_held(tmp_path):
    """HTTP, WebSocket, Node and Python clients leave nothing behind in their live sessions."""
    report = await tickets(tmp_path, seconds=4)
    assert report["violations"] == []
    assert report["faults"]["duplicates"]
