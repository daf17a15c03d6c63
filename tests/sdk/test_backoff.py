"""The pauses of the SDK's retry loops."""

from coordinator_sdk import RetryPolicy
from coordinator_sdk._parts.backoff import Backoff, doubling


def test_pauses_double_up_to_the_limit_and_start_again_after_a_reset() -> None:
    backoff = doubling(1.0, 5.0)
    assert [backoff.next_pause() for _ in range(5)] == [1.0, 2.0, 4.0, 5.0, 5.0]
    backoff.reset()
    assert (backoff.failures, backoff.next_pause()) == (0, 1.0)


def test_pauses_have_the_jitter_of_the_policy() -> None:
    pauses = {Backoff(RetryPolicy(base=2.0)).next_pause() for _ in range(20)}
    assert len(pauses) > 1
    assert all(0 <= pause <= 2.0 for pause in pauses)
