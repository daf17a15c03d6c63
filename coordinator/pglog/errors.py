"""Tells what an error of PostgreSQL, or of the way there, means for a log that it keeps."""

from __future__ import annotations

import ssl
from typing import Final

from coordinator.sharedlog.ports import LogError, LogFull, LogRefused, LogUnreachable

DISK_FULL: Final = "53100"
READ_ONLY: Final = "25006"
STATEMENT_LOST: Final = frozenset(("26000", "42P05"))
"""A prepared statement is missing, or there twice: a connection pooler changes the server."""
CREATED_CONCURRENTLY: Final = frozenset(("23505", "42P06", "42P07", "42710", "42723"))
"""Somebody else has just made what was to be made."""
_PERMANENT: Final = ("0A", "22", "28", "3D", "3F", "42", "54", "XX001", "XX002")
"""Classes of errors that no repetition mends.

Wrong values, credentials, names and rights, limits of the program, damaged tables.
"""


def state_of(error: BaseException) -> str:
    """Give the SQLSTATE of an error; empty if it is none of PostgreSQL."""
    return getattr(error, "sqlstate", None) or ""


def log_error(error: Exception, server: str) -> LogError:
    """Translate an error.

    Args:
        error: What the driver has raised.
        server: Where the PostgreSQL is, as people call it.
    """
    if isinstance(error, LogError):
        return error
    reason = "no answer" if isinstance(error, TimeoutError) else str(error) or type(error).__name__
    text = f"{server}: {reason}"
    state = state_of(error)
    if state == DISK_FULL:
        return LogFull(text)
    # The driver raises ValueErrors for parameters of the connection that it can't use.
    is_permanent = state.startswith(_PERMANENT) or isinstance(
        error, ssl.SSLCertVerificationError | ValueError
    )
    return LogRefused(text) if is_permanent else LogUnreachable(text)
