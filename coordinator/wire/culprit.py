"""Marks an exception with the system record that was being processed when it was raised.

The code that catches an unexpected exception is usually far from the loop that knew the record.
The mark lets it name that record in its report, without changing the exception's type.
"""

from __future__ import annotations

from typing import Final

_ATTRIBUTE: Final = "coordinator_culprit"


def mark_culprit(error: Exception, key: bytes) -> None:
    """Attach the key of the record that caused an exception, unless inner code has named one."""
    vars(error).setdefault(_ATTRIBUTE, key)


def culprit_of(error: BaseException) -> bytes:
    """Return the key of the record that caused an exception; empty if it is unknown."""
    key: bytes = getattr(error, _ATTRIBUTE, b"")
    return key
