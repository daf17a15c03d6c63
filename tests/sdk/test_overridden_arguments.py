"""No argument silently overrides another."""

import copy
import pickle
from dataclasses import astuple, replace
from datetime import timedelta
from typing import Any

import pytest

from coordinator_sdk import Client, InvalidRequest, RetryPolicy, sync
from coordinator_sdk._base.arguments import warn_of_override


@pytest.fixture(autouse=True)
def forget_warnings() -> None:
    warn_of_override.cache_clear()


def copies(policy: RetryPolicy) -> list[RetryPolicy]:
    return [policy, replace(policy), copy.deepcopy(policy), pickle.loads(pickle.dumps(policy))]


@pytest.mark.parametrize("timeout", [2, None])
def test_a_policy_without_a_deadline_keeps_the_timeout(
    timeout: float | None, caplog: pytest.LogCaptureFixture
) -> None:
    for policy in copies(RetryPolicy(cap=1)):
        assert Client(timeout=timeout, retry=policy)._link.policy == RetryPolicy(timeout, cap=1)
        assert policy == RetryPolicy(30.0, cap=1)
        assert astuple(policy) == (30.0, 0.05, 1, True, None)
    assert not caplog.records


@pytest.mark.parametrize("deadline", [30.0, 5, None])
def test_a_deadline_overrides_the_timeout_with_a_warning(
    deadline: float | None, caplog: pytest.LogCaptureFixture
) -> None:
    Client(retry=RetryPolicy(deadline))
    assert not caplog.records
    for policy in copies(RetryPolicy(deadline)):
        assert Client(timeout=2, retry=policy)._link.policy.deadline == deadline
    assert len(caplog.records) == 1


def test_a_subclass_of_the_policy_keeps_its_attributes() -> None:
    class Labeled(RetryPolicy):
        def __init__(self, label: str) -> None:
            super().__init__()
            object.__setattr__(self, "label", label)

    policy = Client(timeout=2, retry=Labeled("mine"))._link.policy
    assert (type(policy), policy.deadline, vars(policy)) == (Labeled, 2, {"label": "mine"})


def test_a_subclass_of_the_policy_keeps_its_slots():
    class Labeled(RetryPolicy):
        __slots__ = ("label",)

    given = Labeled()
    object.__setattr__(given, "label", "mine")
    policy = Client(timeout=2, retry=given)._link.policy
    assert (policy.deadline, policy.label) == (2, "mine")


async def test_a_session_overrides_the_ttl_with_a_warning(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    async with client.sessions.open(ttl=20) as session:
        for ttl, warnings in [(20, 0), (timedelta(seconds=20), 0), (5, 1), (6, 1)]:
            async with client.locks.lock("name", session=session, ttl=ttl):
                assert len(caplog.records) == warnings


@pytest.mark.parametrize("kind", [Client, sync.Client])
@pytest.mark.parametrize("retry", [3, True, {"deadline": 5}, RetryPolicy])
def test_a_retry_that_is_no_policy_is_refused(kind: Any, retry: Any) -> None:
    with pytest.raises(InvalidRequest, match=RetryPolicy.__name__) as refusal:
        kind(retry=retry)
    assert refusal.value.details["field"] == "retry"


@pytest.mark.parametrize("retry", [0, False, {}])
def test_a_false_retry_means_the_default(retry: Any) -> None:
    assert Client(retry=retry)._link.policy == RetryPolicy()
