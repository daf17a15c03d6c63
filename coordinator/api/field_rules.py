"""Rules for single fields of a request, for the ``check`` functions of operations.

Each raises `InvalidRequest`, which names the field and the rule that it breaks.
"""

from __future__ import annotations

from collections.abc import Collection, Sized
from typing import Any

from coordinator_sdk.errors import InvalidRequest


def invalid(field: str, rule: str) -> InvalidRequest:
    """Return the error for a field that breaks a rule."""
    return InvalidRequest(f"{field}: {rule}", field=field)


def check_choice(field: str, value: str, choices: Collection[str]) -> None:
    """Check that a value is one of ``choices``."""
    if value not in choices:
        raise invalid(field, f"must be one of {', '.join(choices)}")


def check_bytes(field: str, text: str, limit: int) -> None:
    """Check that a text has at most ``limit`` bytes in UTF-8."""
    if len(text.encode()) > limit:
        raise invalid(field, f"must be at most {limit} bytes")


def check_count(field: str, items: Sized, limit: int, noun: str = "items") -> None:
    """Check that there are at most ``limit`` items; the error calls them ``noun``."""
    if len(items) > limit:
        raise invalid(field, f"must have at most {limit} {noun}")


def check_session(request: Any) -> None:
    """Check that a request names a session."""
    if not request.session:
        raise invalid("session", "is required; open a session and pass its ID")
