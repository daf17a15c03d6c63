"""Deregistrations that are still being retried.

A deregistration names an instance and its session. A later registration with the same id may share
that session, so it has to stop the retries.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from .._parts.release_retry import release_in_background, send_release
from ..errors import NotFound, NotHeld
from ..protocol.services import ServiceDeregister

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from .._connection.connection import ClusterConnection

InstanceKey = tuple[str, str, str]
"""The namespace, the service and the id of an instance."""


class _Removal:
    """The sessions from which one instance is being removed; only its retries keep it alive."""

    def __init__(self) -> None:
        self.sessions: set[int] = set()

    def is_wanted(self) -> bool:
        return bool(self.sessions)


_pending: WeakValueDictionary[tuple[int, InstanceKey], _Removal] = WeakValueDictionary()
"""By the connection's `id`: a reference from here would keep the connection and its calls alive."""


def _track(connection: ClusterConnection, key: InstanceKey, session: int) -> _Removal:
    removal = _pending.setdefault((id(connection), key), _Removal())
    removal.sessions.add(session)
    return removal


async def remove(connection: ClusterConnection, key: InstanceKey, session: int) -> None:
    """Deregister an instance if it is attached to a session, and wait briefly for the answer."""
    removal = _track(connection, key, session)
    with contextlib.suppress(NotFound, NotHeld):
        await send_release(connection, ServiceDeregister(*key, session), removal.is_wanted)


def remove_in_background(
    connection: ClusterConnection, key: InstanceKey, sessions: Iterable[int]
) -> None:
    """Deregister an instance if it is attached to any of the sessions."""
    for session in sessions:
        removal = _track(connection, key, session)
        release_in_background(connection, ServiceDeregister(*key, session), removal.is_wanted)


@contextlib.contextmanager
def superseding_removal(connection: ClusterConnection, key: InstanceKey) -> Iterator[None]:
    """Stop an instance's removal for a new registration; resume it if that fails."""
    removal = _pending.pop((id(connection), key), _Removal())
    sessions = list(removal.sessions)
    removal.sessions.clear()
    try:
        yield
    except BaseException:
        remove_in_background(connection, key, sessions)
        raise
