"""Request validation checks each field independently of the others."""

import pytest

from coordinator.api.checks import check_struct
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.locks import LockAcquire

LONG = "x" * 200
"""Allowed, but not as short as most names are."""


@pytest.mark.parametrize("others", ["me", LONG, "é" * 100])
@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("", "must not be empty"),
        ("x" * 257, "must be at most 256 bytes"),
        ("é" * 129, "must be at most 256 bytes"),
        ("a\nb", "must not contain control characters"),
    ],
)
@pytest.mark.parametrize("field", ["namespace", "name", "owner"])
def test_each_name_is_checked(field: str, value: str, message: str, others: str):
    """A wrong name is refused and named, whether the other names are short or long."""
    request = LockAcquire(others, others, 1, others, reason="no\tmatter\nwhat")
    check = check_struct(LockAcquire)
    check(request)
    setattr(request, field, value)
    with pytest.raises(InvalidRequest, match=f"^{field}: {message}$"):
        check(request)


def test_numbers_are_checked_beside_plain_names():
    """A number out of range is refused although all names are plain."""
    with pytest.raises(InvalidRequest, match="^session: must not be negative"):
        check_struct(LockAcquire)(LockAcquire("default", "one", -1, "me"))
