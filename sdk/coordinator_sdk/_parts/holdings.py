"""What a client holds for its program, which must outlast the program's last reference to it.

Streams and consumers do not count. They are of use only through their iterators, and those keep a
client open by themselves.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from .._connection.events import describe_also_lost

if TYPE_CHECKING:
    from ..sessions import Sessions

_log = logging.getLogger("coordinator_sdk")


def holdings(sessions: Sessions) -> list[str]:
    """Describe a client's grants, registrations, dedicated sessions and leases; in its loop."""
    titles = [each._title for each in sessions._registrations if each._stays_registered]
    for lease in sessions._connection.renewals.by_lease:
        session = sessions._live_sessions.get(lease)
        if session is None:
            titles.append(f"lease {lease:016x}")
            continue
        titles += [each._title for each in session._dependents if getattr(each, "token", 0)]
        if session._is_dedicated:
            titles.append(f"session {lease:016x}")
    return [title for title in titles if title]


def warn_of_dropped(titles: list[str], sessions: Sessions) -> None:
    """Log that a dropped client stays open, if it holds anything."""
    if titles:
        _log.warning(
            "a client was dropped without being closed, and keeps %s%s until the process exits: "
            "close a client before you drop it, or keep a reference to it if this is intended%s",
            titles[0],
            describe_also_lost(titles[1:]),
            _remedies(sessions),
        )


def _remedies(sessions: Sessions) -> str:
    """Describe the remedies that need no reference to the dropped client."""
    text = ""
    ends = [
        f"sessions.end({session.id:#x})"
        for session in sessions._live_sessions.values()
        if session._is_dedicated or any(getattr(each, "token", 0) for each in session._dependents)
    ]
    if ends:
        text += f"; to release its locks now, call {' and '.join(ends)} on another client"
    if sessions._connection.renewals.by_lease.keys() - sessions._live_sessions.keys():
        text += "; a lease that should expire needs leases.grant(ttl, keepalive=False)"
    return text
