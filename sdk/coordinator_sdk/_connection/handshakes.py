"""Limit the concurrent TLS handshakes of all clients in one event loop.

A handshake takes milliseconds of the loop's thread. If hundreds of clients in one process connected
at once, the loop would fall so far behind that its connected clients would miss their renewals.
"""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from .endpoints import Endpoint

ATTEMPTS_AT_ONCE: Final = 16
STANDBYS_AT_ONCE: Final = 4

_limits: Final = weakref.WeakValueDictionary[object, asyncio.Semaphore]()


def handshake_limit(
    endpoint: Endpoint, *, is_standby: bool
) -> contextlib.AbstractAsyncContextManager[None]:
    """Return what to hold while connecting.

    Each endpoint has its own limit, so that a frozen member does not block the way to the others.
    Standbys have their own too, so that no urgent attempt waits behind them.
    """
    if not endpoint.secure:
        return contextlib.nullcontext()
    limit = asyncio.Semaphore(STANDBYS_AT_ONCE if is_standby else ATTEMPTS_AT_ONCE)
    return _limits.setdefault((asyncio.get_running_loop(), endpoint.url, is_standby), limit)
