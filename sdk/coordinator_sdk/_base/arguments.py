"""Convert and validate the arguments of public methods; errors name the argument."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Protocol, overload, runtime_checkable

from ..errors import InvalidRequest
from ..protocol.kv import FROM_KEY, Guard, prefix_end

CLOCK_SKEW_SECONDS = 60
"""How far in the future ``since`` may be, as it may come from another host's clock."""
_NUMBER = int | float
_TEN_YEARS_SECONDS = 315_360_000

Bytes = str | bytes | bytearray | memoryview
"""Text is encoded as UTF-8."""

Duration = float | timedelta
"""A number of seconds, or a ``timedelta``."""


@runtime_checkable
class Guarding(Protocol):
    """Something held that can guard a write, such as a lock or a leadership."""

    def guard(self) -> Guard:
        """Return the proof of ownership that the server checks before it writes."""


def to_bytes(value: Bytes, name: str) -> bytes:
    """Convert text or a bytes-like object to bytes.

    Raises:
        InvalidRequest: It is neither text nor bytes.
    """
    if type(value) is bytes:
        return value
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError as error:
            raise InvalidRequest(f"{name}: not valid Unicode text: {error}", field=name) from None
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise InvalidRequest(f"{name}: expected str or bytes, got {type(value).__name__}", field=name)


def key_range(
    key: Bytes | None, prefix: Bytes | None, range_end: Bytes | None
) -> tuple[bytes, bytes]:
    """Convert a key, a prefix or a pair of bounds to the bounds of a range.

    Returns:
        The first key, and the end; an empty end means one key.

    Raises:
        InvalidRequest: None or more than one of them is given.
    """
    if prefix is not None:
        if key is not None or range_end is not None:
            raise InvalidRequest(
                "prefix: not allowed with key or range_end; pass only one of them", field="prefix"
            )
        start = to_bytes(prefix, "prefix")
        return (start, prefix_end(start)) if start else (FROM_KEY, FROM_KEY)
    if key is None:
        raise InvalidRequest("key: a key or a prefix is required", field="key")
    end = b"" if range_end is None else to_bytes(range_end, "range_end")
    return to_bytes(key, "key"), end


def deleted_range(
    key: Bytes | None, prefix: Bytes | None, range_end: Bytes | None
) -> tuple[bytes, bytes]:
    """Like `key_range`, for a call that deletes keys."""
    if prefix is not None and not to_bytes(prefix, "prefix"):
        raise InvalidRequest(
            r"prefix: must not be empty; for all keys, pass key=b'\0' and range_end=b'\0'",
            field="prefix",
        )
    return key_range(key, prefix, range_end)


def to_selection(value: str | None, name: str) -> str:
    """Convert an argument that narrows a change; the protocol writes an omitted one as empty.

    Raises:
        InvalidRequest: It was given, but is empty.
    """
    if value == "":
        raise InvalidRequest(f"{name}: must not be empty; omit it if that is meant", field=name)
    return "" if value is None else value


def to_guard(guard: Guarding | Guard | None) -> Guard | None:
    """Convert something held, such as a lock, to the guard that is sent with a write.

    Raises:
        InvalidRequest: It cannot guard a write.
    """
    if guard is None or isinstance(guard, Guard):
        return guard
    if not isinstance(guard, Guarding):
        raise InvalidRequest(
            f"guard: expected a lock or another grant, got {guard!r}", field="guard"
        )
    return guard.guard()


class Identified(Protocol):
    """Something with an id, such as a lease."""

    @property
    def id(self) -> int:
        """Its id."""


def lease_id(lease: int | Identified) -> int:
    """Return the id of a lease that is given as an object or as an id.

    Raises:
        InvalidRequest: It is neither.
    """
    if isinstance(lease, int):
        return lease
    id: object = getattr(lease, "id", None)
    if not isinstance(id, int):
        raise InvalidRequest(f"lease: expected a lease or its id, got {lease!r}", field="lease")
    return id


@overload
def to_seconds(value: Duration, name: str) -> float: ...
@overload
def to_seconds(value: None, name: str) -> None: ...
def to_seconds(value: Duration | None, name: str) -> float | None:
    """Convert a duration to seconds; None stays None.

    Raises:
        InvalidRequest: It is not a duration from 0 to ten years.
    """
    return None if value is None else bounded_seconds(value, name)


