"""Helpers with which a program reports the results of its calls."""

from __future__ import annotations

import sys
from collections.abc import Awaitable
from typing import Any

from coordinator_sdk import errors


def emit(what: str, *facts: Any) -> None:
    """Write one line of the report."""
    sys.stdout.write(" ".join([what, *map(repr, facts)]) + "\n")


def required(record: Any) -> Any:
    """Return a record that has to exist."""
    assert record is not None
    return record


async def failure(work: Awaitable[Any]) -> BaseException | None:
    """Give the error that something ends with."""
    try:
        await work
    except errors.CoordinatorError as error:
        return error
    return None


async def refusal(work: Awaitable[Any]) -> tuple[str, dict[str, Any]]:
    """Give the kind and the details of the error that something ends with."""
    error = await failure(work)
    assert isinstance(error, errors.CoordinatorError)
    return type(error).__name__, error.details
