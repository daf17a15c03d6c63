"""The tokens that a user has logged out, as part of the replicated user record. Pure.

All tokens that stem from one login by renewal count as one token here: they share a digest and a
time of issue, and their expiry is the latest that a renewal can reach.

A logout is kept until its token would have expired, and a user has at most `LOGOUTS_MAX`. Dropping
a logout never makes its token valid again, whatever the clocks say: it is merged into one summary,
which refuses every token that could be one of the dropped ones. The summary of expired logouts
refuses only expired tokens. Beyond the limit, it also refuses the user's oldest tokens.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.state.permissions.records import LogoutRecord

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.state.permissions.records import UserRecord

LOGOUTS_MAX: Final = 256
"""How many logouts are kept for one user."""


def add_logout(user: UserRecord, token: bytes, logout: LogoutRecord) -> None:
    """Record a logout; beyond the limit, drop the one whose token was issued first."""
    user.logouts[token] = logout
    if len(user.logouts) > LOGOUTS_MAX:
        oldest, _ = min(user.logouts.items(), key=lambda item: item[1].issued_ms)
        _drop(user, [oldest])


def drop_expired(user: UserRecord, now_ms: int) -> bool:
    """Drop the logouts whose tokens have expired; return whether there were any."""
    expired = [token for token, logout in user.logouts.items() if logout.expires_ms <= now_ms]
    _drop(user, expired)
    return bool(expired)


def _drop(user: UserRecord, tokens: list[bytes]) -> None:
    dropped = [user.logouts.pop(token) for token in tokens]
    user.dropped_logouts = summarize([user.dropped_logouts, *dropped])


def summarize(logouts: Iterable[LogoutRecord | None]) -> LogoutRecord | None:
    """Return a record that covers all the given ones; None if there are none."""
    records = [logout for logout in logouts if logout is not None]
    if not records:
        return None
    return LogoutRecord(
        max(record.issued_ms for record in records),
        max(record.expires_ms for record in records),
        max(record.revision for record in records),
        any(record.is_external for record in records),
    )
