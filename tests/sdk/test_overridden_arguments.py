"""No argument silently overrides another."""

from datetime import timedelta
from typing import Any

import pytest

from coordinator_sdk import Client, InvalidRequest, RetryPolicy, sync


@pytest.mark.parametrize("timeout", [2, None])
def test_a_policy_keeps_the_timeout(timeout: float | None) -> None:
    assert (
        Client(timeout=timeout, retry=RetryPolicy(cap=1))._connection.protocol_state.timeout
        == timeout
    )


def test_a_policy_has_no_clock_of_its_own() -> None:
    make: Any = RetryPolicy
    with pytest.raises(TypeError):
        make(deadline=5)
    with pytest.raises(TypeError):
        make(5)


async def test_a_ttl_that_differs_from_the_session_is_refused(client: Client) -> None:
    async with client.sessions.open(ttl=20) as session:
        for ttl in (20, timedelta(seconds=20)):
            async with client.locks.lock("name", session=session, ttl=ttl):
                pass
        with pytest.raises(InvalidRequest) as refusal:
            client.locks.lock("name", session=session, ttl=5)
        assert refusal.value.details["field"] == "ttl"


@pytest.mark.parametrize("kind", [Client, sync.Client])
@pytest.mark.parametrize("retry", [3, True, {"deadline": 5}, RetryPolicy])
def test_a_retry_that_is_no_policy_is_refused(kind: Any, retry: Any) -> None:
    with pytest.raises(InvalidRequest, match=RetryPolicy.__name__) as refusal:
        kind(retry=retry)
    assert refusal.value.details["field"] == "retry"


@pytest.mark.parametrize("retry", [0, False, {}])
def test_a_false_retry_means_the_default(retry: Any) -> None:
    assert Client(retry=retry)._connection.policy == RetryPolicy()