def to_milliseconds(seconds: Duration, name: str) -> int:
    """Convert a duration to whole milliseconds; a positive duration becomes at least 1.

    Raises:
        InvalidRequest: It is not a duration from 0 to ten years.
    """
    seconds = bounded_seconds(seconds, name)
    return max(1, round(seconds * 1000)) if seconds else 0


def unchecked_seconds(value: Duration) -> float:
    """Convert any duration to seconds, even the negative remainder of a deadline."""
    return value.total_seconds() if isinstance(value, timedelta) else value


def bounded_seconds(value: Duration, name: str) -> float:
    """Convert a duration from 0 to ten years to seconds, or raise `InvalidRequest`."""
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, _NUMBER):
        raise InvalidRequest(f"{name}: expected seconds or a timedelta, got {value!r}", field=name)
    if not 0 <= seconds <= _TEN_YEARS_SECONDS:
        raise InvalidRequest(
            f"{name}: {value!r} is out of range; expected a duration between 0 and 10 years",
            field=name,
        )
    return seconds


def since_ms(since: datetime | timedelta) -> int:
    """Convert a past time, or a duration before now, to Unix milliseconds.

    Raises:
        InvalidRequest: It is neither, or lies in the future.
    """
    if isinstance(since, timedelta):
        past_ms = round((time.time() - since.total_seconds()) * 1000)
    elif isinstance(since, datetime):
        try:
            past_ms = round(since.timestamp() * 1000)
        except (ValueError, OverflowError, OSError):  # A local time at either end of the calendar.
            raise InvalidRequest(f"since: {since!s} is out of range", field="since") from None
    else:
        raise InvalidRequest(
            f"since: expected a datetime, or a timedelta relative to now, got {since!r}",
            field="since",
        )
    if past_ms > (time.time() + CLOCK_SKEW_SECONDS) * 1000:
        raise InvalidRequest(f"since: {since!s} is in the future", field="since")
    return max(1, past_ms)


def to_str_list(values: Any, name: str) -> list[str]:
    """Convert an iterable of strings to a list.

    Raises:
        InvalidRequest: It is a single string, or not iterable.
    """
    if isinstance(values, str):
        raise InvalidRequest(
            f"{name}: expected a list, got {values!r}: write [{values!r}]", field=name
        )
    if isinstance(values, bytes) or not isinstance(values, Iterable):
        raise InvalidRequest(f"{name}: expected a list of strings, got {values!r}", field=name)
    return list(values)


def to_str_dict(values: Any, name: str) -> dict[str, str]:
    """Convert headers or metadata, given as a mapping or as pairs, to a dict.

    Raises:
        InvalidRequest: It is neither.
    """
    if values is None or isinstance(values, Mapping):
        return dict(values or {})
    try:
        pairs = [] if isinstance(values, str | bytes) else list(values)
        if not pairs or any(isinstance(pair, str | bytes) for pair in pairs):
            raise TypeError
        return dict(pairs)
    except (TypeError, ValueError):
        raise InvalidRequest(f"{name}: expected a mapping, got {values!r}", field=name) from None


def check_non_negative_int(value: Any, name: str) -> None:
    """Check that a value is a non-negative integer, such as a revision.

    Raises:
        InvalidRequest: It is not.
    """
    if isinstance(value, bool) or not isinstance(value, int) or value < 0:
        raise InvalidRequest(f"{name}: expected a whole number, got {value!r}", field=name)


def check_ttl(ttl: Any) -> float:
    """Check that a TTL is a positive duration, and return it in seconds.

    Raises:
        InvalidRequest: It is not.
    """
    seconds = bounded_seconds(ttl, "ttl")
    if seconds <= 0:
        raise InvalidRequest("ttl: must be more than 0 seconds", field="ttl")
    return seconds


def check_seconds(value: Any, name: str) -> float:
    """Check that a value is a positive duration, and return it in seconds.

    Raises:
        InvalidRequest: It is not.
    """
    seconds: object = unchecked_seconds(value)
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not seconds > 0:
        raise InvalidRequest(
            f"{name}: must be a positive number of seconds, got {value!r}", field=name
        )
    return seconds


def check_timeout(timeout: Duration | None) -> float | None:
    """Check that a timeout is a duration or None, and return it in seconds.

    Raises:
        InvalidRequest: It is neither.
    """
    return to_seconds(timeout, "timeout")
